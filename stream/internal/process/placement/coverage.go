package placement

import "github.com/leatlog/leat/internal/kafka/client"

// offsets has an offset for each of some partitions.
type offsets map[client.Partition]int64

// coverage tracks how far a join's partitions have been checked, and decides when its tasks must wait for that.
type coverage struct {
	phase phase
	// checked is the offset before which no record can be a stray. fetched is how far this process's tasks have read.
	checked, fetched offsets
	// cleared are the end offsets at the last complete scan. The records before them can be joined whatever follows.
	cleared offsets
	// isAhead is set during a scan if a task has read past cleared.
	isAhead bool
	// hasFailed is set if the last scan has failed. Tasks then don't wait for the next one.
	hasFailed bool
}

type phase uint8

const (
	unread    phase = iota // the process runs none of the join's tasks
	starting               // the tasks wait for the first scan
	following              // nothing has stayed unchecked for long
	scanning               // the process reads records that have stayed unchecked
)

func (c *coverage) holds() bool {
	return c.phase == starting || (c.phase == scanning && c.isAhead && !c.hasFailed)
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

// forgetOffsets is called when a topic is first read, and when it is replaced or resized.
func (c *coverage) forgetOffsets() {
	c.checked = offsets{}
	c.fetched = offsets{}
	c.cleared = nil
	c.restart()
}

func (c *coverage) check(p client.Partition, next int64) { c.checked[p] = max(c.checked[p], next) }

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

// endScan is called after a scan up to ends, which is nil if the scan has failed.
func (c *coverage) endScan(ends offsets) {
	c.phase = following
	c.hasFailed = ends == nil
	if ends != nil {
		c.cleared = ends
	}
}
