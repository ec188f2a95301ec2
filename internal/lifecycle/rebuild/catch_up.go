package rebuild

import (
	"maps"
	"time"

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
	// peak is the largest lag so far, in offsets, and peakAt is when it was seen. Progress is measured from there.
	peak   int64
	peakAt time.Time
}

// Observe takes the next status, and reports whether the process should now ask to join the app's group.
func (c *CatchUp) Observe(s Status, now time.Time) bool {
	if left := s.Behind(s.Targets); left > c.peak {
		c.peak = left
		c.peakAt = now
	}
	c.stillPolls++
	if !maps.Equal(s.Sorting, c.last.Sorting) {
		c.stillPolls = 0
	}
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
func (c *CatchUp) reachableTargets() Offsets {
	if !c.last.ServingHasGivenUp || c.stillPolls < closePolls {
		return c.targets
	}
	targets := maps.Clone(c.targets)
	for p := range c.last.Sorting {
		delete(targets, p)
	}
	return targets
}

// Progress returns how much work is left, with an estimate of its duration.
func (c *CatchUp) Progress(now time.Time) report.CatchUp {
	progress := report.CatchUp{Total: c.peak, Left: c.last.Behind(c.last.Targets)}
	if done := progress.Total - progress.Left; done > 0 {
		progress.SecondsLeft = 1 + int64(now.Sub(c.peakAt).Seconds()*float64(progress.Left)/float64(done))
	}
	return progress
}
