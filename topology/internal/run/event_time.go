package run

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/prop"
	"github.com/leatlog/leat/internal/app/watermark"
	"github.com/leatlog/leat/topology/internal/graph"
)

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

// EventTime passes watermarks from the sources of a task through its operators, and stamps the results that they create.
// Package watermark explains the design.
type EventTime struct {
	ctx plan.Context
	at  *current
	// InputBusy is Busy of the watermark in front of the operator that is being punctuated or flushed.
	InputBusy bool
	// stages are in the order of records. whole is the one that follows all sources.
	stages []*stage
	whole  *stage
	// written has the stages of repartitions, by their index in plan.SubTopology.Sinks.
	written map[int]*stage
	// fired is the time of the last timer that has fired before a record.
	fired int64
	// latest is the greatest stamp that KeepOrder has seen.
	latest    plan.Stamp
	partition int32
}

func newEventTime(ctx plan.Context, at *current) EventTime {
	return EventTime{
		ctx: ctx, at: at, written: map[int]*stage{}, fired: plan.NoTime, latest: plan.Stamp{Time: ctx.StreamTime()},
		partition: ctx.Task().Partition,
	}
}

// connect creates the stages.
func (e *EventTime) connect(all nodes, part *graph.SubTopology, sinks map[int]int) {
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
		e.stages = append(e.stages, s)
		return s
	}
	for index, id := range part.Sources {
		if e.ctx.Reads(index) {
			all.byID[id].stages = []*stage{add(index, nil, nil)}
		}
	}
	e.whole = add(-1, slices.Clone(e.stages), nil)
	for _, id := range part.Nodes {
		n := all.byID[id]
		var from []*stage
		for _, sender := range n.Senders() {
			for _, s := range all.byID[sender].stages {
				if !slices.Contains(from, s) {
					from = append(from, s)
				}
			}
		}
		switch {
		case n.Role == prop.Source:
		case n.Role == prop.Repartition:
			e.written[sinks[id]] = add(-1, from, nil)
		case len(n.stateful) == 0:
			n.stages = from
		case len(from) == 0: // this task has no partition of its sources
			add(-1, nil, n.stateful)
		default:
			n.stages = []*stage{add(-1, from, n.stateful)}
		}
	}
}

// advance passes the watermarks through all stages. It calls step for each operator, when all before it are done.
func (e *EventTime) advance(step func(Stateful) error) error {
	for _, s := range e.stages {
		if s.source >= 0 {
			s.out = e.ctx.Watermark(s.source)
			continue
		}
		for part, from := range s.from {
			s.in.Set(part, from.out)
		}
		w := s.in.Value()
		if s.origin < 0 {
			w = s.in.Skipping()
		}
		e.InputBusy = w.Busy
		for _, t := range s.timed {
			t.Follow(w.Time)
		}
		for _, o := range s.operators {
			e.at.Stamp = e.Created(e.Now())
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

// skipIdle is plan.Processor.SkipIdle.
func (e *EventTime) skipIdle(idle func(source int) bool) (moved bool) {
	for _, s := range e.stages {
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

// StreamTime returns the time of the latest stamp. On the way to the next record, it follows the timers that fire.
func (e *EventTime) StreamTime() int64 { return max(e.ctx.StreamTime(), e.fired) }

// Now returns the event time of the task: StreamTime, or the watermark of all sources if that is later. In an ordered task
// no further record is before it.
func (e *EventTime) Now() int64 { return max(e.StreamTime(), e.whole.out.Time) }

// Created returns the stamp of a result that an operator creates.
func (e *EventTime) Created(time int64) plan.Stamp {
	return plan.Stamp{Time: time, Partition: e.partition, Created: true}
}

// KeepOrder raises the current stamp to the greatest one so far. It is for processors and deciders, whose results depend on
// the records before them. If they get a record out of order, a later task must not sort its results in front of those of
// earlier records: a table would keep the wrong one.
func (e *EventTime) KeepOrder() {
	s, latest := &e.at.Stamp, e.latest
	if cmp.Or(cmp.Compare(s.Time, latest.Time), cmp.Compare(s.Partition, latest.Partition), cmp.Compare(s.Offset, latest.Offset)) < 0 {
		latest.Created = s.Created || s.Time < latest.Time
		*s = latest
	}
	e.latest = *s
}
