package brokertest

import (
	"fmt"
	"math/rand/v2"
	"net"
	"testing"
)

// The port range that FreeAddress uses. A port is reserved by binding UDP port number port+portCount. This
// reservation is visible to all processes, and is released even if its process is killed.
//
// The range lies below the ephemeral ports used for outgoing connections, which start at 32768 on Linux and 49152
// elsewhere.
const firstPort, portCount = 12_000, 10_000

// FreeAddress reserves a loopback HOST:PORT that is free for both TCP and UDP, so that a test can stop and restart a
// server on the same address. Until the test ends, FreeAddress won't give the port to any other test, even in another
// process. The port is outside the ephemeral range, so outgoing connections won't take it either.
func FreeAddress(t testing.TB) string {
	t.Helper()
	for range 1000 {
		if port := firstPort + rand.IntN(portCount); reserve(t, port) {
			return loopback(port)
		}
	}
	t.Fatalf("brokertest: no port from %d to %d is free", firstPort, firstPort+portCount-1)
	return ""
}

func loopback(port int) string { return fmt.Sprint("127.0.0.1:", port) }

// reserve reserves a port until the test ends, and reports whether it succeeded.
func reserve(t testing.TB, port int) bool {
	// Reserve the port before probing it. isFree briefly binds the port, which would break another test that owns it.
	reservation, err := net.ListenPacket("udp", loopback(port+portCount))
	if err != nil {
		return false
	}
	if !isFree(loopback(port)) {
		reservation.Close()
		return false
	}
	t.Cleanup(func() { reservation.Close() })
	return true
}

// isFree reports whether a server can listen on address, over TCP and UDP.
func isFree(address string) bool {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return false
	}
	p, err := net.ListenPacket("udp", address)
	if err != nil {
		l.Close()
		return false
	}
	p.Close()
	l.Close()

	// A subprocess forked just now holds copies of both sockets until it calls exec, which keeps the port busy. Dial the
	// port to detect that. Checking TCP is enough, because the TCP socket was open whenever the UDP socket was.
	c, err := net.Dial("tcp", address)
	if err == nil {
		c.Close()
	}
	return err != nil
}
