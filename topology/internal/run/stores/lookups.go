package stores

import (
	"hash/crc32"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// lookups detects table versions that arrive after a join has already needed them.
//
// Suppose that the 12:10 price follows a 12:12 price in its partition. It is then processed at 12:12, so an order at
// 12:11 has already seen the old price. To detect this, the table remembers the latest lookup time for each key. Keys
// share a fixed number of slots, and a restart forgets them, but both can only cause false positives.
type lookups struct {
	// latest holds each slot's latest lookup time plus one, and is nil until the first lookup. before bounds the times of
	// lookups before the last restart: it is the task's stream time at startup, or plan.NoTime if no join reads the table.
	latest *[4096]int64
	before int64
}

func newLookups(i *run.Instance, table *graph.Node) lookups {
	if !table.Joined {
		return lookups{before: plan.NoTime}
	}
	return lookups{before: i.Ctx.StreamTime()}
}

func (l *lookups) slot(key []byte) *int64 {
	return &l.latest[crc32.ChecksumIEEE(key)%uint32(len(l.latest))]
}

// note records a lookup.
func (l *lookups) note(key []byte, at int64) {
	if l.latest == nil {
		l.latest = new([4096]int64)
	}
	slot := l.slot(key)
	*slot = max(*slot, at+1)
}

// reach returns the latest time at which a key may have been looked up, or plan.NoTime.
func (l *lookups) reach(key []byte) int64 {
	if l.latest == nil {
		return l.before
	}
	return max(l.before, *l.slot(key)-1)
}

// checkLookups warns if an out-of-order version could have changed the result of an earlier lookup.
func (v *versions) checkLookups(key []byte, at int64) {
	if reached := v.clock.Current(); at < reached && at <= v.lookups.reach(key) {
		v.I.Ctx.Warn(v.clock.node.Name, &plan.DisorderError{Kind: plan.AfterLookup, Time: at, Reached: reached})
	}
}
