package status

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
)

const testToken = "0123456789abcdef-secret"

func serve(t *testing.T, handler http.HandlerFunc) (c *Client, address string) {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	c, err := NewClient(Credentials{Token: testToken}, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c, server.Listener.Addr().String()
}

func TestReceiverCannotReuseRequest(t *testing.T) {
	headers := make(chan http.Header, 1)
	c, address := serve(t, func(_ http.ResponseWriter, r *http.Request) { headers <- r.Header })
	resp, err := c.Do(t.Context(), "POST", address, "/rows?a=1", []byte("body"))
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	header := <-headers
	if strings.Contains(fmt.Sprint(header), testToken) {
		t.Errorf("the token was sent: %v", header)
	}
	for i, c := range []struct {
		token, address, method, target, body string
		later                                time.Duration
	}{
		{testToken, address, "POST", "/rows?a=1", "body", 0}, // the only valid one
		{testToken + "2", address, "POST", "/rows?a=1", "body", 0},
		{testToken, "127.0.0.1:1", "POST", "/rows?a=1", "body", 0},
		{testToken, address, "GET", "/rows?a=1", "body", 0},
		{testToken, address, "POST", "/rows?a=2", "body", 0},
		{testToken, address, "POST", "/rows?a=1", "other", 0},
		{testToken, address, "POST", "/rows?a=1", "body", time.Hour},
	} {
		r := httptest.NewRequest(c.method, "http://"+address+c.target, strings.NewReader(c.body))
		r.Header = header
		if err := Verify(r, c.token, c.address, time.Now().Add(c.later)); (err == nil) != (i == 0) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestClientDistrustsAddresses(t *testing.T) {
	var strayed atomic.Bool
	c, address := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != StatusPath {
			strayed.Store(true)
		}
		switch r.URL.Query().Get("app") {
		case "redirect":
			http.Redirect(w, r, "/elsewhere", http.StatusFound)
		case "banner":
			conn, _, _ := w.(http.Hijacker).Hijack()
			_, _ = io.WriteString(conn, "internal\r\n")
			_ = conn.Close()
		case "error":
			http.Error(w, `{"message": "internal"}`, http.StatusForbidden)
		case "large":
			w.Header().Set(PortHeader, "1")
			fmt.Fprint(w, strings.Repeat(" ", maxResponse), "{}")
		default:
			fmt.Fprint(w, `{"state": "internal"}`)
		}
	})
	for _, p := range []Process{
		{App: "redirect", Address: address}, {App: "banner", Address: address}, {App: "error", Address: address}, {App: "large", Address: address},
		{Address: address}, {Address: address + "/admin?"}, {Address: address + "#"}, {Address: "user@" + address}, {},
	} {
		var s Status
		if err := c.Get(t.Context(), p, StatusPath, nil, &s); err == nil || strings.Contains(err.Error()+s.State, "internal") || strayed.Load() {
			t.Errorf("%+v: state %q, error %v, asked another path: %v", p, s.State, err, strayed.Load())
		}
	}
}

func TestResponsesShareAMemoryBudget(t *testing.T) {
	c, address := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(PortHeader, "1")
		fmt.Fprintf(w, "%q", strings.Repeat(",", maxCommas)) // a little more than half of a lease
	})
	get := func(l *Lease, want error) {
		t.Helper()
		if err := l.Get(t.Context(), Process{Address: address}, StatusPath, nil, new(string)); !errors.Is(err, want) {
			t.Fatalf("got %v, want %v", err, want)
		}
	}
	first := c.Lease()
	get(first, nil)
	get(first, errMemory)
	first.Release()
	get(first, nil)
	for range 2*clientMemory/leaseMemory - 2 {
		get(c.Lease(), nil)
	}
	get(c.Lease(), errMemory)
	first.Release()
	get(c.Lease(), nil)
}
