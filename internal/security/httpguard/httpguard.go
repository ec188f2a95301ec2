// Package httpguard protects HTTP servers against cross-site requests and DNS rebinding. It also checks bearer tokens,
// and carries a request's authenticated [Caller] from the broker to the console.
package httpguard

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
)

// Protect returns a handler that responds with 403 instead of calling next if any of the following is true:
//
//   - The Host header is not an IP address, localhost or one of hosts. Any other name could belong to an attacker who
//     has pointed it at this server (DNS rebinding).
//   - The Origin header names a different host or port than the Host header.
//   - The request uses an unsafe method, such as POST, and the browser marks it as cross-origin.
//
// Any port in hosts is ignored, because the server may be reached through a forwarded port.
func Protect(next http.Handler, hosts ...string) http.Handler {
	return &guard{next: next, hosts: hosts, hostRemedy: "use localhost, an IP address or a configured name of this server",
		originRemedy: "open the address of this server directly"}
}

// allowVariable is the environment variable that lists extra hosts and origins for [ProtectService] to allow.
const allowVariable = "LEAT_HTTP_ALLOW"

// ProtectService rejects cross-site requests to a port that serves an app's own clients. These clients may come
// through load balancers whose names the app doesn't know. So unlike [Protect], it checks the Host header only if the
// port is on loopback.
//
// To allow more, set LEAT_HTTP_ALLOW to a comma-separated list of host names and origins, such as
// https://shop.example.
func ProtectService(next http.Handler, listening net.Addr) http.Handler {
	return serviceGuard(next, listening)
}

// Endpoint configures [ProtectEndpoint].
type Endpoint struct {
	// Origins are allowed in addition to those in LEAT_HTTP_ALLOW.
	Origins []string
	// AnyHost skips the check of the Host header, even on loopback. Set it only if every request is authenticated.
	AnyHost bool
}

// ProtectEndpoint is [ProtectService] for a port to which web pages post. It sends CORS headers to the allowed origins, and
// answers their preflight requests without calling next, because browsers send those without credentials.
func ProtectEndpoint(next http.Handler, listening net.Addr, e Endpoint) http.Handler {
	g := serviceGuard(nil, listening)
	g.anyHost = g.anyHost || e.AnyHost
	g.origins = append(g.origins, e.Origins...)
	g.next = withCORS(next, g.origins)
	return g
}

func withCORS(next http.Handler, origins []string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Add("Vary", "Origin")
		origin := r.Header.Get("Origin")
		if !slices.Contains(origins, origin) {
			next.ServeHTTP(w, r)
			return
		}
		h.Set("Access-Control-Allow-Origin", origin)
		h.Set("Access-Control-Allow-Credentials", "true") // navigator.sendBeacon always asks for credentials
		isPreflight := r.Method == http.MethodOptions && r.Header.Get("Access-Control-Request-Method") != ""
		if !isPreflight {
			h.Set("Access-Control-Expose-Headers", "Retry-After")
			next.ServeHTTP(w, r)
			return
		}
		h.Set("Access-Control-Allow-Methods", http.MethodPost)
		h.Set("Access-Control-Allow-Headers", strings.Join(r.Header.Values("Access-Control-Request-Headers"), ","))
		h.Set("Access-Control-Max-Age", "600")
		w.WriteHeader(http.StatusNoContent)
	})
}

func serviceGuard(next http.Handler, listening net.Addr) *guard {
	g := &guard{next: next, anyHost: !IsLoopback(listening.String()),
		hostRemedy: "use localhost or an IP address, or add the name to " + allowVariable, originRemedy: "add the origin to " + allowVariable}
	for allowed := range strings.FieldsSeq(strings.ReplaceAll(os.Getenv(allowVariable), ",", " ")) {
		if strings.Contains(allowed, "://") {
			g.origins = append(g.origins, allowed)
		} else {
			g.hosts = append(g.hosts, allowed)
		}
	}
	return g
}

type guard struct {
	next                     http.Handler
	anyHost                  bool
	hosts, origins           []string
	hostRemedy, originRemedy string
	changes                  http.CrossOriginProtection
}

func (g *guard) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	foreign := !sameOrigin(r) || g.changes.Check(r) != nil
	switch name := hostName(r.Host); {
	case !g.knows(name):
		http.Error(w, fmt.Sprintf("unknown host %q: %s", name, g.hostRemedy), http.StatusForbidden)
	case foreign && !slices.Contains(g.origins, r.Header.Get("Origin")):
		http.Error(w, "the request comes from another origin: "+g.originRemedy, http.StatusForbidden)
	default:
		g.next.ServeHTTP(w, r)
	}
}

func (g *guard) knows(name string) bool {
	if _, err := netip.ParseAddr(name); err == nil || g.anyHost || name == "localhost" {
		return true
	}
	return name != "" && slices.ContainsFunc(g.hosts, func(host string) bool { return hostName(host) == name })
}

// IsLoopback reports whether an address, HOST or HOST:PORT, can be reached only from this machine.
func IsLoopback(address string) bool {
	name := hostName(address)
	ip, err := netip.ParseAddr(name)
	return name == "localhost" || (err == nil && ip.IsLoopback())
}

func hostName(address string) string {
	if _, err := netip.ParseAddr(address); err == nil {
		return address // don't mistake an IPv6 address's last group for a port
	}
	return strings.TrimSuffix(strings.ToLower((&url.URL{Host: address}).Hostname()), ".")
}

func sameOrigin(r *http.Request) bool {
	origin := r.Header.Get("Origin")
	// Check Sec-Fetch-Site too, because a page with a no-referrer policy sends "Origin: null" even to its own server.
	if origin == "" || r.Header.Get("Sec-Fetch-Site") == "same-origin" {
		return true
	}
	u, err := url.Parse(origin)
	return err == nil && strings.EqualFold(u.Host, r.Host)
}

// Probe is a handler that answers with status 503 if the function returns an error, and 200 otherwise. Probes have no login, and
// the response shows the error. So the function must only name a state, and never wrap another error.
type Probe func() error

// ServeHTTP implements http.Handler.
func (check Probe) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	if err := check(); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintln(w, "ok")
}
