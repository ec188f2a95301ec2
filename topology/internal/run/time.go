package run

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/watermark"
	"github.com/leatlog/leat/topology/internal/graph"
)

// This file passes watermarks from the sources of a task through its operators. Package watermark explains the design.

// Timed is a [Stateful] operator that follows the watermark, or holds it back.
type Timed interface {
	// Follow gets the watermark of the input, before Punctuate and Flush.
	Follow(watermark int64)
	// Hold returns the watermark of the output for that of the input, after Punctuate and Flush. It must be early enough
	// for all results that the operator can still emit. plan.NoTime leaves the output where it was.
	Hold(input plan.Watermark) plan.Watermark
}

// stage is a node at which the watermark can change: a source, an operator with state, or a repartition that is written.
// Other operators emit their results at once, so watermarks skip them.
type stage struct {
	// source is the index of a source, or -1. from has the stages before any other stage, one for each part of in.
	source int
	from   []*stage
	in     watermark.Minimum
	out    plan.Watermark
	// origin is the source from which all records of the stage come, or -1 if there are several. Only then can some of its
	// inputs be idle while others are not.
	origin int
	// idle is set if all partitions before it were idle at the last SkipIdle.
	idle      bool
	operators []Stateful
	timed     []Timed
}

// timing is the part of an [Instance] that deals with event time.
type timing struct {
	// Stamp belongs to the record that is being passed on. An operator that emits another record in the middle of one must
	// restore it.
	Stamp plan.Stamp
	// inputBusy is Busy of the watermark in front of the operator that advance is calling.
	inputBusy bool
	// stages are in the order of records. whole is the one that follows all sources.
	stages []*stage
	whole  *stage
	// written has the stages of repartitions, by their index in plan.SubTopology.Sinks.
	written map[int]*stage
	// nearest has the nearest stages at or before each node.
	nearest map[int][]*stage
	// latest is the greatest stamp that keepOrder has seen.
	latest    plan.Stamp
	partition int32
}

func newTiming(ctx plan.Context) timing {
	return timing{
		written: map[int]*stage{}, latest: plan.Stamp{Time: ctx.StreamTime()},
		partition: ctx.Task().Partition,
	}
}

// connectStages creates the stages.
func (i *Instance) connectStages() {
	add := func(source int, from []*stage, operators []Stateful) *stage {
		s := &stage{source: source, from: from, in: watermark.NewMinimum(plan.NoTime, len(from)), out: plan.Watermark{Time: plan.NoTime}, operators: operators}
		if s.origin = source; len(from) > 0 && !slices.ContainsFunc(from, func(f *stage) bool { return f.origin != from[0].origin }) {
			s.origin = from[0].origin
		}
		for _, o := range operators {
			if t, ok := o.(Timed); ok {
				s.timed = append(s.timed, t)
			}
		}
		i.stages = append(i.stages, s)
		return s
	}
	last := map[int][]*stage{}
	i.nearest = last
	for index, id := range i.part.Sources {
		if i.Ctx.Reads(index) {
			last[id] = []*stage{add(index, nil, nil)}
		}
	}
	i.whole = add(-1, slices.Clone(i.stages), nil)
	for _, id := range i.part.Nodes {
		n := i.Graph.Nodes[id]
		var from []*stage
		for _, sender := range n.Senders() {
			for _, s := range last[sender] {
				if !slices.Contains(from, s) {
					from = append(from, s)
				}
			}
		}
		switch {
		case n.Kind == graph.Source:
		case n.Kind == graph.Repartition:
			i.written[i.sinks[id]] = add(-1, from, nil)
		case len(i.operators[id]) == 0:
			last[id] = from
		case len(from) == 0: // this task has no partition of its sources
			add(-1, nil, i.operators[id])
		default:
			last[id] = []*stage{add(-1, from, i.operators[id])}
		}
	}
}

// advance passes the watermarks through all stages. It calls step for each operator, when all before it are done.
func (i *Instance) advance(step func(Stateful) error) error {
	for _, s := range i.stages {
		if s.source >= 0 {
			s.out = i.Ctx.Watermark(s.source)
			continue
		}
		for part, from := range s.from {
			s.in.Set(part, from.out)
		}
		w := s.in.Value()
		if s.origin < 0 {
			w = s.in.Skipping()
		}
		i.inputBusy = w.Busy
		for _, t := range s.timed {
			t.Follow(w.Time)
		}
		for _, o := range s.operators {
			i.Stamp = i.Created(i.Time())
			if err := step(o); err != nil {
				return err
			}
		}
		for _, t := range s.timed {
			w = t.Hold(w)
		}
		s.out = plan.Watermark{Time: max(s.out.Time, w.Time), Busy: w.Busy}
	}
	return nil
}

