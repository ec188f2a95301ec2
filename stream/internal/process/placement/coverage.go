package placement

import (
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
)

// offsets has an offset for each of some partitions.
type offsets map[client.Partition]int64

// coverage tracks how far a join's partitions have been checked, and decides when its tasks must wait for that. The group's lock
// covers all fields except due, which belongs to the group's goroutine.
type coverage struct {
	phase phase
	// checked is the offset before which no record can be a stray. fetched is how far this process's tasks have read.
	checked, fetched offsets
	// cleared are the end offsets at the last complete scan. The records before them can be joined whatever follows.
	cleared offsets
	// due are the end offsets that were known at the previous tick. They should have been checked by the next one.
	due offsets
	// isAhead is set during a scan if a task has read past cleared.
	isAhead bool
	// clearance limits the streams that look up a table.
	clearance clearance

	// failingSince is the time of the first scan that has failed since the last success, or zero.
	failingSince time.Time
	// hasGivenUp is set if scans have failed for too long. Tasks then don't wait for a scan until it has reached stuck, which is
	// one offset past the place where the failed scan ended in each incomplete partition.
	hasGivenUp bool
	stuck      offsets
}

type phase uint8

const (
	unread    phase = iota // the process runs none of the join's tasks
	starting               // the tasks wait for the first scan
	following              // nothing has stayed unchecked for long
	scanning               // the process reads records that have stayed unchecked
)

func newCoverage() *coverage { return &coverage{checked: offsets{}, fetched: offsets{}} }

func (c *coverage) holds() bool {
	return c.phase == starting || (c.phase == scanning && c.isAhead && !c.hasGivenUp)
}

// begin is called when a task starts to read.
func (c *coverage) begin() {
	if c.phase == unread {
		c.phase = starting
	}
}

// restart makes the tasks wait for another complete scan.
func (c *coverage) restart() {
	if c.phase != unread {
		c.phase = starting
	}
}

// successor returns the coverage for after a topic has been replaced or resized.
func (c *coverage) successor() *coverage {
	next := newCoverage()
	next.phase = c.phase
	next.restart()
	return next
}

func (c *coverage) check(p client.Partition, next int64) {
	c.checked[p] = max(c.checked[p], next)
	c.clearance.check(p, next)
}

// observe takes a snapshot's end offsets for the streams and their tables. joined says how far other processes have checked.
func (c *coverage) observe(lookups, rows offsets, joined plan.Offsets) {
	c.clearance.observe(lookups, rows, func(p client.Partition, end int64) bool {
		return max(c.checked[p], joined.At(p.Topic, p.Partition)) >= end
	})
}

// limit returns the offset below which a partition's lookups may run.
func (c *coverage) limit(p client.Partition) int64 {
	if c.hasGivenUp {
		return unlimited
	}
	return c.clearance.limit(p)
}

func (c *coverage) needsScout() bool {
	return c.phase == following && !c.hasGivenUp && len(c.clearance.claims) > 0
}

func (c *coverage) fetch(p client.Partition, next int64) {
	c.check(p, next)
	c.fetched[p] = next
	c.isAhead = c.isAhead || next > c.cleared[p]
}

// gaps returns the first unchecked offset of each partition that hasn't been checked up to its end.
func (c *coverage) gaps(ends offsets) offsets {
	gaps := offsets{}
	for p, end := range ends {
		if c.checked[p] < end {
			gaps[p] = c.checked[p]
		}
	}
	return gaps
}

// beginScan is called before a scan. hasOwnTopic says that tasks also read a topic whose offsets aren't tracked.
func (c *coverage) beginScan(hasOwnTopic bool) {
	if c.phase != following {
		return
	}
	c.phase = scanning
	c.isAhead = hasOwnTopic
	for p, next := range c.fetched {
		c.isAhead = c.isAhead || next > c.cleared[p]
	}
}

// proceed is called whenever the cluster has answered a scan. If the input has become readable again, the tasks wait again.
func (c *coverage) proceed() {
	if c.hasGivenUp && len(c.gaps(c.stuck)) == 0 {
		c.hasGivenUp = false
		c.failingSince = time.Time{}
	}
}

// endScan is called after a complete scan up to ends.
func (c *coverage) endScan(ends offsets) {
	c.phase = following
	c.cleared = ends
	c.failingSince = time.Time{}
	c.hasGivenUp = false
	c.stuck = nil
}

// failScan is called after a scan up to ends has failed, and reports whether the tasks stop waiting. ends is nil if they are
// unknown. since is when the scan began to fail.
func (c *coverage) failScan(ends offsets, since, now time.Time) bool {
	if c.failingSince.IsZero() {
		c.failingSince = since
	}
	if now.Sub(c.failingSince) < patience {
		return false
	}
	c.phase = following
	c.hasGivenUp = true
	c.clearance.release()
	if len(ends) > 0 {
		c.stuck = c.gaps(ends)
		for p := range c.stuck {
			c.stuck[p]++
		}
	}
	return true
}
