package sim

import (
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/progress"
	"github.com/leatlog/leat/internal/engine/symptom"
	"github.com/leatlog/leat/stream/report"
)

// Each process looks for stalls with the code of a real one. The simulator checks that with a much simpler rule: if the input of a task waits
// and the task has committed none of it for a long time, its process must report a stall. Once the app is at rest, it must report none.

const (
	// patience is short, because few faults last for the default.
	patience   = 1500 * time.Millisecond
	watchEvery = patience / 6
)

// stallWatch has what a process knows about its tasks.
type stallWatch map[plan.TaskID]*watchedTask

type watchedTask struct {
	symptom.Task
	// still is the time for which its input has waited while progress has had this value.
	progress int64
	still    time.Duration
	// opening is the time for which it has not run.
	opening time.Duration
	// reported is set if the process has reported a stall since the last progress. A real one lists that for a while.
	reported bool
}

func (w stallWatch) of(id plan.TaskID) *watchedTask {
	if w[id] == nil {
		w[id] = &watchedTask{Task: symptom.Task{ID: id}}
	}
	return w[id]
}

// watchStalls runs until the process ends.
func (p *appProcess) watchStalls() {
	a := p.app
	finder := symptom.NewStalls(a.plan, symptom.Limits{Patience: patience, Commit: a.commitInterval, Session: memberSession, Idle: progress.DefaultLimits.Idle})
	for ; !p.gone; p.life.s.sleep(watchEvery) {
		work := &symptom.Process{Joining: !p.member.joined, Offsets: a.offsets(p.cfg.Now())}
		for _, id := range a.layout.Tasks {
			t := p.watch.of(id)
			if _, placed := p.placement[id]; !placed || p.stopping {
				t.still = 0
				t.opening = 0
				continue
			}
			t.Topics = a.layout.Reads(a.plan, appName, id)
			work.Tasks = append(work.Tasks, t.Task)
		}
		stalls := finder.Observe(p.cfg.Now(), work)
		if len(stalls) > 0 && len(p.stalls) == 0 {
			a.c.say("process %s reports a stall: %s", p.name, stalls[0].Why)
		}
		p.stalls = stalls
		for _, t := range work.Tasks {
			p.checkStall(p.watch.of(t.ID), work.Offsets.Topics)
		}
	}
}

// offsets returns the offsets as the checks know them, so that looking for stalls does not change what happens.
func (a *streamApp) offsets(now time.Time) symptom.Offsets {
	o := symptom.Offsets{At: now, Topics: map[string][]symptom.Partition{}}
	for _, tp := range a.partitions() {
		committed := max(0, a.seen[tp].Offset)
		end := max(committed, a.c.checks.partition(tp).end)
		o.Topics[tp.topic] = append(o.Topics[tp.topic], symptom.Partition{End: end, Stable: end, Lag: end - committed})
	}
	return o
}

// checkStall reports a task that stands still without a problem. In front of ordered operators, records may wait for their turn as
// long as any partition moves, and then for the idle time.
func (p *appProcess) checkStall(t *watchedTask, topics map[string][]symptom.Partition) {
	a := p.app
	limit := 4*patience + 2*a.commitInterval
	ordered := (t.Standing != nil && t.Standing.Ahead) || slices.ContainsFunc(a.plan.Of(t.ID).Sources, func(s plan.Source) bool { return s.Ordered })
	var moved, lag int64
	for _, topic := range t.Topics {
		moved += topics[topic][t.ID.Partition].Done()
		lag += topics[topic][t.ID.Partition].Lag
	}
	if ordered {
		limit += progress.DefaultLimits.Idle
		for _, partitions := range topics {
			for _, offsets := range partitions {
				moved += offsets.End + offsets.Done()
			}
		}
	}
	// A process has more patience with calls and with stores that are written to disk.
	excused := (t.Standing != nil && t.Standing.Blocked) ||
		(len(t.Restores) > 0 && !slices.ContainsFunc(t.Restores, func(r report.RestoreProgress) bool { return r.Restored < r.Total }))
	t.opening += watchEvery
	if t.Standing != nil {
		t.opening = 0
	}
	if t.opening == 0 || t.opening > 2*patience { // each attempt to open the task may take that long
		t.still += watchEvery
	}
	if moved != t.progress || lag == 0 || excused {
		t.progress = moved
		t.still = 0
		t.reported = false
	}
	t.reported = t.reported || len(p.stalls) > 0
	if t.still < limit {
		return
	}
	t.still = 0
	if !t.reported {
		a.c.fail("I9: task %v of process %s has committed none of %d waiting offsets for %v, and the process reports no stall: %+v", t.ID, p.name, lag, limit, t.Standing)
	}
	t.reported = false
	a.c.stats.StallsReported++
}
