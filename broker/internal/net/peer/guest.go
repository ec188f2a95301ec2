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

// guestLane begins the name of a lane of [Client.DialFor]. The address and the principal of the client follow. The name of
// a lane is part of what the handshake proves.
const guestLane = "guest:"

// DialFor connects to a node for a client that has logged in at this node. The other node serves the connection like one of
// that client, so it has none of the permissions of a node.
func (c *Client) DialFor(ctx context.Context, node int32, principal string, client net.Addr) (net.Conn, error) {
	lane := guestLane + client.String() + " " + principal
	conn, _, err := c.connect(ctx, node, lane)
	if err != nil {
		return nil, err
	}
	// The other node confirms that it treats the connection as that of a client, and not as that of a node.
	err = conn.SetDeadline(time.Now().Add(handshakeTimeout))
	_, confirmation, readErr := readHello(conn)
	if err = cmp.Or(err, readErr, conn.SetDeadline(time.Time{})); err != nil || confirmation.Lane != lane {
		conn.Close()
		return nil, fmt.Errorf("node %d has not accepted the connection of a client: %w", node, cmp.Or(err, ErrRefused))
	}
	return conn, nil
}

// serveGuest reports whether a lane is one of DialFor. If so, it passes the connection on or closes it.
func (l *Listener) serveGuest(conn net.Conn, lane string) bool {
	guest, is := strings.CutPrefix(lane, guestLane)
	if !is {
		return false
	}
	address, principal, _ := strings.Cut(guest, " ")
	client, err := netip.ParseAddrPort(address)
	if err != nil || principal == "" || l.cfg.Guest == nil || writeHello(conn, marshalHello(hello{Lane: lane})) != nil ||
		!l.cfg.Guest(conn, principal, net.TCPAddrFromAddrPort(client)) {
		conn.Close()
	}
	return true
}
