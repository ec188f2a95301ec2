package gossip

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/leatlog/leat/broker/internal/lobby"
)

// transport protects memberlist from strangers. With TLS, only nodes reach it: see transport_tls.go.
// Otherwise memberlist checks the key itself, but would first buffer 20 MiB of each connection.
type transport struct {
	memberlist.Transport // the sockets

	cfg     *Config
	packets chan *memberlist.Packet
	streams chan net.Conn
	lobby   lobby.Lobby
	ctx     context.Context // ends after the sockets are closed
	cancel  context.CancelFunc
	tasks   sync.WaitGroup

	mu     sync.Mutex
	queues map[string]chan []byte // of packets over TLS, by address
}

// listen opens the sockets that c names.
func listen(cfg *Config, c *memberlist.Config) (*transport, error) {
	bind := &memberlist.NetTransportConfig{BindAddrs: []string{c.BindAddr}, BindPort: c.BindPort, Logger: c.Logger}
	sockets, err := memberlist.NewNetTransport(bind)
	for n := 0; err != nil && c.BindPort == 0 && n < 10; n++ { // a port can be free for TCP but not for UDP
		sockets, err = memberlist.NewNetTransport(bind)
	}
	if err != nil {
		return nil, err
	}
	c.BindPort = sockets.GetAutoBindPort()
	t := &transport{Transport: sockets, cfg: cfg, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn), queues: map[string]chan []byte{}}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.tasks.Go(t.run)
	return t, nil
}

func (t *transport) run() {
	for {
		select {
		case <-t.ctx.Done():
			return
		case p := <-t.Transport.PacketCh():
			if t.cfg.TLS != nil {
				t.cfg.Refused(errors.New("gossip without TLS from " + p.From.String()))
			} else if at := t.labelBytes(); len(t.cfg.Keys) > 0 && at < len(p.Buf) && p.Buf[at] == 0 {
				t.cfg.Refused(errOldEncryption)
			} else {
				t.takePacket(p)
			}
		case conn := <-t.Transport.StreamCh():
			if guest := t.lobby.Enter(conn); t.cfg.TLS != nil {
				t.tasks.Go(func() { t.serveTLS(guest) })
			} else {
				t.takeStream(t.guard(guest, t.labelBytes()))
			}
		}
	}
}

func (t *transport) takePacket(p *memberlist.Packet) {
	select {
	case t.packets <- p:
	case <-t.ctx.Done():
	}
}

func (t *transport) takeStream(conn net.Conn) {
	select {
	case t.streams <- conn:
	case <-t.ctx.Done():
		conn.Close()
	}
}

// PacketCh implements memberlist.Transport.
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.streams }

// WriteTo implements memberlist.Transport.
func (t *transport) WriteTo(packet []byte, address string) (time.Time, error) {
	if t.cfg.TLS == nil {
		return t.Transport.WriteTo(packet, address)
	}
	t.post(packet, address)
	return time.Now(), nil
}

// DialTimeout implements memberlist.Transport.
func (t *transport) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	if t.cfg.TLS != nil {
		return t.dialTLS(address, timeout, streamKind)
	}
	conn, err := t.Transport.DialTimeout(address, timeout)
	if err != nil {
		return nil, err
	}
	return t.guard(conn, 0), nil
}

// Shutdown implements memberlist.Transport.
func (t *transport) Shutdown() error {
	err := t.Transport.Shutdown() // needs run, which takes what has already arrived
	t.mu.Lock()
	t.cancel()
	t.mu.Unlock()
	t.tasks.Wait()
	return err
}

// The key does not protect the byte with the version of the encryption. If a stranger sets it to 0 in a
// recorded message, memberlist removes padding that does not exist, and can panic. Nodes send version 1.
var errOldEncryption = errors.New("gossip with encryption version 0")

// labelBytes returns the size of the header with the label, which begins all that a node did not ask for.
func (t *transport) labelBytes() int {
	if t.cfg.Label == "" {
		return 0
	}
	return 2 + len(t.cfg.Label)
}

// guard checks the version of the encryption in a stream. It follows the label, a type and a size.
func (t *transport) guard(conn net.Conn, labelBytes int) net.Conn {
	if len(t.cfg.Keys) == 0 {
		return conn
	}
	return &guardedConn{conn, labelBytes + 5}
}

type guardedConn struct {
	net.Conn
	before int // number of unread bytes before the version
}

func (c *guardedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.before >= 0 && c.before < n && p[c.before] == 0 {
		c.Close()
		return 0, errOldEncryption
	}
	c.before -= n
	return n, err
}
