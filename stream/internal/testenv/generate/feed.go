package generate

import (
	"maps"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// Feed tracks a case's input while a producer writes it. Along the way, topics can gain partitions or lose records,
// and the app can skip records. The model is given exactly the input that the app received.
//
// Records are written in the order of [Case.Writes], so none is processed out of order.
type Feed struct {
	c Case
	// written holds the records already in the topics, and rest holds the remainder. skipped counts the records that the
	// app skips at the start of each partition.
	written, rest []model.Event
	skipped       map[Place]int
	partitions    map[int]int32
	compacted     []int
	// reached is the highest partition time so far. end is the time of the input's final records.
	reached, end int64
}

// Place identifies one partition of a source's topic.
type Place struct {
	Step      int
	Partition int32
}

// NewFeed returns the feed of a case from [ForLife].
func NewFeed(c Case) *Feed {
	f := &Feed{c: c, rest: c.Events(), partitions: map[int]int32{}, reached: -1}
	f.end = c.endTime()
	for id, s := range c.Program {
		if s.Op == model.From {
			f.partitions[id] = c.PartitionsOf(id)
		}
	}
	f.sort()
	// A fence at time 0 would make the first real record look like a wrong date, so time begins just before that record.
	turns := model.Turns(c.Program, f.rest)
	if first := slices.IndexFunc(turns, func(t model.Turn) bool { return t.At > 0 }); first >= 0 {
		f.reached = turns[first].At - 1
	}
	return f
}

// events returns the model's input: the written records that the app didn't skip, followed by the unwritten records.
func (f *Feed) events() (events []model.Event) {
	seen := map[Place]int{}
	for _, e := range f.written {
		at := Place{e.Source, e.Partition}
		seen[at]++
		if seen[at] > f.skipped[at] {
			events = append(events, e)
		}
	}
	return append(events, f.rest...)
}

func (f *Feed) sort() {
	turns := model.Turns(f.c.Program, f.events())
	for i, t := range turns[len(turns)-len(f.rest):] {
		f.rest[i] = f.withKey(t.Event)
	}
}

// Into returns c with its input replaced by the feed's.
func (f *Feed) Into(c Case) Case {
	c.events = f.events()
	return c
}

// Left returns the number of records to come.
func (f *Feed) Left() int { return len(f.rest) }

// take consumes records for as long as the predicate accepts them, and marks them as written. It never separates a wrong date
// from the record that refutes it.
func (f *Feed) take(more func(n int, w Write) bool) []Write {
	writes := f.Into(f.c).Writes()
	writes = writes[len(writes)-len(f.rest):]
	n := 0
	awaited := map[Place]bool{}
	for ; n < len(writes) && (len(awaited) > 0 || more(n, writes[n])); n++ {
		at := Place{writes[n].Step, writes[n].Partition}
		if writes[n].AwaitsNext {
			awaited[at] = true
		} else {
			delete(awaited, at)
		}
		f.reached = max(f.reached, writes[n].Reached)
	}
	f.written = append(f.written, f.rest[:n]...)
	f.rest = f.rest[n:]
	return writes[:n]
}

// Next returns up to n records to write, plus any that must exist before the app starts. It holds back the records at
// the input's end time.
func (f *Feed) Next(n int) []Write {
	return f.take(func(i int, w Write) bool { return w.AtStart || (i < n && w.Reached < f.end) })
}

// Ties returns the remaining records that have the same time as the last written record.
func (f *Feed) Ties() []Write {
	return f.take(func(_ int, w Write) bool { return w.Reached <= f.reached })
}

// Rest returns all remaining records.
func (f *Feed) Rest() []Write { return f.take(func(int, Write) bool { return true }) }

// Partitions returns the number of partitions of a source.
func (f *Feed) Partitions(step int) int32 { return f.partitions[step] }

// Grow increases a source's partition count to a multiple of the current count. Before calling Grow, Skip or Return,
// write the records that [Feed.Ties] returns.
func (f *Feed) Grow(step int, to int32) {
	from := f.partitions[step]
	f.partitions[step] = to
	for i := range len(f.rest) {
		switch e := &f.rest[i]; {
		case e.Source != step:
		case strings.HasPrefix(e.Value, "end"):
			for last := *e; last.Partition+from < to && !f.c.Uneven; {
				last.Partition += from
				f.rest = append(f.rest, last)
			}
		case e.Key == "" || f.c.Program[step].How.Scattered:
			e.Partition += from * (int32(i) % (to / from))
		default:
			e.Partition = client.PartitionOf([]byte(e.Key), to)
		}
	}
	f.align(step)
}

// Skip records that the app reads only the given number of records at the end of each listed partition. Other
// partitions are read in full.
func (f *Feed) Skip(last map[Place]int) {
	before := f.skipped
	f.skipped = map[Place]int{}
	for _, e := range f.written {
		at := Place{e.Source, e.Partition}
		if _, found := last[at]; found {
			f.skipped[at]++
		}
	}
	var changed []int
	for at := range f.skipped {
		f.skipped[at] -= last[at]
		if f.skipped[at] != before[at] {
			changed = append(changed, at.Step)
		}
	}
	slices.Sort(changed)
	f.align(slices.Compact(changed)...)
}

// Mark is a saved position in a [Feed].
type Mark struct {
	written int
	skipped map[Place]int
}

// Mark returns the feed's current position.
func (f *Feed) Mark() Mark { return Mark{len(f.written), f.skipped} }

// Return restores the set of skipped records from m. If lose is set, records written since m are also dropped. The
// partition counts must not have changed since m.
func (f *Feed) Return(m Mark, lose bool) {
	if !lose && maps.Equal(f.skipped, m.skipped) {
		return
	}
	f.skipped = m.skipped
	if lose {
		f.written = f.written[:m.written]
	}
	f.align(slices.Sorted(maps.Keys(f.partitions))...)
}

// align queues a tick record for every partition of the given sources, later than any record so far. A partition that
// is new or has lost records has an earlier partition time than the others. Without the tick, the model could order
// that partition's next record before records that the app has already processed.
func (f *Feed) align(steps ...int) {
	var ticks []model.Event
	for _, id := range steps {
		s := &f.c.Program[id]
		tick := model.Event{Source: id, Value: "tick", Time: f.reached + 1}
		if s.LoadFirst {
			continue
		}
		for s.MovesTime && !s.Accepts(f.c.written(tick).Value) {
			tick.Value += "."
		}
		for tick = f.c.written(tick); tick.Partition < f.partitions[id]; tick.Partition++ {
			ticks = append(ticks, tick)
		}
	}
	f.rest = append(ticks, f.rest...)
	f.sort()
}

// Clone returns a feed that continues independently.
func (f *Feed) Clone() *Feed {
	clone := *f
	clone.written = slices.Clone(f.written)
	clone.rest = slices.Clone(f.rest)
	clone.partitions = maps.Clone(f.partitions)
	return &clone
}

// Fence returns records that bring all partitions to the same time. All later records are processed after them.
func (f *Feed) Fence() []Write {
	f.reached = max(f.reached, 0)
	writes := f.Ties()
	f.align(slices.Sorted(maps.Keys(f.partitions))...)
	f.reached++
	return slices.Concat(writes, f.Ties())
}

// SoFar returns c with its input replaced by the records written so far.
func (f *Feed) SoFar(c Case) Case {
	events := f.events()
	c.events = events[:len(events)-len(f.rest)]
	return c
}

// Compact notes that a source's topic is now compacted. Such a topic rejects records without a key, so the feed adds
// keys from now on. Don't call Grow for this source afterwards.
func (f *Feed) Compact(source int) {
	f.compacted = append(slices.Clip(f.compacted), source)
	f.sort()
}

// Compacted returns the sources that were passed to Compact.
func (f *Feed) Compacted() []int { return f.compacted }

func (f *Feed) withKey(e model.Event) model.Event {
	for n := int64(0); e.Key == "" && slices.Contains(f.compacted, e.Source); n++ {
		if key := "k" + model.Text(n); client.PartitionOf([]byte(key), f.partitions[e.Source]) == e.Partition {
			e.Key = key
		}
	}
	return e
}

// Facts describes the input so far. read returns the records that a source's topic still has.
func (f *Feed) Facts(read func(source int) []Stored) Facts {
	stored := map[int][]Stored{}
	for source := range f.partitions {
		stored[source] = read(source)
	}
	facts := Facts{Written: f.written, Compacted: f.compacted}
	for _, e := range slices.Backward(f.written) { // go backward, because if only one of two equal records survives, it is the later one
		i := slices.IndexFunc(stored[e.Source], func(r Stored) bool {
			return r.Partition == e.Partition && string(r.Key) == e.Key && string(r.Value) == e.Value && r.Timestamp == e.Time-e.Ahead
		})
		if i >= 0 {
			stored[e.Source] = slices.Delete(stored[e.Source], i, i+1)
		}
		if i >= 0 || f.c.Program[e.Source].Op == model.Global {
			facts.Retained = slices.Insert(facts.Retained, 0, e)
		} else if !slices.Contains(f.compacted, e.Source) {
			facts.Truncated = append(facts.Truncated, e.Source)
		}
	}
	return f.Extend(facts)
}

// Extend returns facts, updated with the records written since [Feed.Facts] collected them.
func (f *Feed) Extend(facts Facts) Facts {
	facts.At = f.reached
	facts.Retained = slices.Concat(facts.Retained, f.written[len(facts.Written):])
	facts.Written = slices.Clone(f.written)
	facts.Processed = f.SoFar(f.c).events
	return facts
}
