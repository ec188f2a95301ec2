package login

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func from(ip string) net.Addr { return &net.TCPAddr{IP: net.ParseIP(ip), Port: 1} }

func TestGateSharesPlaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGate(3, time.Minute, 1)
		enter := func(ip string, want error) *Ticket {
			t.Helper()
			ticket, err := g.Enter(t.Context(), from(ip))
			if err != want {
				t.Fatalf("%s: got %v, want %v", ip, err, want)
			}
			return ticket
		}
		first := enter("fd00::1", nil)
		second := enter("fd00::2", nil)
		third := enter("fd00::3", nil)
		enter("fd00::4", ErrCrowded)
		honest := enter("10.0.0.1", nil)
		time.Sleep(patience)
		last := enter("fd00::4", nil)
		for ticket, want := range map[*Ticket]error{first: ErrCrowded, second: ErrCrowded, third: nil, honest: nil, last: nil} {
			if got := context.Cause(ticket.Context); got != want {
				t.Errorf("%s: got %v, want %v", ticket.network, got, want)
			}
			ticket.Leave()
		}
		if g.Pending() != 0 || len(g.hosts) != 0 {
			t.Errorf("%d places and %d hosts are left", g.Pending(), len(g.hosts))
		}
	})
}

func TestGateSharesCPU(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGate(100, 100*time.Second, 0.1)
		used := make([]time.Duration, 51)
		var all sync.WaitGroup
		for n := range used {
			ticket, _ := g.Enter(t.Context(), &net.TCPAddr{IP: net.IPv4(10, 0, 0, byte(min(n, 1)))})
			all.Go(func() {
				for ticket.Work() == nil {
					used[n] += 5 * time.Millisecond
					ticket.working = ticket.working.Add(-5 * time.Millisecond) // computing takes no virtual time
				}
			})
		}
		all.Wait()
		var total time.Duration
		for _, d := range used {
			total += d
		}
		if total < 9*time.Second || total > 11*time.Second || used[0] < total/4 {
			t.Errorf("logins used %v of 100 s, and the host with one connection got %v", total, used[0])
		}
	})
}

func TestGateLimitsWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGate(2, time.Minute, 0.2)
		began := time.Now()
		for _, want := range []time.Duration{0, longestWork} {
			ticket, _ := g.Enter(t.Context(), from("10.0.0.1"))
			defer ticket.Leave()
			if err := ticket.Work(); err != nil || time.Since(began) != want {
				t.Errorf("work began after %v, want %v: %v", time.Since(began), want, err)
			}
		}
	})
}

func TestGuardLimitsTimeAndBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for pause, want := range map[time.Duration]error{0: ErrTooMuch, time.Second: ErrTimeout} {
			client, server := net.Pipe()
			var sending sync.WaitGroup
			sending.Go(func() {
				for err := error(nil); err == nil; time.Sleep(pause) {
					_, err = client.Write([]byte{0})
				}
			})
			s := &Socket{Conn: server}
			err := s.Guard(t.Context(), NewGate(1, 10*time.Second, 1), 100, func(*Ticket) error {
				_, err := io.ReadAll(s)
				return err
			})
			if !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
			s.Close()
			sending.Wait()
		}
	})
}

// After a restart, more clients connect than there are places, and they try again at once.
func TestGateAdmitsAReconnectStorm(t *testing.T) {
	const (
		clients = 150
		steps   = 4
		cost    = 5 * time.Millisecond
		cores   = 0.2
	)
	for _, hosts := range []int{1, 10, clients} {
		synctest.Test(t, func(t *testing.T) {
			g := NewGate(50, 10*time.Second, cores)
			ctx, cancel := context.WithTimeout(t.Context(), 2*clients*steps*cost*(1/cores))
			defer cancel()
			logIn := func(host int) bool {
				ticket, err := g.Enter(ctx, &net.TCPAddr{IP: net.IPv4(10, 0, 0, byte(host))})
				if err != nil {
					return false
				}
				defer ticket.Leave()
				for range steps {
					time.Sleep(time.Millisecond) // the round trip
					if ticket.Work() != nil {
						return false
					}
					ticket.working = ticket.working.Add(-cost)
					ticket.Pause()
				}
				return true
			}
			var all sync.WaitGroup
			var failed atomic.Int32
			for n := range clients {
				all.Go(func() {
					for !logIn(n % hosts) {
						if Sleep(ctx, time.Duration(200+n)*time.Millisecond) != nil {
							failed.Add(1)
							return
						}
					}
				})
			}
			all.Wait()
			if failed.Load() > 0 {
				t.Errorf("%d hosts: %d of %d clients have not logged in after twice the necessary time", hosts, failed.Load(), clients)
			}
		})
	}
}

func TestLoginsWaitForAPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGate(10, 10*time.Second, 1)
		began := time.Now()
		var all sync.WaitGroup
		for range 500 {
			all.Go(func() {
				ticket, err := g.Await(t.Context(), from("10.0.0.1"))
				if err != nil {
					t.Error(err)
					return
				}
				defer ticket.Leave()
				if err := Sleep(ticket.Context, 10*time.Millisecond); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		if time.Since(began) != 500*time.Millisecond {
			t.Errorf("50 rounds of 10 ms took %v", time.Since(began))
		}
	})
}
