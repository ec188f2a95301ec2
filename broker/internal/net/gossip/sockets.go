package gossip

import (
	"bytes"
	"errors"
	"net"
	"strconv"
	"time"

	"github.com/hashicorp/go-sockaddr"
	"github.com/hashicorp/memberlist"

	"github.com/leatlog/leat/internal/pause"
)

// We don't use memberlist.NetTransport, because it allocates 64 KiB per packet. Even a trickle of forged packets
// would keep the garbage collector busy.

const (
	// receiveBuffer is the UDP receive buffer size to request from the kernel.
	receiveBuffer = 2 << 20
	// socketPause is the delay after a socket error, such as running out of file descriptors.
	socketPause = 250 * time.Millisecond
)

// bind opens the same port for TCP and UDP.
func (t *transport) bind(ip string, port int) (err error) {
	t.tcp, err = net.Listen("tcp", net.JoinHostPort(ip, strconv.Itoa(port)))
	if err != nil {
		return err
	}
	t.address = net.UDPAddr{IP: net.ParseIP(ip), Port: t.tcp.Addr().(*net.TCPAddr).Port}
	t.udp, err = net.ListenUDP("udp", &t.address)
	if err != nil {
		t.tcp.Close()
		return err
	}
	size := receiveBuffer
	if t.cfg.TLS != nil {
		size = 1 // with TLS, UDP packets are read only to report nodes without TLS, so use the smallest buffer
	}
	_ = t.udp.SetReadBuffer(size) // the default size works too
	return nil
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (t *transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	ip := t.address.IP
	if ip == nil || ip.IsUnspecified() {
		private, err := sockaddr.GetPrivateIP()
		ip = net.ParseIP(private)
		if ip == nil {
			return nil, 0, errors.Join(errors.New("this machine has no private address: name an address in gossip.listener"), err)
		}
	} else if short := ip.To4(); short != nil {
		ip = short // memberlist compares addresses byte by byte, so they must keep the form that NetTransport gave them
	}
	return ip, t.address.Port, nil
}

func (t *transport) readPackets() {
	for buffer := make([]byte, 64<<10); t.ctx.Err() == nil; {
		if n, from, err := t.udp.ReadFrom(buffer); err != nil {
			t.pause(err)
		} else if n > 0 {
			t.screenPacket(&memberlist.Packet{Buf: bytes.Clone(buffer[:n]), From: from, Timestamp: time.Now()})
		}
	}
}

func (t *transport) acceptStreams() {
	for t.ctx.Err() == nil {
		if conn, err := t.tcp.Accept(); err != nil {
			t.pause(err)
		} else {
			guest := t.lobby.Enter(conn)
			t.tasks.Go(func() { t.screenStream(guest) })
		}
	}
}

// pause backs off after a socket error, and logs the error unless the transport is shutting down.
func (t *transport) pause(err error) {
	t.sleep()
	if t.ctx.Err() == nil {
		t.cfg.Logger.Warn().Err(err).Msg("cannot receive gossip: check the limit of open files")
	}
}

// sleep waits for socketPause, or until the transport shuts down.
func (t *transport) sleep() { pause.For(t.ctx, socketPause) }
