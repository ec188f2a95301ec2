package limit

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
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
	node := &fake{host: 1}
	admitted := &fake{host: 2}
	silent := &fake{host: 2}
	loud := &fake{host: 3}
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

func TestHandshakesComputeOneAtATime(t *testing.T) {
	const flood = 50
	var l Lobby
	var computing, began atomic.Int32
	config := &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		began.Add(1)
		defer computing.Add(-1)
		if computing.Add(1) > 1 {
			t.Error("two handshakes compute at once")
		}
		runtime.Gosched()
		return nil, errors.New("not a node")
	}}
	attempt := func(near net.Conn) {
		c := l.Enter(near)
		defer c.Close()
		_, _ = c.Handshake(config)
	}
	var all, stalled sync.WaitGroup
	near, silent := net.Pipe()
	stalled.Go(func() { attempt(near) })
	_, _ = silent.Write([]byte{22}) // its handshake has begun, and must not keep the CPU lock
	for range flood {
		near, far := net.Pipe()
		all.Go(func() { _ = tls.Client(far, &tls.Config{ServerName: "node"}).Handshake() })
		all.Go(func() { attempt(near) })
	}
	all.Wait()
	silent.Close()
	stalled.Wait()
	if began.Load() != flood {
		t.Errorf("%d of %d handshakes began", began.Load(), flood)
	}
}
