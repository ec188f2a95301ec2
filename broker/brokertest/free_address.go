package brokertest

import (
	"fmt"
	"math/rand/v2"
	"net"
	"testing"
)

// FreeAddress returns one of portCount ports that begin at firstPort. It reserves a port by binding
// the UDP port that is portCount higher. All processes see such a reservation, and it ends with a
// process that is killed.
//
// Operating systems choose none of these ports for outgoing connections. Linux begins at 32768, and
// others at 49152.
const firstPort, portCount = 12_000, 10_000

// FreeAddress returns a HOST:PORT on the loopback interface that no program uses, over TCP and UDP.
// A test can start a server there, stop it and start it again. Until the test ends, FreeAddress
// returns the port to no other test, in this or another process. Unlike a port that the system
// chooses, it is not given to an outgoing connection either.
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
	// The reservation comes first, because isFree would disturb the test that owns the port.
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

	// If another goroutine has just started a program, the new process has copies of these sockets
	// until its exec. Checking for the TCP socket is enough, because it was open for longer.
	c, err := net.Dial("tcp", address)
	if err == nil {
		c.Close()
	}
	return err != nil
}
