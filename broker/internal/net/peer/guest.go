package peer

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"
)

// guestLane is the prefix of the lane names used by [Client.DialFor]. It is followed by the client's address and
// principal. The handshake authenticates the lane name, so these can't be forged.
const guestLane = "guest:"

// DialFor connects to another node on behalf of a client that has logged in to this node. The other node treats the
// connection as coming from that client, so it has none of a node's privileges.
func (c *Client) DialFor(ctx context.Context, node int32, principal string, client net.Addr) (net.Conn, error) {
	lane := guestLane + client.String() + " " + principal
	conn, _, err := c.connect(ctx, node, lane)
	if err != nil {
		return nil, err
	}
	// Wait for the other node to confirm that it will treat this as a client connection, without a node's privileges.
	err = conn.SetDeadline(time.Now().Add(handshakeTimeout))
	_, confirmation, readErr := readHello(conn)
	if err = cmp.Or(err, readErr, conn.SetDeadline(time.Time{})); err != nil || confirmation.Lane != lane {
		conn.Close()
		return nil, fmt.Errorf("node %d did not accept a forwarded client connection: %w", node, cmp.Or(err, ErrRefused))
	}
	return conn, nil
}

// serveGuest reports whether a connection was opened by DialFor. If so, it either hands the connection to the Guest
// callback or closes it.
func (l *Listener) serveGuest(conn net.Conn, lane string) bool {
	guest, is := strings.CutPrefix(lane, guestLane)
	if !is {
		return false
	}
	address, principal, _ := strings.Cut(guest, " ")
	client, err := netip.ParseAddrPort(address)
	if err != nil || principal == "" || l.cfg.Guest == nil || writeHello(conn, hello{Lane: lane}) != nil ||
		!l.cfg.Guest(conn, principal, net.TCPAddrFromAddrPort(client)) {
		conn.Close()
	}
	return true
}
