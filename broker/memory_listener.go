package broker

import (
	"context"
	"net"
	"sync"
)

// MemoryListener is a net.Listener for in-process connections. To embed a broker without opening a client port, set
// Config.Listener to a MemoryListener, and use [MemoryListener.Dial] as your Kafka client's dial function. It is safe
// for concurrent use.
type MemoryListener struct {
	address memoryAddress
	accept  chan net.Conn
	closed  chan struct{}
	once    sync.Once
}

// NewMemoryListener returns an in-memory listener. address is only advertised to clients and is never bound, so it
// can be any HOST:PORT.
func NewMemoryListener(address string) *MemoryListener {
	return &MemoryListener{address: memoryAddress(address), accept: make(chan net.Conn), closed: make(chan struct{})}
}

// Accept implements net.Listener.
func (l *MemoryListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accept:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *MemoryListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr implements net.Listener.
func (l *MemoryListener) Addr() net.Addr { return l.address }

// Dial connects to the listener. The network and address arguments are only there to match the dial function that
// Kafka clients expect.
func (l *MemoryListener) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return l.dial(ctx, network, func(c net.Conn) net.Conn { return c })
}

// dial opens an in-memory connection. It applies wrap to the server's end before handing that end to Accept.
func (l *MemoryListener) dial(ctx context.Context, network string, wrap func(net.Conn) net.Conn) (net.Conn, error) {
	client, server := net.Pipe()
	refused := func(err error) (net.Conn, error) {
		client.Close()
		server.Close()
		return nil, &net.OpError{Op: "dial", Net: network, Addr: l.address, Err: err}
	}
	select {
	case l.accept <- wrap(server):
		return client, nil
	case <-l.closed:
		return refused(net.ErrClosed)
	case <-ctx.Done():
		return refused(ctx.Err())
	}
}

type memoryAddress string

func (a memoryAddress) Network() string { return "memory" }
func (a memoryAddress) String() string  { return string(a) }
