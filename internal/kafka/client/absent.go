package client

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"
)

// absentError is returned when dialing a broker that missed the last roll call. See [Client.CallRoll].
type absentError struct{ address string }

func (e absentError) Error() string { return "the broker at " + e.address + " does not answer" }

// Temporary makes kgo try again, with another broker if the request allows that.
func (absentError) Temporary() bool { return true }

// Timeout implements net.Error.
func (absentError) Timeout() bool { return false }

func isAbsence(err error) bool { return errors.As(err, new(absentError)) }

// absentTries is how many times a request is tried before concluding that only an absent broker could answer it.
const absentTries = 20

// PastAbsent retries a coordinator request that fails because a broker is absent. This is needed because kgo asks one
// arbitrary broker for the coordinator, and gives up if that broker is absent.
func PastAbsent[T any](request func() (T, error)) (result T, err error) {
	for range absentTries {
		result, err = request()
		if !isAbsence(err) {
			break
		}
	}
	return result, err
}

// inspectionPause is kgo's retry backoff when Config.Inspect is set. Requests to absent brokers fail immediately and
// cost nothing, so there is little reason to back off while any broker is absent.
func (c *Client) inspectionPause(tries int) time.Duration {
	if len(c.Absent()) > 0 {
		return time.Millisecond
	}
	return time.Duration(tries) * 10 * time.Millisecond
}

// switchboard closes and blocks connections to unresponsive brokers, so that requests fail fast instead of timing
// out. If Config.Inspect is set, [Client.CallRoll] decides which brokers to block. Otherwise a [hangWatch] does. The
// zero value is ready for use.
type switchboard struct {
	mu    sync.Mutex
	lines map[string]*line // by address
	last  *roll            // nil before the first roll call
}

func (s *switchboard) lastRoll() *roll {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// line represents all connections to one address. Cutting the line cancels its context, which closes the connections.
type line struct {
	ctx context.Context
	cut context.CancelFunc
}

func (s *switchboard) line(address string) *line {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lines == nil {
		s.lines = map[string]*line{}
	}
	if s.lines[address] == nil {
		ctx, cut := context.WithCancel(context.Background())
		s.lines[address] = &line{ctx, cut}
	}
	return s.lines[address]
}

// restore allows connections to an address again if its line is cut.
func (s *switchboard) restore(address string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.lines[address]; l != nil && l.isCut() {
		delete(s.lines, address)
	}
}

// apply cuts off the addresses that missed the roll call, and restores all others.
func (s *switchboard) apply(r *roll) {
	s.mu.Lock()
	s.last = r
	for address, l := range s.lines {
		if l.isCut() && !r.missed(address) {
			delete(s.lines, address)
		}
	}
	s.mu.Unlock()
	for address := range r.present {
		if r.missed(address) {
			s.line(address).cut()
		}
	}
}

// dialUnlessAbsent opens a connection, but fails immediately if the broker didn't answer the last [Client.CallRoll].
// It is used when Config.Inspect is set.
func (c *Client) dialUnlessAbsent(ctx context.Context, network, address string) (net.Conn, error) {
	l := c.switchboard.line(address)
	if l.isCut() {
		return nil, absentError{address}
	}
	return l.dial(ctx, c.cfg.dial, network, address)
}

func (l *line) isCut() bool { return l.ctx.Err() != nil }

// dial opens a connection that closes when the line is cut.
func (l *line) dial(ctx context.Context, dial Dialer, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(l.ctx, cancel)
	defer stop()
	conn, err := dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return lineConn{conn, context.AfterFunc(l.ctx, func() { conn.Close() })}, nil
}

// lineConn is a connection that closes when its line is cut.
type lineConn struct {
	net.Conn
	detach func() bool
}

func (c lineConn) Close() error {
	c.detach()
	return c.Conn.Close()
}
