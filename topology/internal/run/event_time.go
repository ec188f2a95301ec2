package run

import (
	"math"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/watermark"
	"github.com/leatlog/leat/topology/internal/graph"
)

// stage is a node at which the watermark can change: a source, a stateful operator, or a repartition's writer. Other
// operators emit their results immediately, so watermarks bypass them.
type stage struct {
	// source is the source's index, or -1 if the stage isn't a source. In that case, from lists the stages directly
	// upstream, and in tracks their watermarks.
	source int
	from   []*stage
	in     watermark.Minimum
	out    plan.Watermark
	// firm is the firm watermark that goes with out.
	firm int64
	// origin is the stage's only upstream source, or -1 if there are several. Only a stage with several sources can have
	// both idle and active inputs.
	origin int
	// idle is set if all upstream partitions were idle at the last SkipIdle.
	idle bool
	// takesDue is set if the stage waits for results that are held back upstream. addsDue is set if downstream stages
	// wait for results held back here. Other stages must not wait for held results, because the compiler hasn't arranged
	// for an idle source to release them. See plan.Source.Leaders.
	takesDue, addsDue bool
	// ignores, if set, reports whether an input counts as having no watermark yet. See history_order.go.
	ignores func(from *stage) bool
	// operators holds the node's stateful parts, and timed holds those that implement Timed.
	node      *node
	operators []Stateful
	timed     []Timed
	// lastReader keeps [EventTime.connect] from listing the stage twice for one node.
	lastReader *node
}

// EventTime passes watermarks from the sources of a task through its operators, and stamps the results that they create.
// Package watermark explains the design.
type EventTime struct {
	ctx plan.Context
	at  *current
	// deployment describes the effects of earlier deploys, such as when each store was added. It is nil if the app's
	// program has never changed.
	deployment *plan.Deployment
	// InputBusy is the Busy flag of the input watermark, for the operator that is being punctuated or flushed.
	InputBusy bool
	// firm is the firm watermark of that operator's input, until [EventTime.HoldFirm] lowers it.
	firm int64
	// stages is in topological order. whole is the stage that drives timers. It follows the sources that the task merges,
	// or all sources if the task merges none.
	stages []*stage
	whole  *stage
	// written holds the stages that publish watermarks: repartitions, and sinks with a handover. It is keyed by index in
	// plan.SubTopology.Sinks.
	written map[int]*stage
	// lags converts watermarks to event time for each sink that passes time on to other apps. It is keyed like written.
	lags map[int]*Lag
	// due is the earliest time at which a held result is due, or 0. See plan.Processor.Due.
	due int64
	// unordered is a counter that keeps the turns from lastTurnAt and BehindLatest unique.
	unordered int64
	partition int32
}

func newEventTime(ctx plan.Context, at *current) EventTime {
	const bitsForOneCommit = 24
	return EventTime{ctx: ctx, at: at, deployment: ctx.Deployment(), written: map[int]*stage{}, lags: map[int]*Lag{},
		unordered: ctx.Commits() << bitsForOneCommit, partition: ctx.Task().Partition}
}

// Rank returns the [plan.Turn.Rank] of the timers of a node.
func (e *EventTime) Rank(n *graph.Node) int32 { return e.deployment.Rank(n.Rank) }

