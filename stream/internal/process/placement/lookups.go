package placement

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/wake"
)

// lookup is a stream that looks up a table. Its topic can be one of Leat's own.
type lookup struct {
	topic string
	// index is the source's index in its sub-topology.
	index int
}

// looksUp reports whether a topic's records need a [clearance].
func (g *group) looksUp(topic string) bool {
	return slices.ContainsFunc(g.lookups, func(l lookup) bool { return l.topic == topic })
}

// isTable reports whether lookups wait for the check of a topic.
func (g *group) isTable(topic string) bool {
	in := g.inputNamed(topic)
	return in != nil && in.isLookedUp && !g.looksUp(topic)
}

// observe passes a new snapshot to the clearance.
func (g *group) observe() {
	if len(g.lookups) == 0 || g.currentView() == nil {
		return
	}
	progress := g.cfg.Progress(g.sub)
	if progress.Snapshots == g.snapshots || len(progress.Inputs) == 0 {
		return
	}
	g.snapshots = progress.Snapshots
	lookups := offsets{}
	for _, l := range g.lookups {
		for n, end := range progress.Inputs[l.index].Ends {
			lookups[client.Partition{Topic: l.topic, Partition: int32(n)}] = end
		}
	}
	rows := g.endsIn(progress)
	maps.DeleteFunc(rows, func(p client.Partition, _ int64) bool { return !g.isTable(p.Topic) })
	joined := g.cfg.Joined()
	g.change(func() { g.coverage.observe(lookups, rows, joined) })
	wake.Up(g.wake)
}

// cleared returns how many of a chunk's records the task may see now.
func (g *group) cleared(p client.Partition, records []plan.Record) (n int) {
	g.change(func() {
		n, _ = slices.BinarySearchFunc(records, g.coverage.limit(p), compareOffset)
		if n < len(records) {
			g.coverage.clearance.wait(p, records[n].Offset)
		}
	})
	if n < len(records) {
		g.cfg.Hurry()
	}
	return n
}

func compareOffset(r plan.Record, offset int64) int { return cmp.Compare(r.Offset, offset) }

// listLookups returns the streams' end offsets.
func (g *group) listLookups(ctx context.Context) (offsets, error) {
	var partitions []client.Partition
	for _, l := range g.lookups {
		partitions = append(partitions, client.PartitionRange(l.topic, 0, g.cfg.Topics.Layout().Partitions[l.topic])...)
	}
	return g.cfg.Client.ListOffsets(ctx, partitions, client.LatestOffset, true)
}

// addChecked raises the tables' offsets to those that this process has checked.
func (g *group) addChecked(joined plan.Offsets) {
	if len(g.lookups) == 0 {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for p, next := range g.coverage.checked {
		if g.isTable(p.Topic) && next > joined.At(p.Topic, p.Partition) {
			joined.Set(p.Topic, p.Partition, next)
		}
	}
}