// Watermark implements plan.Processor.
func (i *Instance) Watermark(sink int) plan.Watermark { return i.written[sink].out }

// SkipIdle implements plan.Processor.
func (i *Instance) SkipIdle(idle func(source int) bool) (moved bool) {
	for _, s := range i.stages {
		if s.source >= 0 {
			s.idle = idle(s.source)
			continue
		}
		s.idle = !slices.ContainsFunc(s.from, func(from *stage) bool { return !from.idle })
		if s.origin < 0 && s.in.SkipIdle(func(part int) bool { return s.from[part].idle }) {
			moved = true
		}
	}
	return moved
}

// StreamTime returns the time of the latest stamp. On the way to the next record, it follows the entries that fire.
func (i *Instance) StreamTime() int64 { return max(i.Ctx.StreamTime(), i.rung) }

// Time returns the event time of the task: StreamTime, or the watermark of all sources if that is later. In an ordered task
// no further record is before it.
func (i *Instance) Time() int64 { return max(i.StreamTime(), i.whole.out.Time) }

// Created returns the stamp of a result that an operator creates.
func (i *Instance) Created(time int64) plan.Stamp {
	return plan.Stamp{Time: time, Partition: i.partition, Created: true}
}

// Creating returns an emitter that stamps its results as created. final is set if each key has only one result. Its turn is
// then its own timestamp. Updates take the time of the task instead, which keeps those of a key in order.
func (i *Instance) Creating(emit Emitter, final bool) Emitter {
	return func(c AnyCell, w Window, present bool, timestamp int64) error {
		current := i.Stamp
		if i.Stamp = i.Created(timestamp); !final {
			i.Stamp.Time = i.Time()
		}
		err := emit(c, w, present, timestamp)
		i.Stamp = current
		return err
	}
}

// keepOrder raises the current stamp to the greatest one so far. It is for processors and deciders, whose results depend on
// the records before them. If they get a record out of order, a later task must not sort its results in front of those of
// earlier records: a table would keep the wrong one.
func (i *Instance) keepOrder() {
	s, latest := &i.Stamp, i.latest
	if cmp.Or(cmp.Compare(s.Time, latest.Time), cmp.Compare(s.Partition, latest.Partition), cmp.Compare(s.Offset, latest.Offset)) < 0 {
		latest.Created = s.Created || s.Time < latest.Time
		*s = latest
	}
	i.latest = *s
}

// inSequence returns a sink that calls keepOrder, if the results of the node lead to a repartition that is sorted.
//
//go:noinline
func inSequence[K, V any](i *Instance, n *graph.Node, sink Sink[K, V]) Sink[K, V] {
	if !n.Stamped {
		return sink
	}
	return func(r *Record[K, V]) error {
		current := i.Stamp
		i.keepOrder()
		err := sink(r)
		i.Stamp = current
		return err
	}
}

// DropLate counts the current record, for which an operator has closed at a time. The record is late if its own partition had
// reached that time. Otherwise the operator has stopped waiting for an idle partition.
func (i *Instance) DropLate(operator string, timestamp, closed int64) {
	if !i.Stamp.Reached(closed) {
		i.drop(operator, plan.DropClosed, closedError(timestamp))
		return
	}
	missing := min(i.Stamp.Time-closed+1, math.MaxInt64/int64(time.Millisecond))
	i.Ctx.Dropped(operator, plan.DropLate, &plan.LateError{Timestamp: timestamp, Stamp: i.Stamp, Missing: time.Duration(missing) * time.Millisecond})
}

// closedError is the cause of plan.DropClosed, with the timestamp of the record.
type closedError int64

func (e closedError) Error() string {
	return "the window for a record of " + plan.TimeText(int64(e)) + " had closed before the record arrived: " +
		"if its partition was idle, increase the idle time; if a table or processor emitted it with an old timestamp, increase the grace"
}