// connect creates the stages.
func (e *EventTime) connect(all nodes, part *graph.SubTopology, sinks map[int]int) {
	add := func(source int, from []*stage) *stage {
		s := &stage{source: source, from: from, in: watermark.NewMinimum(plan.NoTime, len(from)), out: plan.Watermark{Time: plan.NoTime}}
		s.firm = plan.NoTime
		s.origin = source
		if len(from) > 0 && !slices.ContainsFunc(from, func(f *stage) bool { return f.origin != from[0].origin }) {
			s.origin = from[0].origin
		}
		e.stages = append(e.stages, s)
		return s
	}
	var merged []*stage
	for index, id := range part.Sources {
		n := all.byID[id]
		if e.ctx.Reads(index) {
			n.stages = []*stage{add(index, nil)}
			if n.Merged {
				merged = append(merged, n.stages[0])
			}
		}
	}
	ordered := merged != nil
	if !ordered {
		merged = slices.Clone(e.stages)
	}
	e.whole = add(-1, merged)
	e.whole.takesDue = ordered
	for _, id := range part.Nodes {
		n := all.byID[id]
		var from []*stage
		for _, sender := range n.Senders() {
			for _, s := range all.byID[sender].stages {
				if s.lastReader != n {
					s.lastReader = n
					from = append(from, s)
				}
			}
		}
		added := len(e.stages)
		switch {
		case n.Role == prop.Source:
		case n.Role == prop.Repartition, n.Handover:
			e.written[sinks[id]] = add(-1, from)
		case len(n.stateful) == 0:
			n.stages = from
		case len(from) == 0: // the node's sources have no partition in this task
			add(-1, nil)
		default:
			n.stages = []*stage{add(-1, from)}
		}
		for _, s := range e.stages[added:] {
			s.node = n
			s.operators = n.stateful
			s.timed = statefulOf[Timed](n)
			s.takesDue = n.Timed && !n.TimedForOthers
			s.addsDue = n.HoldsResults || n.Final()
		}
	}
}

// advance propagates watermarks through all stages. It first calls fire with the watermark that drives timers, and
// then calls step for each operator in topological order.
func (e *EventTime) advance(fire func(watermark int64) error, step func(Stateful) error) error {
	e.due = 0
	for _, s := range e.stages {
		if s.source >= 0 {
			s.out = e.ctx.Watermark(s.source)
			s.firm = min(s.out.Time, e.ctx.Firm(s.source))
			continue
		}
		firm := int64(math.MaxInt64)
		for part, from := range s.from {
			firm = min(firm, from.firm)
			w := from.out
			if s.ignores != nil && s.ignores(from) {
				w = plan.Watermark{Time: plan.NoTime}
			}
			if !s.takesDue {
				w.Due = 0
			}
			s.in.Set(part, w)
		}
		w := s.in.Value()
		if s.origin < 0 {
			w = s.in.Skipping()
		}
		if s == e.whole {
			if err := fire(w.Time); err != nil {
				return err
			}
		}
		e.InputBusy = w.Busy
		e.firm = min(firm, w.Time)
		for _, t := range s.timed {
			t.Follow(w.Time)
		}
		for _, o := range s.operators {
			e.at.Stamp = e.Unordered()
			if err := inOperator(s.node.ID, func() error { return step(o) }); err != nil {
				return err
			}
		}
		expects := w.Expects
		due := w.Due
		reached := w.Time
		for _, t := range s.timed {
			w.Due = 0
			w = t.Hold(w)
			if s.addsDue {
				// A result that only a rebuild's pin holds back will be released without further input.
				expects = expects || s.node.bounds.postpones(w.Due, reached)
				due = plan.EarlierDue(due, w.Due)
				e.due = plan.EarlierDue(e.due, w.Due)
			}
		}
		s.out = plan.Watermark{Time: max(s.out.Time, w.Time), Busy: w.Busy || expects, Expects: expects, Due: due}
		s.firm = max(s.firm, min(e.firm, w.Time))
	}
	return nil
}

// Firm returns the firm watermark of an operator's input. It is valid in [Timed.Follow].
func (e *EventTime) Firm() int64 { return e.firm }

// HoldFirm keeps the firm watermark of an operator's output from passing a time. An operator calls it in [Timed.Hold] if it
// may hold a record that is behind the watermark that it returns.
func (e *EventTime) HoldFirm(time int64) { e.firm = min(e.firm, time) }

