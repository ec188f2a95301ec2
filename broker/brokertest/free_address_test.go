package brokertest_test

import (
	"net"
	"net/netip"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
)

// The kernel holds the reservation, so it has the same effect on other processes.
func TestFreeAddressIsReserved(t *testing.T) {
	address := netip.MustParseAddrPort(brokertest.FreeAddress(t))
	if brokertest.Reserve(t, int(address.Port())) {
		t.Errorf("%s was reserved twice", address)
	}
}

// A new process has copies of all sockets until its exec. These keep ports in use.
func TestFreeAddressWhileProgramsStart(t *testing.T) {
	program, err := exec.LookPath("true")
	if err != nil {
		t.Skip(err)
	}
	var starter sync.WaitGroup
	t.Cleanup(starter.Wait)
	starter.Go(func() {
		for t.Context().Err() == nil {
			_ = exec.CommandContext(t.Context(), program).Run() // only the start matters
		}
	})

	for range 500 {
		l, err := net.Listen("tcp", brokertest.FreeAddress(t))
		if err != nil {
			t.Fatal(err)
		}
		l.Close()
	}
}

func TestRestartWaitsForItsPort(t *testing.T) {
	b := brokertest.Start(t, brokertest.InMemoryDisk())
	b.Stop()
	// If this fails, a new process really has a copy of the socket.
	if l, err := net.Listen("tcp", b.Addr()); err == nil {
		time.AfterFunc(100*time.Millisecond, func() { l.Close() })
	}
	b.Restart()
}
