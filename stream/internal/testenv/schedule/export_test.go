package schedule

import (
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/testenv/memcluster"
)

// Cluster returns the first app's cluster.
func (w *World) Cluster() *memcluster.Cluster { return w.apps[0].cluster }

// OffsetLookups returns how often the running processes have looked up offsets.
func (w *World) OffsetLookups() (n int) {
	for _, p := range w.processes {
		n += p.OffsetLookups
	}
	return n
}

// LimitChunks makes the running workers fetch at most n records at a time.
func (w *World) LimitChunks(n int) {
	for _, k := range w.workers {
		k.Fetch = func(client.Partition) int { return n }
	}
}
