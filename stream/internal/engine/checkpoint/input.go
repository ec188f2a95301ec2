package checkpoint

import (
	"cmp"
	"reflect"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/watermark"
)

// Input is the state of one source partition. A commit rewrites the partition's checkpoint whenever this state or the
// offset has changed. Which parts can be set depends on the kind of source:
//
//	input topic, read in offset order   Clock
//	input topic that needs sorting      Clock, Unsorted, Sorter
//	repartition topic                   Writers, Sorter
type Input struct {
	// Clock is nil until the task has learned the partition's event time, or has a LoadFirst offset to record.
	Clock    *Clock    `cbor:"1,keyasint,omitzero"`
	Unsorted *Unsorted `cbor:"2,keyasint,omitzero"`
	// Sorter is nil unless the task has read past the committed offset.
	Sorter *Sorter `cbor:"3,keyasint,omitzero"`
	// Writers is nil if the repartition topic carries no watermarks.
	Writers *Writers `cbor:"4,keyasint,omitzero"`
	// Reached is the partition's watermark if the source has [plan.Source.Follows], and otherwise 0. The topic's idle
	// partitions advance to the time that its active partitions have reached.
	Reached int64 `cbor:"5,keyasint,omitzero" unit:"time"`
	// Seen is the greatest event time read from the partition if the source has [plan.Source.Leads] or a disorder bound,
	// and otherwise 0. It includes records that are still waiting for their turn.
	Seen int64 `cbor:"6,keyasint,omitzero" unit:"time"`
	// Postponed is nonzero if the task has deliberately stopped reading the partition. During a drain, it is the event
	// time from which records are left unprocessed. It is [UntilNextProgram] if this run will read no further.
	Postponed int64 `cbor:"7,keyasint,omitzero" unit:"time"`
	// Shift is added to a record's offset to give the offset in its turn. Suppose that a move to another cluster
	// copies the record at offset 1000 to offset 0. Stores still contain turns with offsets up to 999, and the record
	// must sort after them. So the move sets Shift to at least 1000.
	Shift int64 `cbor:"8,keyasint,omitzero" unit:"number"`
	// Split is set if a rescale has added partitions to the input topic.
	Split Split `cbor:"9,keyasint,omitzero"`
	// Step is set only in a rebuild. It is the last step that the task has completed for this partition.
	Step Step `cbor:"10,keyasint,omitzero"`
	// Failures counts the records that have been dropped after errors since the last reset.
	Failures Failures `cbor:"11,keyasint,omitzero"`
}

// Step records a rebuild's progress toward the serving program's position, which is called the cut. Package cut
// describes the steps.
type Step struct {
	// Cut is the cut's number, which grows with each of the serving program's commits.
	Cut int64 `cbor:"1,keyasint,omitzero" unit:"number"`
	// Finished lists the stores whose event time has advanced to the cut.
	Finished NameSet `cbor:"2,keyasint,omitzero"`
	// Rests means that the task will change nothing until it receives a record or a later cut.
	Rests bool `cbor:"3,keyasint,omitzero"`
}

// Includes reports whether a task that has completed s has also completed another step.
func (s Step) Includes(other Step) bool {
	if s.Cut != other.Cut {
		return s.Cut > other.Cut
	}
	hasAllStores := len(s.Finished.Union(other.Finished)) == len(s.Finished)
	return s.Rests || (hasAllStores && !other.Rests)
}

// Equal reports whether all fields are equal. It compares the values behind pointers.
func (in Input) Equal(other Input) bool { return reflect.DeepEqual(in, other) }

// Clock is the event time of an input topic's partition.
type Clock struct {
	// Time is the partition time just before the record at the committed offset.
	Time watermark.PartitionTime `cbor:"1,keyasint,omitzero"`
	// LoadedUntil is the offset below which records are loaded before all other input; see [plan.Source.LoadFirst].
	// It is 0 for other sources, and -1 if the task doesn't know it yet.
	LoadedUntil int64 `cbor:"2,keyasint,omitzero" unit:"offset"`
}

// LoadedUntil returns [Clock.LoadedUntil], or 0 if there is no clock.
func (in Input) LoadedUntil() int64 {
	if in.Clock == nil {
		return 0
	}
	return in.Clock.LoadedUntil
}

// ForReplay returns the checkpoint for a task that reads an input partition again from its start. That task will load
// the same records first as the task that committed c.
func (c Checkpoint) ForReplay() Checkpoint {
	replay := Initial()
	if clock := c.Input.Clock; clock != nil && clock.LoadedUntil >= 0 {
		replay.Input.Clock = &Clock{Time: watermark.NoRecords, LoadedUntil: clock.LoadedUntil}
	}
	return replay
}

// Unsorted is the extra state of an input partition whose records don't arrive in processing order. Either its source
// declares a disorder bound, or another Leat app writes it.
//
// These records don't carry their turns. The task computes each turn from the preceding records, and a restarted task
// must compute the same turns again. So Promise, DisorderMS and WriterBehind, like [Clock.Time], are the values just
// before the record at the committed offset, even if the task has read further.
type Unsorted struct {
	// Promise is the earliest time that the task expects of further records.
	Promise int64 `cbor:"1,keyasint,omitzero" unit:"time"`
	// DisorderMS is the disorder bound in effect.
	DisorderMS int64 `cbor:"2,keyasint,omitzero" unit:"number"`
	// WriterBehind means that the app that writes the topic was catching up, so more records were likely to follow.
	WriterBehind bool `cbor:"3,keyasint,omitzero"`
	// Idle means that the partition has become idle since its last record.
	Idle bool `cbor:"4,keyasint,omitzero"`
	// Floor is the time to which the watermark advanced while the partition was idle, or plan.NoTime.
	Floor int64 `cbor:"5,keyasint,omitzero" unit:"time"`
	// ChangeAt is the offset from which NextDisorderMS replaces DisorderMS. If a deploy changes the bound, the records
	// that were already read keep the previous bound, and therefore their turns.
	ChangeAt       int64 `cbor:"6,keyasint,omitzero" unit:"offset"`
	NextDisorderMS int64 `cbor:"7,keyasint,omitzero" unit:"number"`
	// OldestTime is the turn time of the record at the committed offset, or plan.NoTime. If a restarted task computes
	// a different time, the program's EventTime function has changed, and the task refuses to continue. Read it with
	// [Unsorted.Oldest], because [Unsorted.Fence] changes it.
	OldestTime int64 `cbor:"8,keyasint,omitzero" unit:"time"`
	// LastPromise is the promise that applied to the last record read. It is set only along with [Sorter]. A restarted
	// task can't always compute it again, because compaction may have removed the record that raised it.
	LastPromise PromiseFrom `cbor:"9,keyasint,omitzero"`
}

