package limit

import (
	"net/netip"
	"sync"
	"time"
)

const (
	// suspectFailures is the number of failures after which a host without a success is a suspect.
	suspectFailures = 10
	// maxHistories limits the hosts that are remembered. A forgotten host begins without failures.
	maxHistories = 10_000
)

// suspects slows down hosts that have always failed to authenticate. One success exempts a host. This is only for
// the ports for nodes. Many clients can share an address, and one with a wrong password must not delay the others.
//
// The zero value knows no hosts. It is safe for concurrent use.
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

// contains reports whether a host is a suspect.
func (s *suspects) contains(network netip.Prefix) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hosts[network].suspect()
}

// record notes the result of an attempt.
func (s *suspects) record(network netip.Prefix, succeeded bool) {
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
		h.failures = min(h.failures+1, suspectFailures)
	}
	s.hosts[network] = h
}

// reserve reports whether a host is a suspect, and returns the time for its next attempt. Such slots are interval apart.
// A slot after latest stays free.
func (s *suspects) reserve(network netip.Prefix, interval time.Duration, latest time.Time) (slot time.Time, suspect bool) {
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
