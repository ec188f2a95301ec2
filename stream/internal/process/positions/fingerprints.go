package positions

import (
	"slices"
	"sync"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/process/wiring"
)

// Fingerprints holds fingerprints of recently fetched input records. Each commit stores one, so that a later start can
// verify that the offset still refers to the same data. Fingerprints is safe for concurrent use.
type Fingerprints struct {
	cfg wiring.Base

	mu sync.Mutex
	of map[client.Partition]*input // only the partitions whose position a Finder has checked
}

// NewFingerprints returns a Fingerprints that tracks no partition yet.
func NewFingerprints(cfg wiring.Base) *Fingerprints {
	return &Fingerprints{cfg: cfg, of: map[client.Partition]*input{}}
}

// resume starts a partition over from the provenance of its last commit.
func (f *Fingerprints) resume(p client.Partition, from checkpoint.Provenance) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.of[p] = &input{provenance: from}
}

// input holds the provenance of a partition's last commit, and fingerprints of some records fetched since then, in
// offset order.
type input struct {
	provenance checkpoint.Provenance
	fetched    []checkpoint.Witness
}

// Fetched fingerprints the first and last of the records that a task is about to process.
func (f *Fingerprints) Fetched(p client.Partition, records []plan.Record) {
	if len(records) == 0 || f.cfg.Topics.Internal(p.Topic) {
		return
	}
	const most = 64
	seen := [...]checkpoint.Witness{checkpoint.WitnessOf(&records[0]), checkpoint.WitnessOf(&records[len(records)-1])}
	f.mu.Lock()
	defer f.mu.Unlock()
	if in := f.of[p]; in != nil {
		again, _ := slices.BinarySearchFunc(in.fetched, seen[0].Offset, func(w checkpoint.Witness, offset int64) int { return int(w.Offset - offset) })
		in.fetched = append(in.fetched[:min(again, most)], seen[:]...)
	}
}

// Provenance implements worker.Config.Provenance.
func (f *Fingerprints) Provenance(p client.Partition, offset int64) checkpoint.Provenance {
	f.mu.Lock()
	defer f.mu.Unlock()
	var from checkpoint.Provenance
	if in := f.of[p]; in != nil {
		n := 0
		for ; n < len(in.fetched) && in.fetched[n].Offset < offset; n++ {
			in.provenance.Last = in.fetched[n]
		}
		in.fetched = slices.Delete(in.fetched, 0, n)
		from = in.provenance
		from.Offset = &offset
		from.At = f.cfg.Now().Unix()
	}
	from.Cluster = checkpoint.SumOf(f.cfg.IDs.Cluster())
	return from
}
