package wire

import "net/netip"

// Client is a user at an address. It can be many programs behind one proxy, so it only decides which connections give way
// when a resource of the broker is short. It does not include the client id, because a client can choose any.
type Client struct {
	Principal string
	IP        netip.Addr
}

// Client returns the client of the connection.
func (c *Conn) Client() Client { return Client{c.Principal, c.IP()} }
