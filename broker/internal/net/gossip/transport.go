package gossip

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/leatlog/leat/broker/internal/access/limit"
)

// transport shields memberlist from unauthenticated traffic. With TLS, only authenticated nodes get through (see
// transport_tls.go). Without TLS, memberlist checks the key itself, so the transport just keeps it from buffering up
// to 20 MiB per connection before that check.
type transport struct {
	tcp     net.Listener
	udp     *net.UDPConn
	address net.UDPAddr // shared by both sockets

	cfg     *Config
	packets chan *memberlist.Packet
	streams chan net.Conn
	lobby   limit.Lobby
	ctx     context.Context // ends before the sockets are closed
	cancel  context.CancelFunc
	tasks   sync.WaitGroup

	mu     sync.Mutex
	queues map[string]chan []byte // packets waiting to be sent over TLS, by address
}

// listen opens the TCP and UDP sockets at c's bind address.
func listen(cfg *Config, c *memberlist.Config) (*transport, error) {
	t := &transport{cfg: cfg, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn), queues: map[string]chan []byte{}}
	err := t.bind(c.BindAddr, c.BindPort)
	for n := 0; err != nil && c.BindPort == 0 && n < 10; n++ { // a port can be free for TCP but not for UDP
		err = t.bind(c.BindAddr, 0)
	}
	if err != nil {
		return nil, err
	}
	c.BindPort = t.address.Port
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.tasks.Go(t.readPackets)
	t.tasks.Go(t.acceptStreams)
	return t, nil
}

func (t *transport) screenPacket(p *memberlist.Packet) {
	if t.cfg.TLS != nil {
		t.cfg.Refused(errors.New("gossip without TLS from " + p.From.String()))
		t.sleep() // UDP isn't used with TLS, so let the kernel drop a flood of packets
	} else if at := t.labelBytes(); len(t.cfg.Keys) > 0 && at < len(p.Buf) && p.Buf[at] == 0 {
		t.cfg.Refused(errOldEncryption)
	} else {
		t.takePacket(p)
	}
}

func (t *transport) screenStream(guest *limit.Conn) {
	defer context.AfterFunc(t.ctx, func() { guest.Close() })()
	if err := guest.Await(streamTimeout); err != nil {
		guest.Close() // perhaps a health check
	} else if t.cfg.TLS != nil {
		t.serveTLS(guest)
	} else {
		t.takeStream(t.guard(guest, t.labelBytes()))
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
	if t.cfg.TLS != nil {
		t.post(packet, address)
		return time.Now(), nil
	}
	to, err := net.ResolveUDPAddr("udp", address)
	if err == nil {
		_, err = t.udp.WriteTo(packet, to)
	}
	return time.Now(), err
}

// DialTimeout implements memberlist.Transport.
func (t *transport) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	if t.cfg.TLS != nil {
		return t.dialTLS(address, timeout, streamKind)
	}
	conn, err := net.DialTimeout("tcp", address, timeout)
	if err != nil {
		return nil, err
	}
	return t.guard(conn, 0), nil
}

// Shutdown implements memberlist.Transport.
func (t *transport) Shutdown() error {
	t.mu.Lock()
	t.cancel()
	t.mu.Unlock()
	err := errors.Join(t.tcp.Close(), t.udp.Close())
	t.tasks.Wait()
	return err
}

// errOldEncryption rejects messages with encryption version 0. Our nodes always send version 1, but the version byte
// isn't authenticated. If an attacker replays a message with that byte set to 0, memberlist strips padding that isn't
// there, and can panic.
var errOldEncryption = errors.New("gossip with encryption version 0")

// labelBytes returns the size of the label header that starts each packet and each inbound stream.
func (t *transport) labelBytes() int {
	if t.cfg.Label == "" {
		return 0
	}
	return 2 + len(t.cfg.Label)
}

var errLargeStream = errors.New("gossip is too large or not encrypted")

// guard checks the header of an encrypted stream, which follows the label.
func (t *transport) guard(conn net.Conn, labelBytes int) net.Conn {
	if len(t.cfg.Keys) == 0 {
		return conn
	}
	return &guardedConn{Conn: conn, head: make([]byte, 0, labelBytes+streamHeader)}
}

// streamHeader is the size of an encrypted stream's header: a type byte, a 4-byte length and the encryption version.
const streamHeader = 6

type guardedConn struct {
	net.Conn
	head []byte // the first bytes, up to its capacity
}

func (c *guardedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.head = append(c.head, p[:min(n, cap(c.head)-len(c.head))]...)
	if len(c.head) < cap(c.head) {
		return n, err
	}
	switch header := c.head[len(c.head)-streamHeader:]; {
	case header[streamHeader-1] == 0:
		err = errOldEncryption
	case binary.BigEndian.Uint32(header[1:]) > limit.LobbyBytes: // reject it now, since it would exceed the limit for unauthenticated connections anyway
		err = errLargeStream
	default:
		return n, err
	}
	c.Close()
	return 0, err
}
