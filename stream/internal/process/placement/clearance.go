package placement

import (
	"maps"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
)

// maxClaims bounds a clearance's memory while some rows stay unchecked.
const maxClaims = 16

// clearance decides how far tasks may read the streams that look up a table. A lookup may run once all rows that were
// written before it have been checked, in every partition.
//
// Suppose that snapshot 7 has 40 as the orders' end, and that snapshot 8 has 100 as the customers' end. Snapshot 8 began after
// the first 40 orders had been written, so it includes all of their rows. Those orders are cleared once the customers have been
// checked up to offset 100. Snapshot 7 alone wouldn't do, because it may have asked for the customers' end first.
type clearance struct {
	// byClaims and byScan are the offsets below which lookups are cleared. The greater one counts.
	byClaims, byScan offsets
	// latest has the streams' ends in the latest snapshot.
	latest offsets
	// claims are the lookups that wait for unchecked rows, oldest first.
	claims []claim

	// waiting has the offsets of the records that readers are withholding, and waited has those from the previous tick.
	waiting, waited offsets
	// hasNews is set if a reader may be able to continue.
	hasNews bool
}

// claim clears the lookups below some offsets once it has no unchecked rows left.
type claim struct {
	lookups offsets
	// rows has the end offsets of the tables' partitions that have yet to be checked that far.
	rows offsets
}

// unlimited is the limit of a partition whose records needn't wait.
const unlimited = math.MaxInt64

// limit returns the offset below which a partition's lookups are cleared.
func (c *clearance) limit(p client.Partition) int64 { return max(c.byClaims[p], c.byScan[p]) }

// observe takes the next snapshot's end offsets. isChecked reports whether a table's partition has been checked up to an offset.
func (c *clearance) observe(lookups, rows offsets, isChecked func(client.Partition, int64) bool) {
	claimed := c.byClaims
	if n := len(c.claims); n > 0 {
		claimed = c.claims[n-1].lookups
	}
	if !maps.Equal(c.latest, claimed) && len(c.claims) < maxClaims {
		c.claims = append(c.claims, claim{lookups: c.latest, rows: rows})
	}
	c.latest = lookups
	for _, pending := range c.claims {
		maps.DeleteFunc(pending.rows, isChecked)
	}
	c.settle()
}

// check notes that a partition's rows before an offset have been checked.
func (c *clearance) check(p client.Partition, next int64) {
	for _, pending := range c.claims {
		if pending.rows[p] <= next {
			delete(pending.rows, p)
		}
	}
	c.settle()
}

// settle clears the lookups of the latest complete claim.
func (c *clearance) settle() {
	for i, pending := range slices.Backward(c.claims) {
		if len(pending.rows) == 0 {
			c.byClaims = pending.lookups
			c.claims = slices.Delete(c.claims, 0, i+1)
			c.hasNews = c.hasNews || len(c.waiting) > 0
			return
		}
	}
}

// endScan clears the lookups that had been written before a complete scan began.
func (c *clearance) endScan(lookups offsets) {
	c.byScan = lookups
	c.release()
}

// release forgets the waiting readers, and has them woken. Those that still can't continue will say so again.
func (c *clearance) release() {
	c.hasNews = c.hasNews || len(c.waiting) > 0
	c.waiting = nil
	c.waited = nil
}

// wait notes that a reader withholds a record.
func (c *clearance) wait(p client.Partition, offset int64) {
	if c.waiting == nil {
		c.waiting = offsets{}
	}
	c.waiting[p] = offset
}

// tick reports whether a record has been withheld ever since the previous tick.
func (c *clearance) tick() (isOverdue bool) {
	isCleared := func(p client.Partition, offset int64) bool { return offset < c.limit(p) }
	maps.DeleteFunc(c.waiting, isCleared)
	maps.DeleteFunc(c.waited, isCleared)
	isOverdue = len(c.waited) > 0
	c.waited = maps.Clone(c.waiting)
	return isOverdue
}
