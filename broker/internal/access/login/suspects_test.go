package login

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leatlog/leat/broker/internal/access/limit"
)

func TestSuspectsAreSlowed(t *testing.T) {
	const logins = 100
	wrong := errors.New("wrong password")
	for _, c := range []struct {
		name                   string
		first, repeated, later error
		host                   byte
		admitted               int32
		took                   time.Duration
	}{
		{"only failures", wrong, wrong, wrong, 1, 9, 8 * time.Second},
		{"a corrected password", wrong, wrong, nil, 1, logins, 8 * time.Second},
		{"another host", wrong, wrong, wrong, 2, logins, 0},
		{"a shared address", nil, wrong, wrong, 1, logins, 0},
		{"an overloaded broker", ErrCrowded, ErrTimeout, wrong, 1, logins, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			g, began := NewGate(logins, 10*time.Second, 1), time.Now()
			failing := &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1)}
			g.Record(failing, c.first)
			for range limit.SuspectFailures {
				g.Record(failing, c.repeated)
			}
			var admitted atomic.Int32
			var all sync.WaitGroup
			for range logins {
				ticket, _ := g.Enter(t.Context(), &net.TCPAddr{IP: net.IPv4(10, 0, 0, c.host)})
				ticket.SlowSuspect()
				all.Go(func() {
					defer ticket.Leave()
					if err := ticket.Work(); err == nil && ticket.Work() == nil { // later steps need no slot
						admitted.Add(1)
					} else if err != ErrSuspect {
						t.Errorf("%s: %v", c.name, err)
					}
				})
			}
			synctest.Wait()
			g.Record(failing, c.later)
			all.Wait()
			if took := time.Since(began); admitted.Load() != c.admitted || took != c.took {
				t.Errorf("%s: %d logins in %v, want %d in %v", c.name, admitted.Load(), took, c.admitted, c.took)
			}
		})
	}
}
