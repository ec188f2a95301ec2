package rebuild

import (
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/report"
)

const (
	// PollInterval is the pause between two calls of [Follower.Poll].
	PollInterval = 250 * time.Millisecond
	// stuckPolls is how long a task must stand still in order to count as stuck. It counts polls instead of seconds, so that it
	// grows on a slow cluster.
	stuckPolls = 12
)

// CatchUp decides when a rebuild has caught up: that is when waiting no longer reduces its lag.
//
// A rebuild never reaches a busy app, because records need time to pass through its stages. That can take 50 ms for a count,
// and 15 s for a few joins on a slow cluster, so no fixed lag or time means "close". CatchUp compares the rebuild with itself
// instead. In each lap, the rebuild takes all records that were waiting at the lap's start through all of its stages. Suppose
// that the laps begin with lags of 900,000, 40,000, 1,500 and 1,600. The third lap has gained nothing, so the cutover
// won't get any shorter. A lag can't shrink forever, so such a lap always comes.
//
// A rebuild that is slower than its input gains nothing either. Its laps grow, and don't count once they exceed the Limit.
type CatchUp struct {
	// Stages is [Follower.Stages].
	Stages [][]string
	// Limit is how long a handover would wait for the rebuild.
	Limit time.Duration
	// CommitInterval is how long even a healthy task can appear to stand still.
	CommitInterval time.Duration

	last Status
	// lap is nil until the first status.
	lap         *lap
	hasCaughtUp bool
	// readers counts for how many polls the rebuild's lagging tasks have stood still. awaited does the same for the serving
	// program's tasks that can hold up the rebuild.
	readers, awaited standstill
	// peak is the largest lag so far, in offsets, and peakAt is when it was seen. Progress is measured from there.
	peak   int64
	peakAt time.Time
}

// lap follows the records that were waiting at one moment. Once a stage has committed them, their results lie below the next
// stage's end offsets.
type lap struct {
	began    time.Time
	firstLag int64
	// stages lists the stages that are left. The first of them must reach targets.
	stages  [][]string
	targets Offsets
}

// Observe takes the next status, and reports whether the rebuild has caught up. A rebuild remains caught up until a lap
// exceeds the Limit, but Observe also returns false while the current lap is stuck.
func (c *CatchUp) Observe(s Status, now time.Time) bool {
	if s.Lag() > c.peak {
		c.peak = s.Lag()
		c.peakAt = now
	}
	c.readers = c.readers.after(c.last.Readers, s.Readers)
	c.awaited = c.awaited.after(c.last.Awaited, s.Awaited)
	c.last = s
	if c.lap == nil {
		c.beginLap(now)
	}

	isOverdue := now.Sub(c.lap.began) > c.Limit
	if c.advanceLap() {
		hasGained := s.Lag() < c.lap.firstLag
		c.hasCaughtUp = c.hasCaughtUp || !hasGained
		c.beginLap(now)
	}
	if isOverdue {
		c.hasCaughtUp = false
	}
	isKeepingUp := c.hasCaughtUp && !slices.ContainsFunc(c.unfinished(), c.isStuck)
	return s.Complete || isKeepingUp
}

// Restart forgets the laps so far. Call it while the rebuild is starting, because its lag then says nothing about its speed.
func (c *CatchUp) Restart() {
	c.lap = nil
	c.hasCaughtUp = false
	c.readers = nil
}

func (c *CatchUp) beginLap(now time.Time) {
	c.lap = &lap{began: now, firstLag: c.last.Lag(), stages: c.Stages, targets: c.last.Targets}
}

// advanceLap reports whether the lap's records have passed all stages.
func (c *CatchUp) advanceLap() bool {
	l := c.lap
	for len(l.stages) > 0 && len(c.unfinished()) == 0 {
		l.stages = l.stages[1:]
		l.targets = c.last.Targets
	}
	return len(l.stages) == 0
}

// unfinished returns the partitions for which the lap is waiting in its current stage.
func (c *CatchUp) unfinished() (partitions []client.Partition) {
	for p, target := range c.lap.targets {
		isBehind := slices.Contains(c.lap.stages[0], p.Topic) && c.last.Committed[p] < target
		if isBehind && !c.isHeldBack(p) {
			partitions = append(partitions, p)
		}
	}
	return partitions
}

// isHeldBack reports whether the rebuild can't advance in a partition before the cutover.
//
// Suppose that the serving program is stuck at a price that it can't read. The rebuild can't pass that price either, so it
// holds back later orders until the serving program stops. But that program is only stopped once this process is ready.
// Waiting for those orders would deadlock the deploy that brings the fix.
func (c *CatchUp) isHeldBack(p client.Partition) bool {
	return c.isStuck(p) && c.isTooLong(c.awaited.longest())
}

func (c *CatchUp) isStuck(p client.Partition) bool { return c.isTooLong(c.readers[p]) }

// isTooLong reports whether a task that has stood still for this many polls is stuck.
func (c *CatchUp) isTooLong(polls int) bool {
	return polls >= stuckPolls+int(2*c.CommitInterval/PollInterval)
}

// standstill counts the consecutive polls in which each partition's reader hasn't moved.
type standstill map[client.Partition]int

func (s standstill) after(before, now Readers) standstill {
	next := standstill{}
	for p, reader := range now {
		if was, found := before[p]; found && was == reader {
			next[p] = s[p] + 1
		}
	}
	return next
}

func (s standstill) longest() (polls int) {
	for _, n := range s {
		polls = max(polls, n)
	}
	return polls
}

// Progress returns how much work is left, with an estimate of its duration.
func (c *CatchUp) Progress(now time.Time) report.CatchUp {
	progress := report.CatchUp{Total: c.peak, Left: c.last.Lag()}
	if done := progress.Total - progress.Left; done > 0 {
		progress.SecondsLeft = 1 + int64(now.Sub(c.peakAt).Seconds()*float64(progress.Left)/float64(done))
	}
	return progress
}
