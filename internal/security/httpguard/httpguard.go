// Package httpguard keeps the pages of other web sites from using an HTTP server through the browser of their visitor.
// It also carries the authenticated [Caller] of a request from the broker to the console.
package httpguard

import (
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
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
	known := map[string]bool{"localhost": true}
	for _, host := range hosts {
		known[hostName(host)] = true
	}
	delete(known, "")
	var changes http.CrossOriginProtection
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := hostName(r.Host)
		if _, err := netip.ParseAddr(name); err != nil && !known[name] {
			http.Error(w, fmt.Sprintf("unknown host %q: use localhost, an IP address or a configured name of this server", name), http.StatusForbidden)
			return
		}
		if !sameOrigin(r) || changes.Check(r) != nil {
			http.Error(w, "the request comes from another origin: open the address of this server directly", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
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
