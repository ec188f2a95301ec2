package server

import (
	"net"

	"golang.org/x/sys/unix"
)

// limitUnsent makes the kernel accept little more than the client can receive, instead of several
// megabytes. Unlike a smaller send buffer, this does not slow down distant clients.
func limitUnsent(socket net.Conn) {
	tcp, ok := socket.(*net.TCPConn)
	if !ok {
		return
	}
	if raw, err := tcp.SyscallConn(); err == nil {
		// After an error the connection works as before.
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, 128<<10) })
	}
}
