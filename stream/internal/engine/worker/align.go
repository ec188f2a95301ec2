package worker

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/plan"
)

// Alignment keeps a process's tasks close together in event time while they work through a backlog. All workers in a
// process share one Alignment.
//
// Suppose that one partition holds half of all records. With equal time slices, the other tasks reach next month
// while that partition's task is still on today. An ordered operator downstream of a repartition can't use their
// records yet, and has to spill them to disk. So a task with a backlog pauses while it is too far ahead of another
// task in its sub-topology.
//
// Tasks wait only for a task that is actively processing a backlog, so a stuck or waiting task holds nobody back.
// Alignment is purely an optimization, and no result depends on it. It ignores tasks in other processes, which would
// require feedback through the cluster.
type Alignment struct {
	// Lead is how many records a sub-topology's tasks may run ahead in total, of each other or of their commits.
	// It should cover at least 100 ms of processing, or workers will end up waiting for each other's commits.
	Lead int

	mu    sync.Mutex
	rears map[*Worker]map[int]rear
}

// rear describes a sub-topology's slowest task: its event time, and the wall time at which it last processed records.
type rear struct {
	time     int64
	workedAt time.Time
}

const (
	// rearLasts is how long a slow task can hold others back without processing any records.
	rearLasts = 100 * time.Millisecond
	// alignPause is how often a worker checks whether a paused task can resume.
	alignPause = 5 * time.Millisecond
)

// exchange publishes a worker's slowest tasks, and returns the slowest across all workers, by sub-topology.
func (a *Alignment) exchange(w *Worker, own map[int]rear) map[int]rear {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.rears == nil {
		a.rears = map[*Worker]map[int]rear{}
	}
	a.rears[w] = own
	var all map[int]rear
	for _, rears := range a.rears {
		for sub, r := range rears {
			if all == nil {
				all = map[int]rear{}
			}
			if least, found := all[sub]; w.now.Sub(r.workedAt).Abs() < rearLasts && (!found || r.time < least.time) {
				all[sub] = r
			}
		}
	}
	maps.DeleteFunc(a.rears, func(_ *Worker, rears map[int]rear) bool { return len(rears) == 0 })
	return all
}

// aligned is a task's state for [Alignment].
type aligned struct {
	// aligns is set if the task feeds an ordered operator. pauses is set while the task is too far ahead.
	aligns, pauses bool
	// workedAt is the wall time at which the task last processed records.
	workedAt time.Time
	// times holds the last two samples of the task's event time, oldest first. A sample is taken whenever the task has
	// processed half of its share of Alignment.Lead. records is the record count at the latest sample.
	times   [2]int64
	records uint64
	// committedRecords is the record count at the last commit.
	committedRecords uint64
}

func sortsRepartition(s plan.Source) bool { return s.Internal && s.Ordered }

// feedsSorter reports whether an ordered operator reads a repartition topic that a sub-topology writes.
func feedsSorter(p *plan.Physical, sub *plan.SubTopology) bool {
	return slices.ContainsFunc(p.Sources(), func(source plan.Source) bool {
		return sortsRepartition(source) && slices.ContainsFunc(sub.Sinks, func(sink plan.Sink) bool { return sink.Internal && sink.Name == source.Name })
	})
}

// align decides which tasks pause in this step.
func (w *Worker) align() {
	if w.cfg.Alignment == nil {
		return
	}
	var own map[int]rear
	takesPart := func(t *Task) bool { return t.aligns && t.phase == running && t.awaitsRecords() }
	for _, t := range w.tasks {
		t.pauses = false
		if !takesPart(t) || w.now.Sub(t.workedAt).Abs() >= rearLasts {
			continue
		}
		if own == nil {
			own = map[int]rear{}
		}
		if least, found := own[t.Sub.ID]; !found || t.Operators.StreamTime() < least.time {
			own[t.Sub.ID] = rear{t.Operators.StreamTime(), t.workedAt}
		}
	}
	all := w.cfg.Alignment.exchange(w, own)
	for _, t := range w.tasks {
		if least, found := all[t.Sub.ID]; found && takesPart(t) {
			t.pauses = min(t.times[0], t.Operators.StreamTime()) > least.time
		}
	}
}

// noteWork updates the alignment state after the task has processed records.
func (t *Task) noteWork() {
	if !t.aligns {
		return
	}
	t.workedAt = t.worker.cfg.Now()
	if records := t.Operators.Records(); records-t.records >= t.halfLead() {
		t.times = [2]int64{t.times[1], t.Operators.StreamTime()}
		t.records = records
	}
}

// halfLead returns half of the task's share of Alignment.Lead.
func (t *Task) halfLead() uint64 {
	return uint64(t.worker.cfg.Alignment.Lead / 2 / int(t.Operators.Tasks()))
}

// holdsUpSorters reports whether the task has processed too many input records since its last commit. The sorters
// downstream see its output and its watermark only after a commit, and must meanwhile keep all that the other writers
// commit.
func (t *Task) holdsUpSorters() bool {
	return t.aligns && t.Running() && t.Operators.Records()-t.committedRecords >= t.halfLead()
}
