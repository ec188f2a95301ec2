package login

import (
	"context"
	"errors"
	"net"
	"time"
)

// HandshakeBytes is how much a client may send for its TLS handshake, including its certificates.
const HandshakeBytes = 24 << 10

// Socket is a connection whose login is limited by a [Gate]. During [Socket.Guard], all time spent between Read and
// Write calls is charged as CPU time. That covers TLS, decoding, password hashing and signature checks.
type Socket struct {
	net.Conn
	ticket *Ticket // nil outside of Guard
	left   int     // bytes that the client may still send
	used   bool    // the client has sent at least one byte
}

// Guard runs login under the gate's limits, and lets it read at most the given number of bytes. The connection is
// closed if the login is evicted or times out, or if ctx is canceled. No other goroutine may read or write until
// Guard returns.
func (s *Socket) Guard(ctx context.Context, g *Gate, bytes int, login func(*Ticket) error) error {
	t, err := g.Await(ctx, s.RemoteAddr())
	if err != nil {
		return err
	}
	defer t.Leave()
	stop := context.AfterFunc(t.Context, func() { s.Close() })
	s.ticket = t
	s.left = bytes
	err = login(t)
	s.ticket = nil
	if !stop() {
		return context.Cause(t.Context)
	}
	return err
}

// Failed reports whether an error from Guard counts as a failed login. A client that disconnects without sending
// anything doesn't count, because that is how load balancers check a port.
func (s *Socket) Failed(err error) bool {
	attempted := s.used || errors.Is(err, ErrCrowded) || errors.Is(err, ErrTimeout)
	return err != nil && !errors.Is(err, context.Canceled) && attempted
}

func (s *Socket) Read(p []byte) (int, error) {
	if s.ticket == nil {
		return s.Conn.Read(p)
	}
	if s.left == 0 {
		return 0, ErrTooMuch
	}
	s.ticket.Pause()
	n, err := s.Conn.Read(p[:min(len(p), s.left)])
	s.left -= n
	if n > 0 {
		s.used = true
		if err := s.ticket.Work(); err != nil {
			return 0, err
		}
	}
	return n, err
}

func (s *Socket) Write(p []byte) (int, error) {
	if s.ticket == nil {
		return s.Conn.Write(p)
	}
	s.ticket.Pause()
	n, err := s.Conn.Write(p)
	s.ticket.working = time.Now() // resume charging now: if TLS has buffered the next request, no Read will follow
	return n, err
}
