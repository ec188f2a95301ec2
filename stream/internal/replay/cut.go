package replay

import (
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/watermark"
)

// cut has the offsets of a partition from begin to before end.
type cut struct{ begin, end int64 }

// cutter gets the records of a partition in order, and finds the cut for a range.
//
// The cut has every record whose event time is in the range. It begins with the record that had set the partition time before the
// first of them. So the partition time is that of the deployed app throughout, and the same records are late.
type cutter struct {
	cut
	times Range
	// until is a partition time that the cut reaches if it can.
	until  int64
	guards plan.Guards
	// processed is the offset that the deployed app has committed.
	processed int64

	time watermark.PartitionTime
	// records is the number of records in the cut, and since that from its beginning on.
	records, since int64
	// first is the event time of the first record, passed the partition time at processed, and unprocessed the least event time
	// from there on.
	first, passed, unprocessed int64
	// seen is set after the first record, and begun after the first one of the range. skipped is set if a record is before the cut.
	seen, begun, skipped bool
}

func newCutter(times Range, until int64, guards plan.Guards, from, processed int64) *cutter {
	return &cutter{
		cut: cut{from, from}, times: times, until: until, guards: guards, processed: processed,
		time: watermark.NoRecords, first: plan.NoTime, passed: plan.NoTime, unprocessed: latest,
	}
}

func (c *cutter) add(r *plan.Record, eventTime int64, moves bool) {
	before := c.time.Time
	if moves {
		c.time, _ = c.time.After(eventTime, r.Timestamp, c.guards)
	}
	c.begun = c.begun || eventTime >= c.times.From
	if !c.begun && c.time.Time > before {
		c.begin = r.Offset
		c.skipped = c.seen
		c.since = 0
	}
	c.since++
	if eventTime < c.times.To || before < c.until {
		c.end = r.Offset + 1
		c.records = c.since
	}
	if r.Offset < c.processed {
		c.passed = c.time.Time
	} else {
		c.unprocessed = min(c.unprocessed, eventTime)
	}
	if !c.seen {
		c.seen = true
		c.first = eventTime
	}
}

// addSnapshotRow adds a row of a table's first snapshot. It precedes all other input, so it belongs to every range and moves no time.
func (c *cutter) addSnapshotRow(r *plan.Record) {
	c.begun = true
	c.since++
	c.end = r.Offset + 1
	c.records = c.since
	if r.Offset >= c.processed {
		c.unprocessed = earliest
	}
}

// add adds the times of a partition to those of its topic. skipped is set if the cutter has not got its first records, which are
// before from. truncated is set if the cluster has deleted records.
//
// Nothing tells the event times of deleted records. They are taken to be no later than that of the first one that is left.
func (in *input) add(c *cutter, from int64, skipped, truncated bool) {
	in.truncated = in.truncated || truncated
	if skipped || c.skipped {
		in.since = max(in.since, from)
	} else if truncated {
		in.since = max(in.since, c.first+1)
	}
	if c.seen || skipped || truncated { // the deployed app does not wait for a partition that never had a record
		in.newest = max(in.newest, c.time.Time)
		in.passed = min(in.passed, c.passed)
	}
}
