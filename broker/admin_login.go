package broker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"

	"github.com/leatlog/leat/broker/internal/access/login"
)

// adminName is the name of the admin port in settings, metrics and the audit log.
const adminName = "ADMIN"

// adminPolicy returns the login policy of the admin port, or nil for PLAINTEXT. The default is the
// policy of the first listener, so that clients cannot bypass it.
func (b *Broker) adminPolicy() (*login.Policy, error) {
	if b.cfg.tuning.AdminProtocol != "" {
		return b.newPolicy(adminName, strings.ToUpper(b.cfg.tuning.AdminProtocol))
	}
	if b.listeners[0].policy == nil {
		return nil, nil
	}
	p := *b.listeners[0].policy
	p.Report = b.loginReporter(adminName)
	return &p, nil
}

// adminHosts returns the names that requests to the admin port may have in their Host header.
func (b *Broker) adminHosts() []string {
	hosts := append([]string{b.cfg.Admin}, b.cfg.tuning.AdminHosts...)
	for _, l := range b.listeners {
		hosts = append(hosts, l.advertise)
	}
	return hosts
}

// adminCaller is the client of a request to the admin port.
type adminCaller struct {
	principal string
	address   net.Addr
}

type adminCallerKey struct{}

// callerOf returns the client of a request that has passed requireLogin.
func callerOf(r *http.Request) adminCaller { return r.Context().Value(adminCallerKey{}).(adminCaller) }

// requireStarted refuses requests until the node has found its cluster. If they depend on a login or on ACLs, it refuses them
// until the node is ready, because the node may have passwords and ACLs that were revoked while it was down.
//
// In the meantime, /metrics says only what /readyz tells everyone, so that a node that never becomes ready fires an alert.
func (b *Broker) requireStarted(p *login.Policy, next http.Handler) http.Handler {
	public := !p.Required() && !b.cfg.tuning.ACLs.Enable
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case b.ready.Load(), public && b.exposed.Load():
			next.ServeHTTP(w, r)
		case r.URL.Path != "/metrics":
			http.Error(w, "this node is starting or stopping: use another node, or read in its log what it is waiting for", http.StatusServiceUnavailable)
		default:
			w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
			fmt.Fprint(w, "# TYPE leat_ready gauge\nleat_ready 0\n")
		}
	})
}

// requireLogin calls next for clients that meet the policy, which may be nil.
func requireLogin(p *login.Policy, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn := login.ConnOf(r)
		switch principal, err := conn.Principal(r); {
		case err == nil:
			r = r.WithContext(context.WithValue(r.Context(), adminCallerKey{}, adminCaller{principal, conn.RemoteAddr()}))
			r.TLS = conn.TLS()
			next.ServeHTTP(w, r)
		case errors.Is(err, login.ErrCrowded), errors.Is(err, login.ErrTimeout):
			http.Error(w, "too many clients are logging in: try again later", http.StatusServiceUnavailable)
		default:
			if p.Passwords() {
				w.Header().Add("WWW-Authenticate", `Basic realm="Leat", charset="UTF-8"`)
			}
			if p.Tokens != nil {
				w.Header().Add("WWW-Authenticate", `Bearer realm="Leat"`)
			}
			http.Error(w, "missing or invalid credentials: use the password, token or certificate of a user of the cluster", http.StatusUnauthorized)
		}
	})
}

// dialAs returns a connection in memory to this broker, on which requests have the permissions of the
// caller. Responses contain the addresses of the first listener. It waits until the broker is ready.
func (b *Broker) dialAs(ctx context.Context, caller adminCaller) (net.Conn, error) {
	return b.local.dial(ctx, "memory", func(c net.Conn) net.Conn { return callerConn{c, caller} })
}

// callerConn is the broker's end of a connection of dialAs.
type callerConn struct {
	net.Conn
	caller adminCaller
}

func (c callerConn) Principal() string    { return c.caller.principal }
func (c callerConn) RemoteAddr() net.Addr { return c.caller.address }