// Awaited returns the earliest stamp time that an operator without final results must still expect, given its watermark w.
// It is valid in [Timed.Follow].
func (e *EventTime) Awaited(w int64) int64 {
	return watermark.Awaited(w, e.firm, e.ctx.Confirmed())
}

// skipIdle stops idle sources from holding back the watermark, and reports whether any watermark advanced.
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

// Now returns the task's event time: the later of its newest record's time and its watermark. The value depends on
// timing, so use it only for work that is triggered by wall time or by a commit.
func (e *EventTime) Now() int64 { return max(e.ctx.StreamTime(), e.whole.out.Time) }

// Unordered returns the stamp for a result that is triggered by wall time or by a commit, and therefore has no
// deterministic turn. These stamps always increase, so sorting can't swap two updates to a key.
func (e *EventTime) Unordered() plan.Stamp {
	return plan.Stamp{Turn: e.lastTurnAt(e.Now()), Origin: plan.Exempt}
}

// lastTurnAt returns a turn that sorts after every turn the task has used for that time, even before a restart.
func (e *EventTime) lastTurnAt(time int64) plan.Turn {
	e.unordered++
	return plan.Turn{Time: time, Rank: plan.LastRank, Partition: e.partition, Offset: e.unordered}
}

// BehindLatest reports whether the current record is out of order. If so, it returns a turn that sorts after the
// results of all records so far, but before the results of the next in-order record.
func (e *EventTime) BehindLatest() (_ plan.Turn, outOfOrder bool) {
	return e.behind(e.ctx.Latest())
}

func (e *EventTime) behind(latest plan.Turn) (_ plan.Turn, outOfOrder bool) {
	const afterAllSteps = 1 << 62
	if e.at.record == nil || latest.Time == plan.NoTime || e.at.Stamp.Compare(&latest) >= 0 {
		return latest, false
	}
	e.unordered++
	latest.Path = string(plan.AppendStep([]byte(latest.Path), afterAllSteps+uint64(e.unordered)))
	return latest, true
}

// Timer returns the stamp for a timer's results. An operator's timers with the same time are ordered by group, and
// then by the path that the caller adds with [EventTime.WithKey] or [EventTime.WithArrival].
func (e *EventTime) Timer(n *graph.Node, time, group int64) plan.Stamp {
	return plan.Stamp{Turn: plan.Turn{Time: time, Rank: e.Rank(n), Offset: group}, Origin: plan.Created}
}

// afterSources returns a turn that sorts after all source records of a time, and before the timers of that time.
func (e *EventTime) afterSources(g *graph.Graph, time int64) plan.Turn {
	turn := plan.Turn{Time: time, Partition: math.MaxInt32}
	for _, n := range g.Nodes {
		if n.Role == prop.Source && n.MergedInto == graph.None {
			turn.Rank = max(turn.Rank, e.Rank(n))
		}
	}
	return turn
}

// WithKey extends a timer's stamp so that it sorts within its group by numbers, and then by key.
func (e *EventTime) WithKey(s plan.Stamp, key string, numbers ...int64) plan.Stamp {
	path := make([]byte, 0, 64)
	for _, number := range numbers {
		path = plan.AppendStep(path, uint64(number))
	}
	s.Path = string(plan.AppendKey(path, key, e.partition))
	return s
}

// WithArrival extends the stamp of a timer that releases a waiting record, so that records leave in arrival order.
// arrival is what Branch returned when the record started waiting.
func (e *EventTime) WithArrival(s plan.Stamp, arrival *plan.Turn) plan.Stamp {
	s.Path = string(plan.AppendTurn(make([]byte, 0, 64), arrival))
	return s
}

// Branch returns the stamp for a record that an operator will hold and emit later. The held record's results sort
// after everything emitted for the current record so far, and before whatever is emitted next.
func (e *EventTime) Branch() plan.Stamp {
	s := e.at.Stamp
	s.Path = string(e.at.appendStep(append(make([]byte, 0, 64), s.Path...)))
	return s
}
