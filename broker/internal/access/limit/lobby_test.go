package limit

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

type fake struct {
	net.Conn
	host   byte
	closed bool
}

func (f *fake) RemoteAddr() net.Addr       { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, f.host)} }
func (f *fake) Read(p []byte) (int, error) { return len(p), nil }
func (f *fake) Close() error               { f.closed = true; return nil }

func TestFloodClosesOnlyItsOwnConnections(t *testing.T) {
	var l Lobby
	node, admitted, silent, loud := &fake{host: 1}, &fake{host: 2}, &fake{host: 2}, &fake{host: 3}
	waiting, inside := l.Enter(node), l.Enter(admitted)
	inside.Admit()
	l.Enter(silent)
	for range 2 * places {
		l.Enter(&fake{host: 2})
	}
	_, _ = inside.Read(make([]byte, 2*LobbyBytes))
	_, _ = l.Enter(loud).Read(make([]byte, LobbyBytes))
	_, _ = waiting.Read(make([]byte, 1))
	if node.closed || admitted.closed || !silent.closed || !loud.closed || len(l.conns) > places {
		t.Errorf("closed: node %v, admitted %v, silent %v, loud %v; %d are left", node.closed, admitted.closed, silent.closed, loud.closed, len(l.conns))
	}
}

func TestAwaitKeepsTheFirstByte(t *testing.T) {
	near, far := net.Pipe()
	c := new(Lobby).Enter(near)
	if c.Await(time.Millisecond) == nil {
		t.Error("a silent connection has sent something")
	}
	go func() {
		_, _ = far.Write([]byte("hello"))
		far.Close()
	}()
	err := c.Await(time.Minute)
	if text, _ := io.ReadAll(c); err != nil || string(text) != "hello" {
		t.Errorf("read %q, %v", text, err)
	}
}

func TestHandshakesOfSuspectsAreLimited(t *testing.T) {
	const flood = 50
	for hasNode, want := range map[bool]int32{false: 1 + int32(longestWait/handshakeInterval), true: flood} {
		synctest.Test(t, func(t *testing.T) {
			var l Lobby
			var expensive atomic.Int32
			config := &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
				expensive.Add(1)
				return nil, errors.New("not a node")
			}}
			attempt := func() {
				near, far := net.Pipe()
				go tls.Client(far, &tls.Config{ServerName: "node"}).Handshake()
				c := l.Enter(near)
				defer c.Close()
				if hasNode {
					l.suspects.record(c.host, true)
				}
				_, _ = c.Handshake(config)
			}
			for range suspectFailures {
				attempt()
			}
			var all sync.WaitGroup
			for range flood {
				all.Go(attempt)
			}
			all.Wait()
			if got := expensive.Load() - suspectFailures; got != want {
				t.Errorf("with a node on the host: %v: %d handshakes began, want %d", hasNode, got, want)
			}
		})
	}
}

func TestHistoriesAreLimited(t *testing.T) {
	var s suspects
	for n := range 2 * maxHistories {
		s.record(hostOf(&net.TCPAddr{IP: net.IPv4(10, 0, byte(n>>8), byte(n))}), false)
	}
	if n := len(s.hosts); n != maxHistories {
		t.Errorf("%d hosts are remembered", n)
	}
}
