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
	socket := &yieldingConn{Conn: c, cpu: &c.lobby.cpu}
	conn := tls.Server(socket, config)
	c.lobby.cpu.Lock()
	defer c.lobby.cpu.Unlock()
	err := conn.Handshake()
	socket.cpu = nil
	return conn, err
}

// yieldingConn gives up the CPU lock while the handshake waits for the network.
type yieldingConn struct {
	net.Conn
	cpu *sync.Mutex // nil after the handshake
}

func (c *yieldingConn) Read(p []byte) (int, error)  { return c.unlocked(c.Conn.Read, p) }
func (c *yieldingConn) Write(p []byte) (int, error) { return c.unlocked(c.Conn.Write, p) }

func (c *yieldingConn) unlocked(transfer func([]byte) (int, error), p []byte) (int, error) {
	if c.cpu != nil {
		c.cpu.Unlock()
		defer c.cpu.Lock()
	}
	return transfer(p)
}
