package limit

import (
	"crypto/tls"
	"net"
	"sync"
)

// Handshake performs a TLS handshake as the server. config must verify that the other end is a node. Call [Conn.Await]
// first, which sets the deadline.
//
// Only one handshake of a lobby computes at a time, so a flood of them occupies at most one processor. A node waits for
// at most one step of each other connection in the lobby.
func (c *Conn) Handshake(config *tls.Config) (*tls.Conn, error) {
	socket := &inTurn{Conn: c, turn: &c.lobby.turn}
	conn := tls.Server(socket, config)
	c.lobby.turn.Lock()
	defer c.lobby.turn.Unlock()
	err := conn.Handshake()
	socket.turn = nil
	return conn, err
}

// inTurn gives up the turn of a handshake while that waits for the network.
type inTurn struct {
	net.Conn
	turn *sync.Mutex // nil after the handshake
}

func (c *inTurn) Read(p []byte) (int, error)  { return c.outOfTurn(c.Conn.Read, p) }
func (c *inTurn) Write(p []byte) (int, error) { return c.outOfTurn(c.Conn.Write, p) }

func (c *inTurn) outOfTurn(transfer func([]byte) (int, error), p []byte) (int, error) {
	if c.turn != nil {
		c.turn.Unlock()
		defer c.turn.Lock()
	}
	return transfer(p)
}
