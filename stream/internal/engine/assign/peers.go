package assign

import (
	"slices"
	"strings"
)

// Endpoint holds the address of a process's liveness port, and the token that the process sends there to identify
// itself.
type Endpoint struct {
	Address, Token string
}

// Peer holds the information needed to monitor another process and, if it dies, to remove it from the group and abort
// its transactions.
type Peer struct {
	Member, Process string
	Workers         int
	Liveness        Endpoint
}

// watchers is how many processes watch each process. If every process watched all others, 500 processes would keep
// 250,000 connections. The price is that a crash goes unnoticed until the session timeout if all of the process's
// watchers crash with it.
const watchers = 4

// Peers returns the peers that each member should watch, by member ID. The members form a ring, and each watches the
// next few that have a liveness port. The ring is ordered by process ID. Those IDs are random, so neighbors are
// unlikely to share a machine.
//
// Nobody watches a member with a duplicate process ID (see [Copies]), because aborting its transactions would hit
// another member.
func Peers(members []Member) map[string][]Peer {
	copies := Copies(members)
	ring := sorted(members)
	slices.SortStableFunc(ring, func(a, b Member) int { return strings.Compare(a.Process, b.Process) })
	peers := make(map[string][]Peer, len(ring))
	for i, watcher := range ring {
		var watched []Peer
		for step := 1; step < len(ring) && len(watched) < watchers; step++ {
			m := &ring[(i+step)%len(ring)]
			if m.Liveness.Address != "" && !copies[m.ID] {
				watched = append(watched, Peer{Member: m.ID, Process: m.Process, Workers: m.Capacity, Liveness: m.Liveness})
			}
		}
		peers[watcher.ID] = watched
	}
	return peers
}
