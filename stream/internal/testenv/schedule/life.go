package schedule

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/cut"
)

// This file implements restarts and drains of the first app.

// restart stops the first app, calls change, and starts the app again.
func (w *World) restart(change func(*app)) {
	a := w.apps[0]
	w.stopApp(a)
	change(a)
	if w.err == nil {
		w.startWithRandomWorkers(a)
	}
}

// stopApp stops all of an app's processes, some with a last commit.
func (w *World) stopApp(a *app) {
	w.workers = slices.DeleteFunc(w.workers, func(k *Worker) bool {
		if k.process.app == a && w.oneIn(2) {
			k.commit()
		}
		return k.process.app == a
	})
	w.processes = slices.DeleteFunc(w.processes, func(p *process) bool {
		if p.app == a {
			p.stop()
		}
		return p.app == a
	})
}

// Drain lets the first app drain, and restarts it as usual.
func (w *World) Drain() {
	w.drain()
	w.restart(func(a *app) { a.cluster.Drain = false })
}

// beginDrain starts a drain. A single process switches to draining in place, as it would on shutdown. Multiple
// processes are restarted with Config.Drain.
func (w *World) beginDrain() {
	a := w.apps[0]
	if slices.ContainsFunc(w.processes, func(p *process) bool { return p.app == a && p != a.leader }) {
		w.restart(func(a *app) { a.cluster.Drain = true })
		return
	}
	for _, k := range a.leader.workers {
		k.commit()
		w.fail(k.BeginDrain(background))
	}
	a.cluster.Drain = true
	a.leader.Drain = true
}

func (w *World) drain() {
	w.beginDrain()
	a := w.apps[0]
	for rounds := w.random.IntN(40); rounds > 0 && w.err == nil; rounds-- {
		w.Round()
	}
	for waits := 0; w.err == nil; waits++ {
		w.Settle(0)
		s, horizons := a.cluster.Snapshot(w.now).Draining(a.plan, a.id)
		waiting, drained := s.Drained(a.cluster.Manifest)
		unread := cut.Remaining(a.cluster.Targets, a.cluster.Offsets())
		if drained && unread == 0 {
			return
		}
		w.now = w.now.Add(w.drainPause())
		if waits == 20 {
			w.fail(fmt.Errorf("the drain has stalled at the horizons %d, with records in %v and %d before its targets", horizons, waiting, unread))
		}
	}
}

// live performs the deploy and the drain requested in Options, if they are due. The drain happens with probability
// 1/odds. If odds is 1, both are forced. p is the plan passed to [Run].
func (w *World) live(p *plan.Physical, odds int) {
	if w.opts.Former != nil && w.err == nil {
		w.deployIfDue(p, odds == 1)
	}
	if w.opts.Drain && w.err == nil && w.oneIn(odds) {
		w.opts.Drain = false
		w.Drain()
	}
}
