package appsim

import (
	"slices"
	"time"

	"github.com/leatlog/leat/broker/brokersim"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/health/symptom"
	"github.com/leatlog/leat/stream/report"
)

// Each simulated process runs the production stall detector, which the simulator checks against a much simpler rule.
// If a task has pending input and commits none of it for a long time, its process must report a stall. Once the app
// is idle, no process may report one.

const (
	// patience is how long a task may be stuck before it counts as stalled. Few simulated faults would outlast the
	// production default, so this is shorter.
	patience   = 1500 * time.Millisecond
	watchEvery = patience / 6
)

// stallWatch holds a process's stall detection state for each task.
type stallWatch map[plan.TaskID]*watchedTask

type watchedTask struct {
	symptom.Task
	// progress sums the offsets processed at the last check. still is how long that sum has stayed the same while input
	// was pending.
	progress int64
	still    time.Duration
	// opening is how long the task has been waiting to start.
	opening time.Duration
	// reported is set if the process has reported a stall since the task last made progress. A real process keeps such a
	// report visible for a while.
	reported bool
}

func (w stallWatch) of(id plan.TaskID) *watchedTask {
	if w[id] == nil {
		w[id] = &watchedTask{Task: symptom.Task{ID: id}}
	}
	return w[id]
}

// watchStalls runs the stall detector periodically until the process exits.
func (p *appProcess) watchStalls() {
	a := p.app
	limits := symptom.Limits{Patience: patience, Commit: a.commitInterval, Session: brokersim.SessionTimeout, Idle: progress.DefaultLimits.Idle}
	finder := symptom.NewStalls(a.plan, limits)
	for ; !p.gone; p.s.Sleep(watchEvery) {
		work := &symptom.Process{Joining: !p.member.Joined(), Offsets: a.offsets(p.cfg.Now())}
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
			a.c.Say("process %s reports a stall: %s", p.name, stalls[0].Why)
		}
		p.stalls = stalls
		for _, t := range work.Tasks {
			p.checkStall(p.watch.of(t.ID), work.Offsets.Topics)
		}
	}
}

// offsets returns the checker's view of the offsets. It sends no requests, so stall detection doesn't affect the run.
func (a *streamApp) offsets(now time.Time) symptom.Offsets {
	o := symptom.Offsets{At: now, Topics: map[string][]symptom.Partition{}}
	for _, tp := range a.group.Partitions() {
		committed := max(0, a.group.LastSeen(tp).Offset)
		end := max(committed, a.c.CommittedEnd(tp))
		o.Topics[tp.Topic] = append(o.Topics[tp.Topic], symptom.Partition{End: end, Stable: end, Lag: end - committed})
	}
	return o
}

// checkStall fails the run if a task is stuck and its process hasn't reported a stall. Tasks with ordered operators
// get more slack: their records may wait as long as any partition is advancing, plus the idle timeout.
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
	// The detector allows more time for external calls, and for writing restored stores to disk.
	excused := (t.Standing != nil && t.Standing.Blocked) ||
		(len(t.Restores) > 0 && !slices.ContainsFunc(t.Restores, func(r report.RestoreProgress) bool { return r.Restored < r.Total }))
	t.opening += watchEvery
	if t.Standing != nil {
		t.opening = 0
	}
	if t.opening == 0 || t.opening > 2*patience { // don't count the time that an attempt to open the task may take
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
		a.c.Fail("I9: task %v of process %s has committed none of %d waiting offsets for %v, and the process reports no stall: %+v", t.ID, p.name, lag, limit, t.Standing)
	}
	t.reported = false
	a.c.stats.StallsReported++
}
