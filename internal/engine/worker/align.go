package worker

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
)

// Alignment keeps the tasks of a process near each other in event time while they work off a backlog.
//
// Suppose that one partition has half of all records. With equal time slices, the other tasks reach next month while this one is still at
// today. If an ordered operator follows behind a repartition, it can use none of their records yet, and has to spill them to disk. So a task
// with a backlog pauses while it is too far ahead of another one of its sub-topology.
//
// It pauses only for a task that has just processed records and has more. A task that is stuck, or waits for the one that pauses, holds
// nobody back. So this is no more than a preference, and no result depends on it. Tasks in other processes are not considered, because that
// would need feedback through the cluster.
//
// The workers of a process share one Alignment.
type Alignment struct {
	// Lead is the number of records by which all tasks of a sub-topology together may be ahead. Less than a tenth of a second of
	// records would make workers wait for each other's commits.
	Lead int

	mu    sync.Mutex
	rears map[*Worker]map[int]rear
}

// rear is the event time of the slowest task of a sub-topology, and the wall time at which that has last processed records.
type rear struct {
	time     int64
	workedAt time.Time
}

const (
	// rearLasts is the time after which a task that has not processed a record no longer makes others pause.
	rearLasts = 100 * time.Millisecond
	// alignPause is the time after which a worker looks again whether a task can continue.
	alignPause = 5 * time.Millisecond
)

// exchange takes the rears of a worker, and returns those of all workers.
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

// aligned is what a task needs for the alignment.
type aligned struct {
	// aligns is set if an ordered operator reads what the task writes, and pauses while the task is too far ahead.
	aligns, pauses bool
	// workedAt is the wall time at which it has last processed records.
	workedAt time.Time
	// times are the event times that it had when it had last processed another half of its lead, the latest one last. records is its
	// number of records at that moment.
	times   [2]int64
	records uint64
}

// feedsSorter reports whether an ordered operator reads a repartition topic that a sub-topology writes.
func feedsSorter(p *plan.Physical, sub *plan.SubTopology) bool {
	return slices.ContainsFunc(p.SubTopologies, func(reader plan.SubTopology) bool {
		return slices.ContainsFunc(reader.Sources, func(source plan.Source) bool {
			return source.Internal && source.Ordered && slices.ContainsFunc(sub.Sinks, func(sink plan.Sink) bool { return sink.Internal && sink.Name == source.Name })
		})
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

// noteWork follows each call in which the task has processed records.
func (t *Task) noteWork() {
	if !t.aligns {
		return
	}
	t.workedAt = t.worker.cfg.Now()
	half := t.worker.cfg.Alignment.Lead / 2 / int(t.Operators.Tasks())
	if records := t.Operators.Records(); records-t.records >= uint64(half) {
		t.times = [2]int64{t.times[1], t.Operators.StreamTime()}
		t.records = records
	}
}
