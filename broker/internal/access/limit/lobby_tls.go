package limit

import (
	"crypto/tls"
	"net"
	"sync"
)

// Handshake performs the server side of a TLS handshake. config must verify that the peer is a node. Call
// [Conn.Await] first to set the deadline.
//
// A lobby's handshakes take turns on the CPU, so a flood occupies at most one core. A legitimate node waits for at
// most one handshake step from each other connection in the lobby.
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
