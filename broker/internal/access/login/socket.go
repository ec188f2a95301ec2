package login

import (
	"context"
	"errors"
	"net"
	"time"
)

// HandshakeBytes is how much a client may send for its TLS handshake, including its certificates.
const HandshakeBytes = 24 << 10

// Socket is a connection whose login a gate limits. During [Socket.Guard], all time between two calls
// of Read or Write counts as CPU time: TLS, decoding, hashing of passwords and checks of signatures.
type Socket struct {
	net.Conn
	ticket *Ticket // nil outside of Guard
	left   int     // bytes that the client may still send
	used   bool    // whether it has sent any
}

// Guard calls login, which may read a number of bytes. It closes the connection if the login loses its
// place or takes too long, or if ctx ends. Meanwhile no other goroutine may read or write.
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

// Failed reports whether the result of Guard is a failed login. A connection that sends nothing is
// not, because load balancers check a port like that.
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
	s.ticket.working = time.Now() // TLS may have read the next request already
	return n, err
}
