package limit

import (
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// places limits the number of connections.
	places = 128
	// LobbyBytes limits what has been read from all of them, which their readers may hold in memory.
	LobbyBytes = 2 << 20
)

// Lobby limits what connections can cost before they have proved that they come from a node.
//
// A full lobby closes an old connection instead of refusing a new one. Otherwise a few silent
// connections would keep all nodes out.
//
// The zero value is empty. It is safe for concurrent use.
type Lobby struct {
	cpu sync.Mutex // see Conn.Handshake

	mu    sync.Mutex
	conns []*Conn // oldest first
	hosts map[netip.Prefix]int
	bytes int
}

// Conn is a connection that counts against the limits of a lobby until Admit or Close.
type Conn struct {
	net.Conn
	lobby *Lobby
	host  netip.Prefix
	first []byte // what Await has read and Read has not returned yet

	// Guarded by mu of the lobby.
	bytes int
	left  bool
}

// Enter adds a connection. If there is no place, it closes the oldest one of the host with the most.
func (l *Lobby) Enter(conn net.Conn) *Conn {
	c := &Conn{Conn: conn, lobby: l, host: hostOf(conn.RemoteAddr())}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.hosts == nil {
		l.hosts = map[netip.Prefix]int{}
	}
	l.conns = append(l.conns, c)
	l.hosts[c.host]++
	if len(l.conns) > places {
		l.evict(func(a, b *Conn) int { return l.hosts[a.host] - l.hosts[b.host] })
	}
	return c
}

// hostOf returns the whole IP address, also for IPv6. Nodes share their network with other machines, whose floods must
// not count against them.
func hostOf(remote net.Addr) netip.Prefix {
	address, _ := netip.ParseAddrPort(remote.String())
	ip := address.Addr().Unmap()
	return netip.PrefixFrom(ip, ip.BitLen())
}

// evict closes the first of the largest connections.
func (l *Lobby) evict(compare func(a, b *Conn) int) {
	c := slices.MaxFunc(l.conns, compare)
	l.remove(c)
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // otherwise the kernel keeps the socket until the stranger closes it too
	}
	c.Conn.Close()
}

func (l *Lobby) remove(c *Conn) {
	if c.left {
		return
	}
	c.left = true
	l.bytes -= c.bytes
	l.conns = slices.DeleteFunc(l.conns, func(x *Conn) bool { return x == c })
	l.hosts[c.host]--
	if l.hosts[c.host] == 0 {
		delete(l.hosts, c.host)
	}
}

// Await waits until the other end sends something. Call it before the first Read, so that silent connections do not get
// the memory for a handshake. The timeout also covers later reads and writes.
func (c *Conn) Await(timeout time.Duration) error {
	_ = c.SetDeadline(time.Now().Add(timeout)) // if this fails, so does the read
	first := make([]byte, 1)
	n, err := io.ReadFull(c, first)
	c.first = first[:n]
	return err
}

// Read implements net.Conn. If the lobby has read too much, it closes the connection that sent the most.
func (c *Conn) Read(p []byte) (int, error) {
	if n := copy(p, c.first); n > 0 {
		c.first = nil
		return n, nil
	}
	n, err := c.Conn.Read(p)
	l := c.lobby
	l.mu.Lock()
	defer l.mu.Unlock()
	if !c.left {
		c.bytes += n
		l.bytes += n
		if l.bytes > LobbyBytes {
			l.evict(func(a, b *Conn) int { return a.bytes - b.bytes })
		}
	}
	return n, err
}

// Admit frees the connection from the limits.
func (c *Conn) Admit() {
	c.lobby.mu.Lock()
	defer c.lobby.mu.Unlock()
	c.lobby.remove(c)
}

// Close implements net.Conn.
func (c *Conn) Close() error {
	c.Admit()
	return c.Conn.Close()
}
