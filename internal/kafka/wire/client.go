package wire

import (
	"net/netip"
	"time"
)

// Client is what per-client limits apply to: a user at an address. It does not include the client
// id, because a client can choose any.
type Client struct {
	Principal string
	IP        netip.Addr
}

// Client returns the client of the connection.
func (c *Conn) Client() Client { return Client{c.Principal, c.IP()} }

// Penalize makes the connection wait for d, because its request was invalid or expensive.
func (c *Conn) Penalize(d time.Duration) { c.penalty.Add(int64(d)) }

// TakePenalty returns the sum of the penalties since its last call.
func (c *Conn) TakePenalty() time.Duration { return time.Duration(c.penalty.Swap(0)) }
