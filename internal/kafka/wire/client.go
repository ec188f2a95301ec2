package wire

import "net/netip"

// Client identifies a client by principal and IP address. Many programs behind one proxy can share a Client, so it is
// used only to decide which connections yield when the broker runs short of a resource. The client ID isn't included,
// because clients can choose it freely.
type Client struct {
	Principal string
	IP        netip.Addr
}

// Client returns the client of the connection.
func (c *Conn) Client() Client { return Client{c.Principal, c.IP()} }
