package limit

import (
	"crypto/tls"
	"errors"
	"net"
	"time"
)

const (
	// handshakeInterval is the time between two TLS handshakes of a suspect.
	handshakeInterval = 400 * time.Millisecond
	// longestWait for a slot leaves a node time for its handshake before gossip gives up.
	longestWait = 1600 * time.Millisecond
)

var errSuspect = errors.New("all TLS handshakes from this address have failed, and it tries too often")

// Handshake performs a TLS handshake as the server. config must verify that the other end is a node. Suspects have to wait
// before the expensive part. Call [Conn.Await] first, which sets the deadline.
func (c *Conn) Handshake(config *tls.Config) (*tls.Conn, error) {
	attempted := false // health checks and other protocols cost little, and do not make a suspect
	conn := tls.Server(c, &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		attempted = true
		return config, c.awaitSlot()
	}})
	err := conn.Handshake()
	if attempted {
		c.lobby.suspects.record(c.host, err == nil)
	}
	return conn, err
}

// awaitSlot delays a suspect. One without a slot waits too, because it would otherwise retry at once.
func (c *Conn) awaitSlot() error {
	suspects, latest := &c.lobby.suspects, time.Now().Add(longestWait)
	slot, suspect := suspects.reserve(c.host, handshakeInterval, latest)
	if !suspect {
		return nil
	}
	select {
	case <-time.After(min(time.Until(slot), longestWait)):
	case <-c.gone:
		return net.ErrClosed
	}
	if slot.After(latest) && suspects.contains(c.host) { // another handshake may have succeeded meanwhile
		return errSuspect
	}
	return nil
}
