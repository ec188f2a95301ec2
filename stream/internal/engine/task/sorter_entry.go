package task

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/varint"
	"github.com/leatlog/leat/internal/plan/watermark"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// entry is a record in a [sorter], or stands for a block of spilled entries.
//
// Entries wait in packed form, as varints and length-prefixed bytes, both in memory and on disk. The format has no
// version, because only the process that packed an entry reads it.
type entry struct {
	// key is the record's sort key, or the least key in the block.
	key checkpoint.SortKey
	// oldest describes the record itself, or an older record that will leave the sorter after this entry; see
	// [sorter.earliestWithOldest]. So the least of all entries' values describes the sorter's oldest record.
	oldest restartPoint
	// record is an array so that it can be passed on as a batch without an allocation.
	record [1]plan.Record
	origin plan.Origin
	// isAnnounced is set if the prefetcher had seen the record before it was added. It isn't packed.
	isAnnounced bool

	isBlock bool
	blockID int64 // from Spill.Put
}

// restartPoint is what a checkpoint needs to know about the oldest waiting record.
type restartPoint struct {
	offset int64
	clock  restartClock
}

// restartClock lets a [sortingInput] compute the same turns after a restart. It is zero in a repartition topic, whose
// records carry their turns.
type restartClock struct {
	// time is the time of the record's turn, and before is the partition's time before the record.
	time   int64
	before watermark.Input
}

// pack appends the entry's packed form. Nothing may follow it.
func (e *entry) pack(dst []byte) []byte {
	turn := &e.key.Turn
	clock := &e.oldest.clock
	hasClock := *clock != restartClock{}
	dst = varint.Append(dst, turn.Time, int64(turn.Rank), int64(turn.Partition), turn.Offset)
	dst = varint.AppendField(dst, []byte(turn.Path))
	dst = varint.Append(dst, e.key.Offset, e.oldest.offset-e.key.Offset, varint.Bool(hasClock))
	if hasClock {
		before := &clock.before
		dst = varint.Append(dst, clock.time, before.Time, before.Jump, before.Promise, before.Disorder)
		dst = varint.Append(dst, before.Firm<<1|varint.Bool(before.Behind))
	}
	dst = varint.Append(dst, varint.Bool(e.isBlock), e.blockID, int64(e.origin))
	return plan.AppendContents(dst, &e.record[0])
}

// unpack is the reverse of pack. The record's bytes share memory with packed.
func (e *entry) unpack(packed []byte) error {
	in := varint.Reader{Rest: packed}
	turn := &e.key.Turn
	turn.Time = in.Int()
	turn.Rank = int32(in.Int())
	turn.Partition = int32(in.Int())
	turn.Offset = in.Int()
	in.TextInto(&turn.Path)
	e.key.Offset = in.Int()

	e.oldest = restartPoint{offset: e.key.Offset + in.Int()}
	if hasClock := in.Int() != 0; hasClock {
		clock := &e.oldest.clock
		clock.time = in.Int()
		clock.before.Time = in.Int()
		clock.before.Jump = in.Int()
		clock.before.Promise = in.Int()
		clock.before.Disorder = in.Int()
		firmAndBehind := in.Int()
		clock.before.Firm = firmAndBehind >> 1
		clock.before.Behind = firmAndBehind&1 != 0
	}
	e.isBlock = in.Int() != 0
	e.blockID = in.Int()
	e.origin = plan.Origin(in.Int())

	r := &e.record[0]
	r.Offset = e.key.Offset
	plan.ReadContents(&in, r)
	r.Headers = slices.Clip(r.Headers) // as in a fetched record, so that two appends can't overwrite each other
	if len(r.Headers) == 0 {
		r.Headers = nil
	}
	if in.Failed {
		return fmt.Errorf("%w: a block of spilled records ends in the middle of a record", state.ErrDamaged)
	}
	return nil
}
