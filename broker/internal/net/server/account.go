package server

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/broker/internal/access/login"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// The settings that Limits.Reached names.
const (
	connectionsSetting = "max.connections"
	perIPSetting       = "max.connections.per.ip"
	perUserSetting     = "max.connections.per.user"
	memorySetting      = "queued.max.request.bytes"
	timeSetting        = "socket.request.read.timeout.ms"
)

// The causes that Limits.Slowed names.
const (
	penaltyCause = "its requests are denied, invalid or expensive, or create many ids or groups: send fewer of them"
	turnCause    = "its batches grow too much when they are decompressed: send smaller batches, or do not compress them"
	spoolCause   = "it has sent a large request that was incomplete or malformed: check the client and its network"
)

// account is what the connections of one wire.Client share.
type account struct {
	outputs atomic.Int32 // number of large buffers in use
	turns   turns

	// The lock of the server guards these.
	conns     int
	paid      time.Time // when the penalties so far are over
	turnsPaid time.Time // the same for the penalties of turns, so that other mistakes do not delay these
	slowUntil time.Time // see slowSpoolTime
	kept      bool      // whether a timer will call forget
}

// exceeds reports that the connection has reached a limit, and returns the reason to close it.
func (c *conn) exceeds(setting string) error {
	if reached := c.server.cfg.Limits.Reached; reached != nil {
		reached(setting, c.info.Client())
	}
	return fmt.Errorf("the client exceeds %s", setting)
}

// reportSlowed reports that the connection begins to wait.
func (c *conn) reportSlowed(cause string) {
	if slowed := c.server.cfg.Limits.Slowed; slowed != nil {
		slowed(cause, c.info.Client())
	}
}

// refusedBy returns the setting that forbids a new connection, or "". The caller holds mu.
func (s *Server) refusedBy(c *conn) string {
	limits, ip := &s.cfg.Limits, c.info.IP()
	switch {
	case len(s.conns) >= *limits.Connections:
		return connectionsSetting
	case limits.ConnectionsOfIP != nil && ip.IsValid() && s.perIP[ip] >= limits.ConnectionsOfIP(ip):
		return perIPSetting
	}
	return ""
}

// openAccount adds the connection to its client. The reader calls it when the principal is known.
func (c *conn) openAccount() error {
	s, client := c.server, c.info.Client()
	s.mu.Lock()
	if limit := s.cfg.Limits.ConnectionsPerUser; limit > 0 && client.Principal != login.Anonymous && s.perUser[client.Principal] >= limit {
		s.mu.Unlock()
		return c.exceeds(perUserSetting)
	}
	defer s.mu.Unlock()
	if s.accounts[client] == nil {
		s.accounts[client] = &account{turns: newTurns()}
	}
	c.account = s.accounts[client]
	c.account.conns++
	s.perUser[client.Principal]++
	return nil
}

// closeAccount reverses openAccount. The reader and the writer call it when they end, because both can add penalties.
func (c *conn) closeAccount() {
	if c.ended.Add(1) < 2 || c.account == nil {
		return
	}
	s, client := c.server, c.info.Client()
	s.mu.Lock()
	defer s.mu.Unlock()
	countDown(s.perUser, client.Principal)
	c.account.conns--
	s.forget(client, c.account)
}

// forget removes an account that has no connections, as soon as its penalties have no effect any more.
// Otherwise a client could escape them by reconnecting. The caller holds mu.
func (s *Server) forget(client wire.Client, a *account) {
	if a.conns > 0 || a.kept {
		return
	}
	left := max(time.Until(a.paid.Add(freePenalty)), time.Until(a.turnsPaid.Add(freeTurns)), time.Until(a.slowUntil))
	if left <= 0 {
		delete(s.accounts, client)
		return
	}
	a.kept = true
	time.AfterFunc(left, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		a.kept = false
		s.forget(client, a)
	})
}

func countDown[K comparable](counts map[K]int, key K) {
	if counts[key]--; counts[key] == 0 {
		delete(counts, key)
	}
}

const (
	// freePenalty is the sum of penalties that a client can collect before it has to wait.
	freePenalty = time.Second
	// minPenalty accounts for reading and answering a request, which can cost more than its contents.
	minPenalty = 2 * time.Millisecond
)

// pay waits for the penalty of the last request, see wire.Conn.Penalize. The penalties of a client follow each other, so more
// connections do not make it faster. Its connections without a penalty do not wait.
func (c *conn) pay(penalty time.Duration) {
	if penalty > 0 && !c.server.cfg.Overlap {
		c.delay(penaltyCause, c.server.charge(&c.account.paid, max(penalty, minPenalty), freePenalty))
	}
}

// charge moves the end of the penalties in an account, and returns the time until then. Time without penalties counts
// as credit, up to free.
func (s *Server) charge(paid *time.Time, penalty, free time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	wait := max(paid.Sub(now), -free) + penalty
	*paid = now.Add(wait)
	return wait
}

// delay slows the client down, unless the connection is closed.
func (c *conn) delay(cause string, wait time.Duration) {
	if wait <= 0 {
		return
	}
	c.reportSlowed(cause)
	c.server.cfg.Metrics.ClientSlowed(wait)
	select {
	case <-time.After(wait):
	case <-c.ctx.Done():
	}
}
