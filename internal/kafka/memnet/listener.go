// Package memnet connects clients and servers within one process, without a port.
package memnet

import (
	"context"
	"net"
	"sync"
)

// Listener is a net.Listener for in-process connections. Its clients use [Listener.Dial] as their dial function. It is safe
// for concurrent use.
type Listener struct {
	address memoryAddress
	accept  chan net.Conn
	closed  chan struct{}
	once    sync.Once
}

// Listen returns an in-memory listener. address is only advertised to clients and is never bound, so it
// can be any HOST:PORT.
func Listen(address string) *Listener {
	return &Listener{address: memoryAddress(address), accept: make(chan net.Conn), closed: make(chan struct{})}
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accept:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *Listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr implements net.Listener.
func (l *Listener) Addr() net.Addr { return l.address }

// Dial connects to the listener. The network and address arguments are only there to match the dial function that
// Kafka clients expect.
func (l *Listener) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return l.DialWrapped(ctx, network, func(c net.Conn) net.Conn { return c })
}

// DialWrapped opens an in-memory connection. It applies wrap to the server's end before handing that end to Accept.
func (l *Listener) DialWrapped(ctx context.Context, network string, wrap func(net.Conn) net.Conn) (net.Conn, error) {
	client, server := net.Pipe()
	if err := l.Offer(ctx, wrap(server)); err != nil {
		client.Close()
		server.Close()
		return nil, &net.OpError{Op: "dial", Net: network, Addr: l.address, Err: err}
	}
	return client, nil
}

// Offer waits until Accept has returned conn. If Offer fails, the caller still owns conn.
func (l *Listener) Offer(ctx context.Context, conn net.Conn) error {
	select {
	case l.accept <- conn:
		return nil
	case <-l.closed:
		return net.ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	}
}

type memoryAddress string

func (a memoryAddress) Network() string { return "memory" }
func (a memoryAddress) String() string  { return string(a) }
