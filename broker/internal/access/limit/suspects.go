package limit

import (
	"net/netip"
	"sync"
	"time"
)

const (
	// SuspectFailures is the number of failures after which a host without a success is a suspect.
	SuspectFailures = 10
	// maxHistories limits the hosts that are remembered. A forgotten host begins without failures.
	maxHistories = 10_000
)

// Suspects slows down hosts that have always failed to authenticate. One success exempts a host. Many programs can
// share an address, and those with wrong credentials must not lock out the others.
//
// The zero value knows no hosts. It is safe for concurrent use.
type Suspects struct {
	mu    sync.Mutex
	hosts map[netip.Prefix]history
}

type history struct {
	failures  int
	succeeded bool
	next      time.Time // the first free slot
}

func (h history) suspect() bool { return !h.succeeded && h.failures >= SuspectFailures }

// Contains reports whether a host is a suspect.
func (s *Suspects) Contains(network netip.Prefix) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hosts[network].suspect()
}

// Record notes the result of an attempt.
func (s *Suspects) Record(network netip.Prefix, succeeded bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hosts == nil {
		s.hosts = map[netip.Prefix]history{}
	}
	h, known := s.hosts[network]
	if !known && len(s.hosts) >= maxHistories {
		for random := range s.hosts {
			delete(s.hosts, random)
			break
		}
	}
	if succeeded {
		h.succeeded = true
	} else {
		h.failures = min(h.failures+1, SuspectFailures)
	}
	s.hosts[network] = h
}

// Reserve reports whether a host is a suspect, and returns the time for its next attempt. Such slots are interval apart.
// A slot after latest stays free.
func (s *Suspects) Reserve(network netip.Prefix, interval time.Duration, latest time.Time) (slot time.Time, suspect bool) {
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
		h.next = slot.Add(interval)
		s.hosts[network] = h
	}
	return slot, true
}
