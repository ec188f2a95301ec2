package gossip

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/leatlog/leat/broker/internal/access/limit"
)

// With TLS, gossip doesn't use UDP. A connection's first byte says what it carries.
const (
	streamKind  = 's' // a memberlist stream
	packetsKind = 'p' // packets, each with a 2-byte length prefix
)

const (
	// packetsTime is the lifetime of a packet connection. Reconnecting regularly replaces connections that have broken
	// silently.
	packetsTime = 15 * time.Second
	// maxPackets limits the packets queued for one node. Further packets are dropped, as with UDP.
	maxPackets = 64
)

func (t *transport) dialTLS(address string, timeout time.Duration, kind byte) (net.Conn, error) {
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: timeout}, Config: t.cfg.TLS}
	conn, err := dialer.DialContext(t.ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Write([]byte{kind}); err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

// post queues a packet. It never blocks.
func (t *transport) post(packet []byte, address string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return
	}
	queue := t.queues[address]
	if queue == nil {
		queue = make(chan []byte, maxPackets)
		t.queues[address] = queue
		t.tasks.Go(func() {
			t.sendPackets(address, queue)
			t.mu.Lock()
			defer t.mu.Unlock()
			delete(t.queues, address)
		})
	}
	select {
	case queue <- append(binary.BigEndian.AppendUint16(nil, uint16(len(packet))), packet...):
	default:
	}
}

// sendPackets sends queued packets over one connection, until it fails or expires. Packets may be lost, which
// memberlist handles.
func (t *transport) sendPackets(address string, queue <-chan []byte) {
	conn, err := t.dialTLS(address, streamTimeout, packetsKind)
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(t.ctx, packetsTime)
	defer cancel()
	context.AfterFunc(ctx, func() { conn.Close() })
	for err == nil {
		select {
		case frame := <-queue:
			_, err = conn.Write(frame)
		case <-ctx.Done():
			return
		}
	}
}

func (t *transport) serveTLS(guest *limit.Conn) {
	var kind [1]byte
	conn, err := guest.Handshake(t.cfg.TLS)
	if err == nil {
		_, err = io.ReadFull(conn, kind[:])
	}
	if err != nil {
		guest.Close()
		if t.ctx.Err() == nil && err != io.EOF {
			t.cfg.Refused(fmt.Errorf("gossip from %s: %w", guest.RemoteAddr(), err))
		}
		return
	}
	guest.Admit()
	if kind[0] == streamKind {
		t.takeStream(conn)
		return
	}
	defer guest.Close()
	_ = conn.SetDeadline(time.Now().Add(2 * packetsTime))
	for {
		var size [2]byte
		if _, err := io.ReadFull(conn, size[:]); err != nil {
			return
		}
		packet := make([]byte, binary.BigEndian.Uint16(size[:]))
		if _, err := io.ReadFull(conn, packet); err != nil {
			return
		}
		// From is an ephemeral TCP address that nobody listens on. That is fine, because memberlist replies to the address
		// inside the packet.
		t.takePacket(&memberlist.Packet{Buf: packet, From: conn.RemoteAddr(), Timestamp: time.Now()})
	}
}
