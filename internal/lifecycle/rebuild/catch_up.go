package rebuild

import (
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/report"
)

const (
	// PollInterval is the pause between two calls of [Follower.Poll].
	PollInterval = 250 * time.Millisecond
	// closePolls is how far a rebuild may trail the serving app and still count as caught up. It counts polls instead of
	// seconds, so that it grows on a slow cluster.
	closePolls = 12
)

// CatchUp decides when a rebuild has nearly caught up.
//
// A rebuild never quite reaches a busy app's committed offsets. A fixed lag threshold wouldn't work either, since it
// could mean milliseconds for one app and minutes for another. So CatchUp measures laps. A lap ends when the rebuild
// reaches the offsets that were current at the lap's start. If laps are short, the cutover will be short too.
type CatchUp struct {
	// Stages is the number of the rebuild's sub-topologies. A lap only proves that records have advanced by one stage,
	// so it takes more than that many short laps in a row to show that the last stage can process them.
	Stages    int
	shortLaps int

	last Status
	// targets holds the offsets at which the current lap ends. lapPolls counts the lap's polls so far.
	targets  Offsets
	lapPolls int
	// stillPolls counts consecutive polls in which the tasks in Status.Sorting made no progress.
	stillPolls int
	// stuckPolls counts consecutive polls in which the serving program had records in flight, and neither it nor the rebuild
	// has advanced.
	stuckPolls int
	// awaited and committed watch the Status fields of the same names.
	awaited, committed standstill
	// peak is the largest lag so far, in offsets, and peakAt is when it was seen. Progress is measured from there.
	peak   int64
	peakAt time.Time
}

// Observe takes the next status, and reports whether the rebuild has nearly caught up.
func (c *CatchUp) Observe(s Status, now time.Time) bool {
	if left := s.Behind(s.Targets); left > c.peak {
		c.peak = left
		c.peakAt = now
	}
	c.stillPolls++
	if !maps.Equal(s.Sorting, c.last.Sorting) {
		c.stillPolls = 0
	}
	c.stuckPolls++
	hasAdvanced := c.stillPolls == 0 || !maps.Equal(s.Cut, c.last.Cut) || !maps.Equal(s.Committed, c.last.Committed)
	if hasAdvanced || !s.ServingHasRecords {
		c.stuckPolls = 0
	}
	c.awaited = c.awaited.after(c.last.Awaited, s.Awaited)
	c.committed = c.committed.after(c.last.Committed, s.Committed)
	c.last = s

	c.lapPolls++
	isShort := c.targets != nil && c.lapPolls <= closePolls
	if !isShort {
		c.shortLaps = 0
	}
	if s.Behind(c.reachableTargets()) == 0 {
		if isShort {
			c.shortLaps++
		}
		c.targets = s.Targets
		c.lapPolls = 0
	}
	return s.Complete || c.shortLaps > c.Stages
}

// reachableTargets returns the lap's target offsets, except for those that the rebuild can't reach before the cutover.
//
// Suppose that the serving program is stuck at a record that it can't read. The rebuild can't pass that record
// either, so it holds back later records from other partitions until the serving program stops. But the serving
// program is only stopped once this process is ready. Waiting for those records would deadlock the deploy.
//
// The same happens if the serving program is dead or stuck with records in flight. If it reads no input at all, even the
// rebuild's inputs can wait for such records, and an early cutover pauses nothing. If it is stuck in one input
// partition, any of the rebuild's tasks that stand still may be waiting for that partition.
func (c *CatchUp) reachableTargets() Offsets {
	if c.stuckPolls >= closePolls {
		return nil
	}
	mayBeHeldBack := c.last.ServingHasGivenUp || c.last.ServingHasRecords
	sortersWait := mayBeHeldBack && c.stillPolls >= closePolls
	isInputStuck := slices.ContainsFunc(slices.Collect(maps.Keys(c.awaited)), c.awaited.isLong)
	targets := maps.Clone(c.targets)
	for p := range targets {
		_, isSorting := c.last.Sorting[p]
		waitsInSorter := isSorting && sortersWait
		waitsForInput := isInputStuck && c.committed.isLong(p)
		if waitsInSorter || waitsForInput {
			delete(targets, p)
		}
	}
	return targets
}

// standstill counts the consecutive polls in which each partition's offset hasn't changed.
type standstill map[client.Partition]int

func (s standstill) after(before, now Offsets) standstill {
	next := standstill{}
	for p, offset := range now {
		if was, found := before[p]; found && was == offset {
			next[p] = s[p] + 1
		}
	}
	return next
}

func (s standstill) isLong(p client.Partition) bool { return s[p] >= closePolls }

// Progress returns how much work is left, with an estimate of its duration.
func (c *CatchUp) Progress(now time.Time) report.CatchUp {
	progress := report.CatchUp{Total: c.peak, Left: c.last.Behind(c.last.Targets)}
	if done := progress.Total - progress.Left; done > 0 {
		progress.SecondsLeft = 1 + int64(now.Sub(c.peakAt).Seconds()*float64(progress.Left)/float64(done))
	}
	return progress
}
