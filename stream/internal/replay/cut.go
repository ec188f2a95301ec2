package replay

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/watermark"
)

// cut is the offset range [begin, end) that the replay processes in one partition.
type cut struct{ begin, end int64 }

// cutter scans a partition's records in order to find the offsets that cover a range of event time.
//
// The resulting cut contains every record whose event time is in the range. It starts a little earlier, at the last
// record that advanced the partition time before the range. That gives the replay the same partition time as the
// deployed app, so the same records are late.
type cutter struct {
	cut
	times Range
	// until extends the cut until the partition time reaches this value, if there are enough records.
	until  int64
	guards plan.Guards
	// processed is the offset that the deployed app has committed.
	processed int64

	time watermark.PartitionTime
	// records is the number of records in the cut. since counts all records scanned since the cut's beginning.
	records, since int64
	// first is the first record's event time. passed is the partition time at the deployed app's committed offset.
	// unprocessed is the earliest event time from that offset on.
	first, passed, unprocessed int64
	// seen is set once any record has been scanned, and begun once the range has been reached. skipped is set if a record
	// precedes the cut.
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

// addSnapshotRow adds a row from a table's initial snapshot. Such rows are loaded before all other input, so every
// replay needs them, and they don't advance the partition time.
func (c *cutter) addSnapshotRow(r *plan.Record) {
	c.begun = true
	c.since++
	c.end = r.Offset + 1
	c.records = c.since
	if r.Offset >= c.processed {
		c.unprocessed = earliest
	}
}

// add merges one partition's times into the input. skipped is set if the cutter didn't scan the partition's first
// records, whose times are before from. truncated is set if the cluster has deleted records.
//
// The deleted records' event times are unknown. They are assumed to be no later than the first remaining record's.
func (in *input) add(c *cutter, from int64, skipped, truncated bool) {
	in.truncated = in.truncated || truncated
	if skipped || c.skipped {
		in.since = max(in.since, from)
	} else if truncated {
		in.since = max(in.since, c.first+1)
	}
	if c.seen || skipped || truncated { // the deployed app does not wait for a partition that never had a record
		in.newest = max(in.newest, c.time.Latest())
		in.passed = min(in.passed, c.passed)
	}
}
