package cut

import (
	"errors"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/watermark"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// maxLookBack limits how many offsets a cursor reads to find its partition time, if the rebuild is further behind than that.
const maxLookBack = 10_000

// cursor is a position in an input partition, with the partition time that the new program computes for it. The serving
// program's checkpoints are no help here, because that program may assign event times differently.
type cursor struct {
	source    *plan.Source
	partition int32
	timeOf    func(*plan.Record) (eventTime int64, moves bool, err error)
	served    checkpoint.Commit
	// The records below loadedUntil precede all other input, whatever their times are. Those from end on are ignored.
	loadedUntil, end int64
	// first describes the first record with an event time that the serving program hasn't read, or is nil.
	first *unreadRecord

	// clock is the partition time before the offset next. No record from there on has its turn at or before passed.
	next   int64
	clock  watermark.PartitionTime
	passed int64
}

// unreadRecord has the time that a record's partition will reach with it, and its Kafka timestamp.
type unreadRecord struct{ time, written int64 }

// openCursor returns a cursor at the serving program's position. It is valid once the scan is complete.
func (c *Chooser) openCursor(in Input, topic string, partition int32) (*cursor, Scan) {
	source := c.plan.Input(topic)
	served := in.Served.At(topic, partition)
	at := &cursor{
		source: source, partition: partition, timeOf: source.NewCodec(c.plan.Registry).Time, served: served,
		loadedUntil: served.Checkpoint.Input.LoadedUntil(), end: in.Ends.At(topic, partition),
		next: served.FirstUnread(), clock: watermark.NoRecords, passed: plan.NoTime,
	}
	from := max(0, served.Offset-maxLookBack)
	rebuilt := in.Rebuilt.At(topic, partition)
	if clock := rebuilt.Checkpoint.Input.Clock; clock != nil {
		at.clock = clock.Time
		at.loadedUntil = clock.LoadedUntil
		from = max(from, rebuilt.Offset)
	} else if slices.Contains(c.pending.LoadFirst, topic) {
		at.loadedUntil = max(at.loadedUntil, served.Offset)
	}
	return at, at.scan(max(from, at.loadedUntil), at.approach)
}

// approach visits the records around the serving program's position.
func (c *cursor) approach(r *plan.Record) (more bool, err error) {
	after, err := c.timeAfter(c.clock, r)
	switch {
	case r.Offset < c.served.Offset:
		c.clock = after
	case r.Offset >= c.next && after.Latest() != plan.NoTime:
		c.first = &unreadRecord{time: after.Latest(), written: r.Timestamp}
	}
	return c.first == nil, err
}

func (c *cursor) String() string { return fmt.Sprintf("%s/%d", c.source.Name, c.partition) }

// reached returns the time up to which the partition's records may have been processed. A sorted partition can have released
// records beyond its offset: if 12:05 waits at offset 0, a straggler from 12:01 at offset 1 has already run.
func (c *cursor) reached() int64 {
	if sorter := c.served.Checkpoint.Input.Sorter; sorter != nil && sorter.Released != nil {
		return max(c.clock.Latest(), sorter.Released.Turn.Time)
	}
	return c.clock.Latest()
}

// hasUnread reports whether there are offsets after the cursor that the serving program could read.
func (c *cursor) hasUnread() bool { return c.next < c.end && !hasGivenUp(c.served) }

// holdsRecordUntil reports whether the serving program's oldest unprocessed record waits to be sorted, and has its turn at or
// before a time. For example, another partition may have released its last records first, because it became idle earlier.
func (c *cursor) holdsRecordUntil(time int64) bool {
	sorting := c.served.Checkpoint.Input.Unsorted
	return sorting != nil && sorting.Oldest() != plan.NoTime && sorting.Oldest() <= time && !hasGivenUp(c.served)
}

func (c *cursor) mayHaveRecordsUntil(time int64) bool { return c.hasUnread() && c.passed < time }

// advanceTo returns a scan that moves the cursor past all records whose turn is at or before a time.
func (c *cursor) advanceTo(time int64) Scan {
	c.passed = time
	clock := c.clock
	return c.scan(c.next, func(r *plan.Record) (more bool, err error) {
		clock, err = c.timeAfter(clock, r)
		if err != nil || clock.Time > time {
			return false, err
		}
		// A record with a large step has its own time as its turn, unless the following records contradict the step.
		if isLater := clock.Jump > time; !isLater {
			c.next = r.Offset + 1
			c.clock = clock
		}
		return true, nil
	})
}

func (c *cursor) scan(from int64, visit func(*plan.Record) (bool, error)) Scan {
	return Scan{Topic: c.source.Name, Partition: c.partition, From: min(from, c.end), Until: c.end, Visit: visit}
}

// timeAfter returns the partition time to which a record leads.
func (c *cursor) timeAfter(before watermark.PartitionTime, r *plan.Record) (watermark.PartitionTime, error) {
	isSnapshot := c.source.HasSnapshot && plan.IsSnapshot(r.Headers)
	if isSnapshot || r.Offset < c.loadedUntil {
		return before, nil
	}
	eventTime, moves, err := c.timeOf(r)
	if errors.Is(err, plan.ErrTemporary) {
		return before, err
	}
	if err != nil || !moves { // the task will apply the source's error policy
		return before, nil
	}
	after, _ := before.After(eventTime, r.Timestamp, c.source.Guards)
	return after, nil
}
