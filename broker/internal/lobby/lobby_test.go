package lobby

import (
	"net"
	"testing"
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
	_, _ = inside.Read(make([]byte, 2*MaxBytes))
	_, _ = l.Enter(loud).Read(make([]byte, MaxBytes))
	_, _ = waiting.Read(make([]byte, 1))
	if node.closed || admitted.closed || !silent.closed || !loud.closed || len(l.conns) > places {
		t.Errorf("closed: node %v, admitted %v, silent %v, loud %v; %d are left", node.closed, admitted.closed, silent.closed, loud.closed, len(l.conns))
	}
}
