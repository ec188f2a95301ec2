package limit

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// places is the maximum number of connections in a lobby.
	places = 128
	// LobbyBytes limits the total bytes read from a lobby's connections, since readers may hold those bytes in memory.
	LobbyBytes = 2 << 20
)

// Lobby limits the resources that connections can consume before they have authenticated as a node.
//
// A full lobby closes an old connection instead of refusing a new one. Otherwise a few idle connections could lock
// every node out.
//
// The zero value is an empty lobby. It is safe for concurrent use.
type Lobby struct {
	cpu sync.Mutex // lets only one TLS handshake use the CPU at a time

	mu    sync.Mutex
	conns []*Conn              // oldest first
	hosts Shares[netip.Prefix] // number of connections
	bytes int
}

// Conn is a connection that counts against the limits of a lobby until Admit or Close.
type Conn struct {
	net.Conn
	lobby *Lobby
	host  netip.Prefix
	first []byte // read by Await, but not yet returned by Read

	// Guarded by lobby.mu.
	bytes int
	left  bool
}

// Enter adds a connection to the lobby. If the lobby is full, Enter finds the host with the most connections and
// closes that host's oldest connection.
func (l *Lobby) Enter(conn net.Conn) *Conn {
	c := &Conn{Conn: conn, lobby: l, host: hostOf(conn.RemoteAddr())}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conns = append(l.conns, c)
	l.hosts.Add(c.host, 1)
	if len(l.conns) > places {
		l.evict(func(a, b *Conn) int { return l.hosts.Held(a.host) - l.hosts.Held(b.host) })
	}
	return c
}

// hostOf identifies a host by its full IP address, even for IPv6. Nodes share their subnet with other machines, and a
// flood from a neighbor must not count against a node.
func hostOf(remote net.Addr) netip.Prefix {
	address, _ := netip.ParseAddrPort(remote.String())
	ip := address.Addr().Unmap()
	return netip.PrefixFrom(ip, ip.BitLen())
}

// evict closes the connection that compare ranks highest. On a tie, it closes the oldest.
func (l *Lobby) evict(compare func(a, b *Conn) int) {
	c := slices.MaxFunc(l.conns, compare)
	l.remove(c)
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // reset the connection, or the kernel would keep the socket until the peer closes it too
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
	l.hosts.Add(c.host, -1)
}

// Await waits for the peer's first byte. Call it before the first Read, so that no handshake buffers are allocated
// for idle connections. The timeout also covers later reads and writes.
func (c *Conn) Await(timeout time.Duration) error {
	_ = c.SetDeadline(time.Now().Add(timeout)) // ignore the error: the read below would fail too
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

// Admit removes the connection from the lobby, which lifts its limits.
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

// ReadFrame reads a frame with a 4-byte length prefix from a peer that hasn't authenticated yet. If the frame claims more
// than maxBytes, ReadFrame allocates nothing and returns an error that wraps tooLarge.
func ReadFrame(r io.Reader, maxBytes int, tooLarge error) ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head[:])
	if int64(size) > int64(maxBytes) {
		return nil, fmt.Errorf("frame of %d bytes: %w", size, tooLarge)
	}
	frame := make([]byte, size)
	_, err := io.ReadFull(r, frame)
	return frame, err
}
