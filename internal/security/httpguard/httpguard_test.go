package httpguard

import (
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestProtect(t *testing.T) {
	for _, c := range []struct {
		method, host, origin, site string
		allowed                    bool
	}{
		{"GET", "127.0.0.1:80", "", "", true},
		{"GET", "[::1]:80", "", "", true},
		{"GET", "[::1]", "", "", true},
		{"GET", "LOCALHOST.", "", "", true},
		{"GET", "node.example:1", "", "", true},
		{"GET", "localhost", "", "cross-site", true}, // a link
		{"POST", "localhost:1", "http://localhost:1", "", true},
		{"POST", "localhost:1", "null", "same-origin", true},
		{"GET", "", "", "", false},
		{"GET", "evil.example", "", "same-origin", false},
		{"GET", "127.0.0.1.evil.example", "", "", false},
		{"GET", "localhost:1", "http://evil.example", "", false},
		{"POST", "localhost:1", "http://localhost:2", "", false},
		{"POST", "localhost:1", "null", "", false},
		{"POST", "localhost:1", "", "same-site", false},
	} {
		r := httptest.NewRequest(c.method, "/", nil)
		w := httptest.NewRecorder()
		called := false
		r.Host = c.host
		r.Header.Set("Origin", c.origin)
		r.Header.Set("Sec-Fetch-Site", c.site)
		Protect(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { called = true }), "Node.example:9644", ":9644").ServeHTTP(w, r)
		if called != c.allowed || (w.Code == http.StatusForbidden) == c.allowed {
			t.Errorf("%+v: called %v, status %d", c, called, w.Code)
		}
	}
}

func TestIsLoopback(t *testing.T) {
	for address, want := range map[string]bool{
		"localhost:1": true, "127.0.0.2": true, "::1": true, "[::1]:1": true, ":1": false, "0.0.0.0:1": false, "[::]:1": false, "host:1": false,
	} {
		if IsLoopback(address) != want {
			t.Errorf("%q: want %v", address, want)
		}
	}
}

func TestProtectService(t *testing.T) {
	t.Setenv(allowVariable, "proxy.example, https://shop.example")
	for _, c := range []struct {
		listening, host, origin string
		allowed                 bool
	}{
		{"127.0.0.1", "localhost", "", true},
		{"127.0.0.1", "proxy.example:80", "", true},
		{"127.0.0.1", "evil.example", "http://evil.example", false},
		{"127.0.0.1", "localhost", "http://evil.example", false},
		{"0.0.0.0", "service.example", "", true},
		{"0.0.0.0", "service.example", "http://evil.example", false},
		{"0.0.0.0", "service.example", "https://shop.example", true},
	} {
		r := httptest.NewRequest("POST", "http://"+c.host, nil)
		r.Header.Set("Origin", c.origin)
		w := httptest.NewRecorder()
		ProtectService(http.NotFoundHandler(), &net.TCPAddr{IP: net.ParseIP(c.listening)}).ServeHTTP(w, r)
		if allowed := w.Code != http.StatusForbidden; allowed != c.allowed {
			t.Errorf("%+v: got %d %s", c, w.Code, w.Body)
		}
	}
}
