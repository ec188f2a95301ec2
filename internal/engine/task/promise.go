package task

import (
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/mutant"
)

// This file passes watermarks from task to task. A writer commits one for each topic, and a reader gets their minimum with its
// [plan.Progress]. Package watermark explains the design.

// Sparing limits what watermarks cost the cluster. The zero value commits each change, and writes no watermark records.
type Sparing struct {
	// PausePerTask times the number of tasks of the sub-topology, but at most longestPause, is the time from a commit to one that only
	// passes a later watermark on. So these commits do not get more frequent with more tasks. The delay is hardly noticed: a
	// task makes them only if it has had no record for that long, and then the watermark is that far behind anyway.
	PausePerTask time.Duration
	// RecordsPerMark is the number of records for a repartition topic of which one has a watermark record in front of it. Without these, a
	// reader with a long backlog would learn of no watermark before its end.
	RecordsPerMark int
}

// DefaultSparing is that of an app.
var DefaultSparing = Sparing{PausePerTask: 10 * time.Millisecond, RecordsPerMark: 1000}

const longestPause = 5 * time.Second

// hasWriters reports whether the queue gets its watermark from the tasks that write a repartition topic.
func (q *queue) hasWriters() bool { return q.source.Internal && q.source.Timed }

// applied returns the watermark of these. It is also busy while it is behind one of them, because it moves there even if no further
// record comes.
func (q *queue) applied() plan.Watermark {
	w := q.writers.Watermark
	w.Busy = w.Busy || w.Time < q.writers.Greatest
	return w
}

// followWriters takes a watermark that holds from an offset on, or -1. It reports whether that of the queue has changed. If the task has
// not read that far, it keeps the oldest one that it has not reached, because newer ones can always be further ahead.
func (q *queue) followWriters(latest plan.Writers, from int64) bool {
	before := q.applied()
	apply := func(w plan.Writers, from int64) bool {
		if from < 0 || q.rereads() || q.read() < from && !mutant.Is(mutant.WatermarkBeforeRecords) {
			return false
		}
		w.Time = max(w.Time, q.writers.Time) // another process, or an earlier run, may have passed idle writers
		q.writers, q.aheadAt = w, -1
		return true
	}
	if apply(q.ahead, q.aheadAt); !apply(latest, from) && q.aheadAt < 0 {
		q.ahead, q.aheadAt = latest, from
	}
	return q.applied() != before
}

// isWriter reports whether the task has records for a sink whose topic needs watermarks.
func (t *Task) isWriter(sink int) bool {
	return slices.ContainsFunc(t.cfg.Sub.Sinks[sink].Feeds, func(source int) bool { return t.queues[source].reads })
}

// promise returns the watermark of the topic of a sink that promises. It never goes back, although the operators of a new run
// may have to find out again which partitions are idle.
func (t *Task) promise(sink int) plan.Watermark {
	topic, w := t.sinks[sink].topic, t.processor.Watermark(sink)
	for other := sink + 1; other < len(t.sinks); other++ {
		if t.sinks[other].topic == topic && t.isWriter(other) {
			w = w.Merge(t.processor.Watermark(other))
		}
	}
	if t.cfg.Sub.Sinks[sink].HandsOver { // other apps get nothing else
		w = plan.Watermark{Time: w.Time, Busy: w.Busy}
	}
	committed, _ := t.promised.For(topic)
	w.Time = max(w.Time, committed.Time)
	return w
}

// promises returns [checkpoint.Task.Promises]. It follows a flush.
func (t *Task) promises() (all checkpoint.Promises) {
	if t.processor == nil {
		return t.promised
	}
	for i := range t.sinks {
		if t.sinks[i].promises {
			all = all.With(t.sinks[i].topic, t.promise(i))
		}
	}
	return all
}

// due returns [plan.Holder.Due].
func (t *Task) due() int64 {
	if holder, ok := t.processor.(plan.Holder); ok {
		return holder.Due()
	}
	return 0
}

// owesWatermarks reports whether a task that has nothing else to commit must do so because of its watermarks. The last task of a
// topology rarely has to, so a record that closes no window wakes no other partition.
func (t *Task) owesWatermarks() bool {
	if !t.follows || t.followed == 0 || !t.punctuated {
		return false
	}
	now, soon, promises, feedsTasks := false, false, false, false
	for i := range t.sinks {
		if s := &t.sinks[i]; s.promises {
			w := t.promise(i)
			committed, _ := t.promised.For(s.topic)
			soon = soon || w != committed
			committed.Time = w.Time
			now, promises, feedsTasks = now || w != committed, true, feedsTasks || !t.cfg.Sub.Sinks[i].HandsOver
		}
	}
	p := t.cfg.Progress()
	for _, i := range t.inputs {
		if q := &t.queues[i]; q.hasWriters() && q.applied() != q.committedApplied {
			// Others wait for this commit to learn that the task is idle, or that it has emitted what was due.
			now = now || promises && ofPartition(t, p.Inputs[i].Idle, false) || q.committedDue != 0 && q.committedDue <= q.writers.Time
			soon = soon || feedsTasks
		}
	}
	pause := min(longestPause, t.cfg.Sparing.PausePerTask*time.Duration(t.Tasks()))
	waited := t.cfg.WallTime() - t.committedAt
	return now || soon && (waited >= pause.Milliseconds() || waited < 0 || p.Ended || p.Draining)
}

// mark sometimes writes a watermark record in front of the next record of a sink, see [Sparing.RecordsPerMark].
func (t *Task) mark(sink int, partition int32) error {
	s, every := &t.sinks[sink], t.cfg.Sparing.RecordsPerMark
	if !s.promises || every == 0 || t.cfg.Sub.Sinks[sink].HandsOver {
		return nil
	}
	if s.unmarked++; s.unmarked < every || s.output.Watermark == plan.NoTime {
		return nil
	}
	s.unmarked = 0
	return s.out.Append(partition, s.output.Watermark, nil, nil, plan.WatermarkHeaders(s.output.Watermark))
}
