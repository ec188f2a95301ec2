package progress

import (
	"math"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// written tracks the tasks that write one repartition topic or output topic. Each task commits a single watermark for
// the whole topic, so the cost is linear in the number of tasks. If several sub-topologies write the topic, tasks
// with the same partition number count as one writer.
type written struct {
	plan.Writers
	// subs lists the sub-topologies that write the topic. feeds lists the sources whose records reach it.
	subs  []writingSub
	feeds []plan.Source
	// stages lists the topics upstream of the writers.
	stages [][]string
	// handsOver is set if the topic passes event time on to other apps. In that case, complete is the wall time up to
	// which the writers have processed all input, and completing has the rounds that will advance it.
	handsOver  bool
	complete   int64
	completing rounds
	// remembered holds each writer's watermark at an earlier snapshot, which finished at the wall time rememberedAt. That is the previous
	// one, unless a feed hasn't looked for input since.
	remembered   []int64
	rememberedAt int64
	// idle is set if all writers are idle. unapplied is set if some reader has yet to commit the topic's watermark.
	idle, unapplied bool
	// snapshot is the snapshot from which the other fields were last updated.
	snapshot *Snapshot
}

// writingSub describes a sub-topology that writes a topic. sources names all of its source topics, and feeds names
// only those whose records reach the written topic.
type writingSub struct{ sources, feeds []string }

// follow makes the tracker follow a topic and the repartition topics that feed it.
func (t *Tracker) follow(topic string) {
	if t.written[topic] != nil {
		return
	}
	w := &written{Writers: plan.Writers{Watermark: plan.Watermark{Time: plan.NoTime}, Firm: plan.NoTime}}
	t.written[topic] = w
	for _, id := range t.plan.FlowOrder() {
		sub := &t.plan.SubTopologies[id]
		names := writingSub{sources: sub.SourceTopics(t.app)}
		for _, sink := range sub.Sinks {
			for _, feed := range sink.Feeds {
				source := sub.Sources[feed]
				if sink.FullName(t.app) == topic {
					w.feeds = append(w.feeds, source)
					w.handsOver = sink.HandsOver
					names.feeds = append(names.feeds, source.FullName(t.app))
				}
			}
		}
		if names.feeds != nil {
			w.subs = append(w.subs, names)
			w.stages = append(w.stages, t.plan.Upstream(t.app, id, func(plan.Source) bool { return true })...)
		}
	}
	for _, source := range w.feeds {
		if source.Internal {
			t.follow(source.FullName(t.app))
		}
	}
}

// writers updates a topic's writer state from the snapshot, and returns it.
func (d idleness) writers(topic string) *written {
	w := d.written[topic]
	if w.snapshot == d.snapshot {
		return w
	}
	w.snapshot = d.snapshot
	var promised []plan.Watermark
	firm := int64(math.MaxInt64)
	for _, sub := range w.subs {
		tasks := 0
		for _, feed := range sub.feeds {
			tasks = max(tasks, len(d.snapshot.Topics[feed]))
		}
		own := d.snapshot.Promised(topic, sub.sources, tasks)
		d.revoke(own, sub)
		for i := range own {
			latest := d.snapshot.latestTask(sub.sources, i).Promises
			firm = min(firm, latest.FirmAt(own[i].Time))
			// A timer on the clock holds a result like any other, so idleness must not carry the watermark past it.
			timers, _ := latest.For(checkpoint.ClockTimers)
			own[i].Due = plan.EarlierDue(own[i].Due, timers.Due)
		}
		for i := range min(len(own), len(promised)) {
			promised[i] = promised[i].Merge(own[i])
		}
		promised = append(promised, own[min(len(own), len(promised)):]...)
	}
	w.combine(promised, d.idleWriters(w, len(promised)), &d.progress)
	w.Firm = max(w.Firm, min(firm, w.Time))
	if w.handsOver {
		w.proveComplete(d.snapshot)
	}
	w.unapplied = slices.ContainsFunc(d.snapshot.Topics[topic], func(p Partition) bool { return p.Checkpoint.Input.Applied().Time < w.Time })
	return w
}

// revoke resets those of a sub-topology's committed watermarks that are no longer valid.
func (d idleness) revoke(promised []plan.Watermark, sub writingSub) {
	for i := range promised {
		latest := d.snapshot.latestTask(sub.sources, i)
		if latest.Promises != nil && latest.Graces != d.sub.Graces { // the task may have windows to close, see plan.GracesOf
			promised[i] = plan.Watermark{Time: plan.NoTime, Busy: true}
		}
		for _, feed := range sub.feeds { // the watermark doesn't account for a newly added partition
			if partitions := d.snapshot.Topics[feed]; i < len(partitions) && partitions[i].Unclaimed {
				promised[i].Time = plan.NoTime
			}
		}
	}
}

// idleWriters reports which of the tasks that write a topic are idle. A task is idle if, for every upstream source:
//
//   - its partition is idle, and
//   - its checkpoint has caught up with the other partitions' event time and with the upstream watermark. Until then, the
//     task may still close windows and fire timers, even without new records.
func (d idleness) idleWriters(w *written, writers int) []bool {
	idle := slices.Repeat([]bool{true}, writers)
	for _, source := range w.feeds {
		d.update(source)
		topic := source.FullName(d.app)
		reached := d.reached(source)
		for i, q := range d.quiet[topic] {
			m := &d.snapshot.Topics[topic][i].Checkpoint
			caughtUp := q.idle && m.Input.Reached >= reached
			idle[i] = idle[i] && caughtUp && (!source.Internal || d.written[topic].isIn(m.Input.Applied()))
		}
	}
	return idle
}

// isIn reports whether a reader's applied watermark is up to date, covering both the writers' time and the results
// they still hold.
func (w *written) isIn(applied plan.Watermark) bool {
	known := w.Watermark
	known.Time = applied.Time
	known.Busy = w.Busy || applied.Time < w.Greatest
	return applied.Time >= w.Time && applied.Merge(known) == applied
}

// combine advances the topic's watermark to the minimum over its writers. It skips idle writers, but only as far as
// the other writers had advanced at an earlier snapshot. watermark.Minimum.SkipIdle explains why.
func (w *written) combine(writers []plan.Watermark, idle []bool, p *plan.Progress) {
	if len(writers) == 0 {
		return
	}
	for len(w.remembered) < len(writers) {
		w.remembered = append(w.remembered, plan.NoTime)
	}
	all := writers[0]
	active := int64(math.MaxInt64)
	for i, writer := range writers {
		all = all.Merge(writer)
		if writer.Busy || !idle[i] {
			active = min(active, w.remembered[i])
		}
	}
	if active == math.MaxInt64 {
		active = plan.NoTime
		if !w.handsOver { // a downstream app advances by itself when it finds the topic idle
			active = slices.Max(w.remembered)
		}
	}
	if all.Due != 0 {
		active = min(active, all.Due-1)
	}
	maySkip := p.FedUntil >= min(w.rememberedAt, p.TakenAt) // the clock may have been set back
	if maySkip {
		all.Time = max(all.Time, active)
		w.rememberedAt = p.TakenAt
	}
	all.Time = max(all.Time, w.Time)
	w.Writers = plan.Writers{Watermark: all, Firm: w.Firm, Greatest: plan.NoTime, Slowest: -1}
	w.idle = !slices.Contains(idle, false)
	for i, writer := range writers {
		if maySkip {
			w.remembered[i] = writer.Time
		}
		w.Greatest = max(w.Greatest, writer.Time)
		if writer.Time >= w.Time && (w.Slowest < 0 || writer.Time < writers[w.Slowest].Time) {
			w.Slowest = int32(i)
		}
	}
}

// confirmed returns the greatest partition time that is committed in some stages' input topics.
func (s *Snapshot) confirmed(stages [][]string) (time int64) {
	for _, topic := range slices.Concat(stages...) {
		for i := range s.Topics[topic] {
			if clock := s.Topics[topic][i].Checkpoint.Input.Clock; clock != nil {
				time = max(time, clock.Time.Time)
			}
		}
	}
	return time
}

// underWay returns the topic's watermark for use further downstream. The result is marked busy as long as the
// watermark could release results without any new input.
func (w *written) underWay() plan.Watermark {
	watermark := w.Watermark
	watermark.Busy = w.Busy || w.Time < w.Greatest || w.unapplied
	return watermark
}

func (w *written) proveComplete(s *Snapshot) {
	next := roundUntil(s.fedUntil(w.stages...), s, w.stages)
	if proven := w.completing.advance(next, s, (*round).advance); proven != nil {
		w.complete = proven.until
	}
}
