package member

import (
	"context"
	"io"
	"net"
	"testing"
)

func listen(t *testing.T) *LivenessListener {
	t.Helper()
	l, err := newLivenessListener("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	return l
}

func TestWatchNoticesTheEnd(t *testing.T) {
	l := listen(t)
	if !l.Endpoint().Watch(t.Context(), func(err error) {
		if err == nil {
			l.Close()
		}
	}) {
		t.Error("the listener has not ended")
	}
}

// The address first belongs to another listener, and then refuses connections.
func TestAddressThatNeverAnsweredProvesNothing(t *testing.T) {
	other := listen(t)
	elsewhere := listen(t).Endpoint()
	elsewhere.Address = other.Endpoint().Address
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	tries := 0
	if elsewhere.Watch(ctx, func(err error) {
		if err == nil {
			t.Error("another listener was accepted")
		}
		other.Close()
		tries++
		if tries == 4 {
			cancel()
		}
	}) {
		t.Error("the listener counts as ended")
	}
}

func TestBrokenConnectionProvesNothing(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer cancel()
		for _, greeting := range []string{"token", "", "token", "token"} {
			if conn, err := l.Accept(); err == nil {
				_, _ = io.WriteString(conn, greeting)
				_ = conn.Close()
			}
		}
	}()
	if (livenessEndpoint{Address: l.Addr().String(), Token: "token"}).Watch(ctx, func(error) {}) {
		t.Error("the listener counts as ended")
	}
}

func TestListenerLimitsItsClients(t *testing.T) {
	e := listen(t).Endpoint()
	var last net.Conn
	for range maxWatchers {
		conn, err := e.connect(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		last = conn
	}
	if e.Answers(t.Context()) {
		t.Errorf("the listener has more than %d connections", maxWatchers)
	}
	if _, err := io.WriteString(last, "GET / HTTP/1.0\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	if answer, _ := io.ReadAll(last); len(answer) > 0 {
		t.Errorf("the listener answered a request with %q", answer)
	}
}
