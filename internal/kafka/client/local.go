package client

import (
	"net"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// localAddress remembers the local end of the latest TCP connection to a broker.
type localAddress struct{ atomic.Pointer[net.TCPAddr] }

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (l *localAddress) OnBrokerConnect(_ kgo.BrokerMetadata, _ time.Duration, conn net.Conn, err error) {
	if err != nil {
		return
	}
	if address, ok := conn.LocalAddr().(*net.TCPAddr); ok && address.IP != nil && !address.IP.IsUnspecified() {
		l.Store(address)
	}
}

// LocalHost returns the IP address from which the client connects to brokers, or "" if it has made no TCP connection.
func (c *Client) LocalHost() string {
	if address := c.local.Load(); address != nil {
		return address.IP.String()
	}
	return ""
}
