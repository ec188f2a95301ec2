package rebuild

import (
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
// A rebuild never reaches the cut of a busy app, and a fixed number of records would mean milliseconds for one app and
// minutes for another. So CatchUp measures laps. Each lap ends when the rebuild reaches the targets from the lap's start,
// and a short lap means that the cutover will be short too.
type CatchUp struct {
	// Stages is the number of the rebuild's sub-topologies. A lap only proves that records have advanced by one stage,
	// so it takes more than that many short laps in a row to show that the last stage can process them.
	Stages    int
	shortLaps int

	last Status
	// targets end the current lap, which has taken lapPolls so far.
	targets  Offsets
	lapPolls int
	// The rebuild was furthest behind at peakAt, by peak offsets.
	peak   int64
	peakAt time.Time
}

// Observe takes the next status, and reports whether the process should now ask to join the app's group.
func (c *CatchUp) Observe(s Status, now time.Time) bool {
	if left := s.Behind(s.Targets); left > c.peak {
		c.peak = left
		c.peakAt = now
	}
	c.last = s

	c.lapPolls++
	isShort := c.targets != nil && c.lapPolls <= closePolls
	if !isShort {
		c.shortLaps = 0
	}
	if s.Behind(c.targets) == 0 {
		if isShort {
			c.shortLaps++
		}
		c.targets = s.Targets
		c.lapPolls = 0
	}
	return s.Complete || c.shortLaps > c.Stages
}

// Progress returns how much work is left, with an estimate of its duration.
func (c *CatchUp) Progress(now time.Time) report.CatchUp {
	progress := report.CatchUp{Total: c.peak, Left: c.last.Behind(c.last.Targets)}
	if done := progress.Total - progress.Left; done > 0 {
		progress.SecondsLeft = 1 + int64(now.Sub(c.peakAt).Seconds()*float64(progress.Left)/float64(done))
	}
	return progress
}
