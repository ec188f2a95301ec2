package login

import (
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"
)

// ErrSuspect ends a login that got no slot, because its host only ever fails.
var ErrSuspect = errors.New("all logins from this address have failed, and it tries too often: " +
	"correct its clients, or set connection.failed.authentication.delay.ms=0")

const (
	// suspectFailures is the number of failed logins after which a host without a successful one is a suspect.
	suspectFailures = 10
	// suspectInterval is the time between two logins of a suspect.
	suspectInterval = time.Second
	// maxHistories limits the hosts that are remembered. A forgotten host begins without failures.
	maxHistories = 10_000
)

// suspects slows down hosts whose logins have all failed. One successful login exempts a host. Many
// clients can share an address, and those with a wrong password must not lock out the others.
type suspects struct {
	mu    sync.Mutex
	hosts map[netip.Prefix]history
}

type history struct {
	failures  int
	succeeded bool
	next      time.Time // the first free slot
}

func (h history) suspect() bool { return !h.succeeded && h.failures >= suspectFailures }

func (s *suspects) contains(network netip.Prefix) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hosts[network].suspect()
}

// Record notes the result of a login for [Ticket.SlowSuspect]. A login that the gate ended does not count.
func (g *Gate) Record(client net.Addr, err error) {
	if errors.Is(err, ErrCrowded) || errors.Is(err, ErrTimeout) {
		return
	}
	s, network := &g.suspects, networkOf(client)
	s.mu.Lock()
	defer s.mu.Unlock()
	h, known := s.hosts[network]
	if !known && len(s.hosts) >= maxHistories {
		for random := range s.hosts {
			delete(s.hosts, random)
			break
		}
	}
	if err == nil {
		h.succeeded = true
	} else {
		h.failures = min(h.failures+1, suspectFailures)
	}
	s.hosts[network] = h
}

// reserve reports whether a host is a suspect, and returns its next slot. A slot after latest stays free.
func (s *suspects) reserve(network netip.Prefix, latest time.Time) (slot time.Time, suspect bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.hosts[network]
	if !h.suspect() {
		return time.Time{}, false
	}
	if slot = time.Now(); h.next.After(slot) {
		slot = h.next
	}
	if !slot.After(latest) {
		h.next = slot.Add(suspectInterval)
		s.hosts[network] = h
	}
	return slot, true
}

// SlowSuspect makes [Ticket.Work] wait for a slot, once, if all logins of the host have failed.
func (t *Ticket) SlowSuspect() { t.needsSlot = true }

// lockHost waits until no other login of the host is ahead of this one, and takes the turn of the host.
func (t *Ticket) lockHost() error {
	if err := t.take(t.host.turn); err != nil || !t.needsSlot {
		return err
	}
	// The check follows the wait, because a flood fills the queue before its first logins have failed.
	latest := t.entered.Add(t.gate.timeout * 4 / 5) // the rest is for the login itself
	slot, suspect := t.gate.suspects.reserve(t.network, latest)
	if !suspect {
		return nil
	}
	<-t.host.turn
	t.needsSlot = false
	// A login without a slot waits too. Otherwise its client would retry at once.
	if err := Sleep(t.Context, min(time.Until(slot), time.Until(latest))); err != nil {
		return err
	}
	if slot.After(latest) && t.gate.suspects.contains(t.network) { // another login may have succeeded meanwhile
		return ErrSuspect
	}
	return t.take(t.host.turn)
}
