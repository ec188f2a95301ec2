package server

import (
	"net"

	"golang.org/x/sys/unix"
)

// limitUnsent caps the unsent data that the kernel buffers for a socket, which could otherwise be several megabytes.
// Unlike shrinking the send buffer, this doesn't slow down high-latency clients.
func limitUnsent(socket net.Conn) {
	tcp, ok := socket.(*net.TCPConn)
	if !ok {
		return
	}
	if raw, err := tcp.SyscallConn(); err == nil {
		// This is best effort: the connection still works if it fails.
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, 128<<10) })
	}
}
