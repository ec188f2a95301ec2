// Package httpguard keeps the pages of other web sites from using an HTTP server through the browser of their visitor.
// It also carries the authenticated [Caller] of a request from the broker to the console.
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

// Protect returns a handler that answers 403 instead of calling next in these cases:
//
//   - The Host header is not an IP address, localhost or one of hosts. Any other name may belong to a site that resolves it
//     to this server (DNS rebinding).
//   - The Origin header names another host or port than the Host header.
//   - The method can change something, and the browser says that another origin has caused the request.
//
// hosts are names with or without a port. The port is ignored, because it can be forwarded.
func Protect(next http.Handler, hosts ...string) http.Handler {
	return &guard{next: next, hosts: hosts, hostRemedy: "use localhost, an IP address or a configured name of this server",
		originRemedy: "open the address of this server directly"}
}

// allowVariable is the environment variable with the exceptions of [ProtectService].
const allowVariable = "LEAT_HTTP_ALLOW"

// ProtectService is [Protect] for a port that serves an app's own clients. They reach it through load balancers whose names
// the app doesn't know, so the Host header is checked only if the port is on loopback.
//
// LEAT_HTTP_ALLOW lists further host names, and origins such as https://shop.example, separated by commas.
func ProtectService(next http.Handler, listening net.Addr) http.Handler {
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
		return address // the end of an IPv6 address is not a port
	}
	return strings.TrimSuffix(strings.ToLower((&url.URL{Host: address}).Hostname()), ".")
}

func sameOrigin(r *http.Request) bool {
	origin := r.Header.Get("Origin")
	// A page with the policy no-referrer sends the origin "null" even to its own server.
	if origin == "" || r.Header.Get("Sec-Fetch-Site") == "same-origin" {
		return true
	}
	u, err := url.Parse(origin)
	return err == nil && strings.EqualFold(u.Host, r.Host)
}
