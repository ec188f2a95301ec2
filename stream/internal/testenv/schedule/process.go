package schedule

import (
	"errors"
	"math"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/memory"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/engine/worker"
	"github.com/leatlog/leat/stream/internal/testenv/memcluster"
	"github.com/leatlog/leat/stream/report"
)

// never disables the workers' own intervals and timeouts, so that the schedule decides when they commit.
const never = 200 * 365 * 24 * time.Hour

var errSpins = errors.New("a worker never runs out of work")

// process is a group of workers that crash together and share one view of the app's progress. It implements
// [worker.Topics].
type process struct {
	*memcluster.Cluster
	world   *World
	app     *app
	workers []*Worker
	globals *memcluster.Globals
	// known is the progress delivered to the tasks, by sub-topology. inbox holds the reports that haven't been delivered
	// yet.
	known    []plan.Progress
	inbox    []*progress.Report
	receiver progress.Receiver
	identity uint64
	// follows is set while the process relies on reports from its app's first process, instead of reading snapshots.
	follows bool
}

// Worker is a worker of a [World].
type Worker struct {
	*memcluster.Host
	observer
	process *process
	// The worker acts with probability 1/slowness. starved is the number of upcoming chances to act that it will skip.
	slowness, starved int
}

// startApp distributes an app's tasks over workers in the given order, and the workers over processes.
func (w *World) startApp(a *app, processes, workers int, order []int) {
	tasks := make([][]plan.TaskID, workers)
	for i, n := range order {
		tasks[i%workers] = append(tasks[i%workers], a.cluster.Layout().Tasks[n])
	}
	first := len(w.processes)
	for range processes {
		w.processes = append(w.processes, &process{world: w, app: a})
	}
	a.leader = w.processes[first]
	for i := range workers {
		p := w.processes[first+i%processes]
		k := &Worker{process: p, observer: observer{world: w, tasks: tasks[i]}, slowness: pick(w.random, 1, 1, 2, 6)}
		k.rebuilds = a.cluster.Rebuild != nil
		p.workers = append(p.workers, k)
		w.workers = append(w.workers, k)
	}
	for _, p := range w.processes[first:] {
		p.start()
	}
}

// start starts the process with empty disks.
func (p *process) start() {
	w := p.world
	backend := memory.New()
	p.Cluster = p.app.cluster.View(w.limits())
	p.known = make([]plan.Progress, len(p.app.plan.SubTopologies))
	p.inbox = nil
	p.receiver = progress.Receiver{}
	p.identity = w.random.Uint64()
	p.follows = p != p.app.leader && !w.oneIn(3) && !p.Drain
	alignment := &worker.Alignment{Lead: pick(w.random, 0, 20, math.MaxInt32)}
	var err error
	p.globals, err = p.OpenGlobals(p.app.plan, backend)
	w.fail(err)
	p.Present = w.opts.Present
	for _, k := range p.workers {
		k.dropped = nil
		k.started = nil
		k.Host = p.NewHost(p.Configure(&worker.Config{
			ExactlyOnce: !w.opts.AtLeastOnce, Topics: p, Observer: &k.observer, Globals: p.globals.Readers,
			CommitInterval: never, TransactionTimeout: never, CheckpointInterval: never,
			FirstRead: w.opts.FirstRead,
			Sparing:   w.sparing, Alignment: alignment, CorrectionRows: 1 + int(w.seed%3),
			Now:         func() time.Time { return w.now },
			RestartTask: func(report.TaskFailure) bool { return false },
			Backend:     func(state.Spec) state.Backend { return backend },
			CacheBytes:  func() int { return w.CacheBytes },
			SortBytes:   func() int { return w.SortBytes },
		}))
		k.Fetch = k.fetch
		k.Appended = k.mayYield
		k.Open(k.tasks)
	}
}

func (p *process) stop() {
	for _, k := range p.workers {
		k.Lose()
	}
	p.world.fail(p.globals.Close())
}

// Progress implements worker.Topics.
func (p *process) Progress(sub int) plan.Progress { return p.known[sub] }

// poll takes a snapshot, unless the process follows another one. If late is set, it delivers at most the oldest
// pending report.
func (p *process) poll(late bool) {
	w := p.world
	if p.follows && !w.settling && w.oneIn(100) { // as if the reports had stopped
		p.follows = false
		p.inbox = nil
	}
	w.writeDue()
	w.fail(p.globals.Follow())
	p.Cluster.NoClock = w.opts.NoClock
	if p.follows {
		p.ReadCut(w.now)
	} else if p.Poll(w.now) {
		r := &progress.Report{From: p.identity, Progress: map[int]plan.Progress{}}
		for sub := range p.known {
			if measured := p.Cluster.Progress(sub); measured.Snapshots > 0 {
				if w.opts.NoClock {
					measured.Clock = plan.Clock{}
				}
				r.Progress[sub] = measured
			}
		}
		for _, to := range w.processes {
			if to == p || (to.follows && to.app.leader == p) {
				to.inbox = append(to.inbox, r)
			}
		}
	}
	n := len(p.inbox)
	if late {
		n = min(n, w.random.IntN(2))
	}
	for _, r := range p.inbox[:n] {
		p.receiver.Take(r, func(sub int, progress plan.Progress) { p.known[sub] = progress })
	}
	p.inbox = p.inbox[n:]
}

