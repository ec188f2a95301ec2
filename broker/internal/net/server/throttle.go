package server

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"time"

	"github.com/leatlog/leat/internal/kafka/wire"
	"github.com/leatlog/leat/internal/pause"
)

// Quotas slow clients down. The functions may be nil, and must not block.
type Quotas struct {
	// Connect returns how long a new connection must wait, and false if it must be closed.
	Connect func(netip.Addr) (time.Duration, bool)
	// Admit returns 0 if a request may proceed, or else how long to wait before asking again. The server doesn't read
	// from the connection in the meantime. Admit is also called before a large request is read. In that case the request
	// has no Body, and must not be charged.
	Admit func(*wire.Request) time.Duration
	// Worked is called with the time spent handling a request, and again with the time spent encoding its response. It is
	// called only if Admit marked the request as Timed.
	Worked func(*wire.Request, time.Duration)
}

var (
	errConnectionRate = errors.New("the address exceeds its connection_creation_rate")
	errThrottled      = errors.New("a request waited for its quota for longer than connections.max.idle.ms")
)

// awaitConnectionQuota waits until the client address's connection rate quota allows a new connection.
func (c *conn) awaitConnectionQuota() error {
	connect := c.server.cfg.Quotas.Connect
	if connect == nil {
		return nil
	}
	switch wait, ok := connect(c.info.IP()); {
	case !ok:
		return errConnectionRate
	case wait > 0:
		return c.pause(wait)
	}
	return nil
}

// awaitQuota waits until the client's quotas allow a request.
func (c *conn) awaitQuota(request *wire.Request) error {
	admit := c.server.cfg.Quotas.Admit
	if admit == nil {
		return nil
	}
	// Limit the wait, because the server can't detect a disconnect while it isn't reading.
	for left := c.limits().Idle; left > 0; {
		wait := admit(request)
		if wait == 0 {
			return nil
		}
		if err := c.pause(wait); err != nil {
			return err
		}
		left -= wait
	}
	return errThrottled
}

// awaitQuotaToRead waits for the client's quotas before a large request is read, using only the buffered header.
// Otherwise a throttled request would tie up memory that unthrottled clients need.
func (c *conn) awaitQuotaToRead() error {
	const clientIDAt = 8 // after the key, the version and the correlation ID
	field := c.buffer[c.start+clientIDAt : c.end]
	size := max(int(int16(binary.BigEndian.Uint16(field))), 0)
	if id := field[2:min(2+size, len(field))]; string(id) != c.unread.ClientID {
		c.unread.ClientID = string(id)
	}
	c.unread.Key = wire.PeekKey(c.buffer[c.start:])
	c.unread.Conn = &c.info
	return c.awaitQuota(&c.unread)
}

// chargeTime charges the elapsed time to the request's quota.
func (c *conn) chargeTime(request *wire.Request, began time.Time) {
	c.server.cfg.Quotas.Worked(request, time.Since(began))
}

// pause puts the reader to sleep. The writer keeps sending responses in the meantime.
func (c *conn) pause(d time.Duration) error {
	c.handOver()
	if !pause.For(c.ctx, d) {
		return errDrained
	}
	return nil
}
