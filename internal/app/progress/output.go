package progress

import (
	"math"
	"slices"

	"github.com/leatlog/leat/internal/app/plan"
)

// output follows all tasks of the app that write a topic for other apps, see [plan.Handover]. Each task commits one watermark for it,
// so the work is linear in the number of tasks.
type output struct {
	topic string
	// stages has the topics in front of all writers, and complete is the proof for OutputProgress.Complete that is in progress, or nil.
	stages   [][]string
	complete *round
	// remembered has the times of the writers at the previous snapshot, by partition.
	remembered []int64
	progress   plan.OutputProgress
}

// outputsOf returns an element for each sink of a sub-topology, which is nil unless it hands over. The result is nil if none does.
func outputsOf(p *plan.Physical, app string, sub *plan.SubTopology) (outputs []*output) {
	for i, sink := range sub.Sinks {
		if !sink.HandsOver {
			continue
		}
		if outputs == nil {
			outputs = make([]*output, len(sub.Sinks))
		}
		outputs[i] = &output{topic: sink.Name, progress: plan.OutputProgress{Watermark: plan.NoTime}}
		for _, id := range p.FlowOrder() {
			if slices.ContainsFunc(p.SubTopologies[id].Sinks, func(s plan.Sink) bool { return s.HandsOver && s.Name == sink.Name }) {
				outputs[i].stages = append(outputs[i].stages, p.Upstream(app, id, func(plan.Source) bool { return true })...)
			}
		}
	}
	return outputs
}

// observeOutputs returns [plan.Progress.Outputs].
func (d idleness) observeOutputs() (list []plan.OutputProgress) {
	for _, o := range d.outputs {
		if o == nil {
			list = append(list, plan.OutputProgress{})
			continue
		}
		if r := o.complete; r != nil && r.advance(d.snapshot) {
			o.progress.Complete, o.complete = r.first.Began, nil
		}
		if r := (&round{first: d.snapshot, stages: o.stages, targets: d.snapshot}); o.complete == nil && r.advance(d.snapshot) {
			o.progress.Complete = d.snapshot.Began
		} else if o.complete == nil {
			o.complete = r
		}
		o.follow(d.promises(o.topic), d.writersOf(o.topic))
		list = append(list, o.progress)
	}
	return list
}

// follow moves the watermark to the least one of the writers. It passes those that are idle by the rule of watermark.Minimum.SkipIdle,
// with the times that the others had at the previous snapshot.
func (o *output) follow(writers []plan.Watermark, idle []bool) {
	all, active := int64(math.MaxInt64), int64(math.MaxInt64)
	for i, w := range writers {
		if i == len(o.remembered) {
			o.remembered = append(o.remembered, plan.NoTime)
		}
		if w.Busy || i >= len(idle) || !idle[i] {
			active = min(active, o.remembered[i])
		}
		all, o.remembered[i] = min(all, w.Time), w.Time
	}
	for _, time := range []int64{all, active} {
		if time != math.MaxInt64 {
			o.progress.Watermark = max(o.progress.Watermark, time)
		}
	}
}

// promises returns the committed watermarks of the writers of a topic. The sinks of all tasks with one partition count as one writer.
func (d idleness) promises(topic string) (writers []plan.Watermark) {
	for i := range d.plan.SubTopologies {
		sub, nth := &d.plan.SubTopologies[i], -1
		for _, sink := range sub.Sinks {
			if !sink.HandsOver {
				continue
			}
			if nth++; sink.Name != topic {
				continue
			}
			tasks := 0
			for _, feed := range sink.Feeds {
				tasks = max(tasks, len(d.snapshot.Topics[sub.Sources[feed].FullName(d.app)]))
			}
			for task := range tasks {
				if task == len(writers) {
					writers = append(writers, plan.Watermark{Time: math.MaxInt64})
				}
				w := d.lastCommit(sub, task).Promises.At(nth)
				writers[task] = plan.Watermark{Time: min(writers[task].Time, w.Time), Busy: writers[task].Busy || w.Busy}
			}
		}
	}
	return writers
}

// lastCommit returns the newest metadata of a task. A commit has only the offsets that have changed.
func (d idleness) lastCommit(sub *plan.SubTopology, task int) *plan.CommitMetadata {
	last := &plan.CommitMetadata{}
	for _, source := range sub.Sources {
		if partitions := d.snapshot.Topics[source.FullName(d.app)]; task < len(partitions) && partitions[task].Metadata.Commits > last.Commits {
			last = &partitions[task].Metadata
		}
	}
	return last
}