// Crash restarts the worker's process, discarding all uncommitted work.
func (k *Worker) Crash() {
	k.world.crashes++
	if k.world.opts.AtLeastOnce && k.world.oneIn(2) {
		k.world.fail(k.CrashInCommit())
	}
	k.process.stop()
	k.process.start()
}

// giveTask moves a task to another worker, as a rebalance does.
func (k *Worker) giveTask(to *Worker) {
	if len(k.tasks) == 0 || to == k || to.process.app != k.process.app {
		return
	}
	i := k.world.random.IntN(len(k.tasks))
	moved := []plan.TaskID{k.tasks[i]}
	k.Revoke(background, moved)
	to.Open(moved)
	k.tasks = slices.Delete(k.tasks, i, i+1)
	to.tasks = append(to.tasks, moved...)
	k.world.moves++
}

func (k *Worker) fetch(p client.Partition) int {
	w := k.world
	if w.settling {
		return math.MaxInt32
	}
	if w.slowness[p] == 0 {
		w.slowness[p] = pick(w.random, 1, 1, 1, 3, 20)
	}
	k.mayYield()
	if !w.oneIn(w.slowness[p]) || w.oneIn(6) {
		return 0
	}
	return 1 + w.random.IntN(w.chunk)
}

func (k *Worker) mayYield() {
	if !k.world.settling && k.world.oneIn(k.world.yieldOdds) {
		k.Yield()
	}
}

// act runs the worker for a few steps. A slow or starved worker may do nothing.
func (k *Worker) act() {
	w := k.world
	k.starved--
	if k.starved >= 0 || !w.oneIn(k.slowness) {
		return
	}
	for steps, worked := 1+w.random.IntN(2*len(k.tasks)+2), true; steps > 0 && worked; steps-- {
		for n := w.random.IntN(k.Calls() + 1); n > 0; n-- {
			k.RunCall(w.random.IntN(k.Calls()))
		}
		worked = k.step()
	}
	if w.opts.AtLeastOnce && w.oneIn(2) {
		k.Idle() // sends the output so far
	}
	if w.oneIn(w.commitOdds) {
		k.commit()
	}
}

// drain runs the worker until it has no more work, and commits. It reports whether the worker committed anything or
// is waiting for a retry.
func (k *Worker) drain() bool {
	w := k.world
	commits := k.world.commits
	var wait time.Duration
	for steps, worked := 0, true; worked && w.err == nil; steps++ {
		if steps == 1_000_000 {
			w.fail(errSpins)
		}
		worked = k.step()
		wait = 0
		for n := k.Calls(); n > 0; n-- {
			due := k.RunCall(w.random.IntN(k.Calls()))
			worked = worked || due == 0
			wait = max(wait, due)
		}
	}
	k.commit()
	for _, at := range k.retries {
		wait = max(wait, at.Sub(w.now))
	}
	w.now = w.now.Add(wait)
	return w.commits != commits || wait > 0
}

func (k *Worker) step() bool {
	worked, err := k.Step(background)
	k.world.fail(err)
	return worked
}

func (k *Worker) commit() {
	if slices.ContainsFunc(k.Tasks(), (*worker.Task).Dirty) {
		k.world.fail(k.Commit(background))
	}
}

// observer adds what a worker reports to the outcome.
type observer struct {
	worker.Unobserved
	world *World
	// rebuilds is set if the worker belongs to a rebuild. Its drops are ignored, because the serving program has already
	// counted them.
	rebuilds bool
	// tasks lists the worker's assigned tasks, and started lists the ones that are running.
	tasks, started []plan.TaskID
	// dropped holds the drops since the last commit. retries holds the time at which each failed task will resume.
	dropped []Drop
	retries map[plan.TaskID]time.Time
}

func (o *observer) OutOfOrder(string) { o.world.OutOfOrder++ }

func (o *observer) Dropped(operator string, reason plan.DropReason, _ error) {
	o.dropped = append(o.dropped, Drop{operator, reason})
	if reason == plan.DropClosed {
		o.world.Closed++
	}
}

func (o *observer) Warn(operator string, err error) {
	if e, ok := errors.AsType[*plan.DisorderError](err); ok && e.Kind == plan.BehindPromise {
		o.world.BehindPromise++
	}
	o.world.Warnings = append(o.world.Warnings, operator+": "+err.Error())
}

func (o *observer) Committed([]*worker.Task, map[client.Partition]checkpoint.Commit, time.Duration) {
	for _, d := range o.dropped {
		if !o.rebuilds {
			o.world.Dropped[d]++
		}
	}
	o.dropped = nil
	o.world.commits++
	o.world.watchRebuild()
}

func (o *observer) Started(t *worker.Task) {
	if slices.Contains(o.started, t.ID) { // the worker has returned to its last commit
		o.dropped = nil
	} else {
		o.started = append(o.started, t.ID)
	}
}

func (o *observer) Closed(id plan.TaskID) {
	o.started = slices.DeleteFunc(o.started, func(other plan.TaskID) bool { return other == id })
}

func (o *observer) Failed(id plan.TaskID, _ error, _ int, retryAt time.Time) {
	if o.retries == nil {
		o.retries = map[plan.TaskID]time.Time{}
	}
	o.retries[id] = retryAt
}