// fenceBase maps the times from plan.NoTime on to values that no turn can have, and back.
const fenceBase = 2*plan.NoTime - 1

// Fence keeps a process of Leat 0.3 from continuing with the checkpoint. That process finds a wrong OldestTime, and so fails the task before it
// has processed a record. Unlike an unknown field, this leaves its other tasks running. Call it once, after setting OldestTime.
func (u *Unsorted) Fence() { u.OldestTime = fenceBase - u.OldestTime }

// IsFenced reports whether [Unsorted.Fence] was called.
func (u *Unsorted) IsFenced() bool { return u.OldestTime < plan.NoTime }

// Oldest returns the turn time of the record at the committed offset, or plan.NoTime.
func (u *Unsorted) Oldest() int64 {
	if u.IsFenced() {
		return fenceBase - u.OldestTime
	}
	return u.OldestTime
}

// PromiseFrom says that the records from Offset on have turns at Time or later.
type PromiseFrom struct {
	Offset int64 `cbor:"1,keyasint,omitzero" unit:"offset"`
	Time   int64 `cbor:"2,keyasint,omitzero" unit:"time"`
}

// Sorter tells which records past the committed offset are already processed.
//
// A task that sorts a partition commits the offset of the oldest record that is still waiting. It releases records in
// sort order, so two values are enough to identify the processed ones:
//
//	offset   7        8      9        10     11
//	time     50       20     60       30     25
//	         waiting  done   waiting  done   unread
//
// Here the task commits offset 7, with ReadUntil 11 and Released at time 30. After a restart it reads from offset 7,
// and skips offsets 8 and 10. It doesn't skip offset 11, which has an early time but had not been read.
type Sorter struct {
	// ReadUntil is the offset after the last record that the task has read.
	ReadUntil int64 `cbor:"1,keyasint,omitzero" unit:"offset"`
	// Released identifies the last record that has left the sorter. It is nil if none has.
	Released *SortKey `cbor:"2,keyasint,omitzero"`
}

// ReadUntil returns [Sorter.ReadUntil], or 0 if the task hasn't read past the committed offset.
func (in Input) ReadUntil() int64 {
	if in.Sorter == nil {
		return 0
	}
	return in.Sorter.ReadUntil
}

// Processed reports whether the task has processed a record at or past the committed offset.
func (in Input) Processed(record SortKey) bool {
	if in.Sorter == nil || in.Sorter.Released == nil {
		return false
	}
	return record.Offset < in.Sorter.ReadUntil && record.Compare(in.Sorter.Released) <= 0
}

// SortKey orders the records of one partition: by turn, and then by offset.
type SortKey struct {
	Turn plan.Turn `cbor:"1,keyasint,omitzero"`
	// Offset is the record's own offset. In a repartition topic, Turn.Offset refers to the upstream input instead.
	Offset int64 `cbor:"2,keyasint,omitzero" unit:"offset"`
}

// Compare returns a negative number if k sorts before other, a positive number if it sorts after, and otherwise 0.
func (k *SortKey) Compare(other *SortKey) int {
	if order := k.Turn.Compare(&other.Turn); order != 0 {
		return order
	}
	return cmp.Compare(k.Offset, other.Offset)
}

// Writers records how far the reader of a repartition topic has followed the [Promises] of the upstream tasks.
type Writers struct {
	// Applied is the upstream watermark that the task has adopted.
	Applied plan.Watermark `cbor:"1,keyasint,omitzero"`
	// Due is the earliest watermark that will make the task emit a result that it is holding, or 0 if it holds none.
	Due int64 `cbor:"2,keyasint,omitzero" unit:"time"`
}

// Applied returns [Writers.Applied], or a watermark that promises nothing if Writers is nil.
func (in Input) Applied() plan.Watermark {
	if in.Writers == nil {
		return plan.Watermark{Time: plan.NoTime}
	}
	return in.Writers.Applied
}

// Due returns [Writers.Due], or 0 if Writers is nil.
func (in Input) Due() int64 {
	if in.Writers == nil {
		return 0
	}
	return in.Writers.Due
}

// UntilNextProgram is a special value for [Input.Postponed]. It means that only a newer program can read the
// partition's next record, or that the record arrived too late for a drain.
const UntilNextProgram = 1<<63 - 1

// FirstUnread returns the offset from which a task has read nothing. A task that sorts its input reads beyond its commit.
func (c Commit) FirstUnread() int64 { return max(c.Offset, c.Checkpoint.Input.ReadUntil()) }

// SkipTo returns the commit for a task that continues at a later offset, because a rebuild has processed the records before it.
func (c Commit) SkipTo(offset int64) Commit {
	c.Offset = offset
	c.Checkpoint.Input.Sorter = nil
	c.Checkpoint.Input.Unsorted = nil
	return c
}
