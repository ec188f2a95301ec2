package appsim

import (
	"context"
	"slices"
	"time"

	"github.com/leatlog/leat/broker/brokersim"
	kafka "github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/worker"
	"github.com/leatlog/leat/stream/report"
)

// appWorker runs a real engine worker under the simulator's scheduler. It implements [worker.Host] and
// [worker.Cluster].
type appWorker struct {
	*worker.Worker
	p    *appProcess
	name string // its transactional id

	wake     *brokersim.Bell
	posted   []func() // functions to run before the next step
	ctx      context.Context
	cancel   context.CancelFunc
	producer *appProducer // nil until ReplaceProducer is first called
	busy     bool         // false while the worker waits for work
	stopped  bool
}

func (p *appProcess) newWorker(name string) *appWorker {
	w := &appWorker{p: p, name: name, wake: p.s.NewBell()}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	w.Worker = worker.New(p.cfg, w, w, p.app.c.Logger(name))
	p.life.Go(w.run)
	return w
}

// run is the worker's main loop. It alternates between running posted functions and stepping the worker.
func (w *appWorker) run() {
	l := w.p.life
	s := w.p.s
	var yieldAt time.Time
	for {
		w.busy = true
		for len(w.posted) > 0 {
			f := w.posted[0]
			w.posted = w.posted[1:]
			f()
		}
		if w.stopped {
			w.wake.Wait()
			continue
		}
		if at := w.NextCommit(); !at.Equal(yieldAt) {
			yieldAt = at
			l.After(at.Sub(w.p.cfg.Now()), w.Yield)
		}
		worked, err := w.Step(w.ctx)
		switch {
		case err != nil:
			w.p.fail(w, err)
			w.wake.Wait()
		case worked:
			s.Sleep(s.Between(10*time.Microsecond, time.Millisecond)) // a step takes time
		default:
			stop := l.AfterFunc(max(time.Millisecond, w.Idle().Sub(w.p.cfg.Now())), w.wake.Ring)
			w.busy = false
			w.wake.Wait()
			stop()
		}
	}
}

// post schedules f to run on the worker after its current step.
func (w *appWorker) post(f func()) {
	w.posted = append(w.posted, f)
	w.Yield()
	w.wake.Ring()
}

// interrupt cancels the worker's current operation.
func (w *appWorker) interrupt() {
	w.cancel()
	if w.producer != nil {
		w.producer.changed.Ring()
	}
}

// tasks returns the worker's tasks. It is safe to call while the worker is closing some of them.
func (w *appWorker) tasks() (list []*worker.Task) {
	for _, t := range w.Tasks() {
		if t != nil {
			list = append(list, t)
		}
	}
	return list
}

// Start implements worker.Host.
func (w *appWorker) Start(work func()) worker.Job {
	return w.p.startJob(func() {
		work()
		w.wake.Ring()
	})
}

// Call implements worker.Host.
func (w *appWorker) Call(ctx context.Context, call plan.Call, done func(error)) {
	if call.Slot != nil { // concurrency limits across tasks aren't simulated, so always grant the slot
		call.Slot.Grant(0)
	}
	w.p.life.GoAfter(call.Delay, func() {
		if ctx.Err() != nil {
			return
		}
		within, cancel := w.p.timeout(ctx, call.Timeout)
		defer cancel()
		err := call.Run(within)
		w.posted = append(w.posted, func() { done(err) })
		w.wake.Ring()
	})
}

// Jitter implements worker.Host.
func (w *appWorker) Jitter() float64 { return w.p.s.Random.Float64() }

// Fenced implements worker.Host.
func (w *appWorker) Fenced() {
	w.p.app.c.stats.WorkersFenced++
	w.p.fenced = true
}

// job implements worker.Job.
type job struct {
	done  bool
	ended *brokersim.Bell
}

func (p *appProcess) startJob(work func()) *job {
	j := &job{ended: p.s.NewBell()}
	p.life.Go(func() {
		work()
		j.done = true
		j.ended.Ring()
	})
	return j
}

func (j *job) Done() bool { return j.done }

func (j *job) Wait() {
	for !j.done {
		j.ended.Wait()
	}
}

// appObserver collects worker statistics, and reports events that should never occur as violations.
type appObserver struct {
	worker.Unobserved
	p *appProcess
}

func (o appObserver) Restoring(id plan.TaskID, store string, restored, total int64) {
	t := o.p.watch.of(id)
	t.Restores = slices.DeleteFunc(t.Restores, func(r report.RestoreProgress) bool { return r.Store == store })
	t.Restores = append(t.Restores, report.RestoreProgress{Store: store, Restored: restored, Total: total})
	t.still = 0
}

func (o appObserver) Started(t *worker.Task) {
	o.p.app.c.stats.TasksStarted++
	watched := o.p.watch.of(t.ID)
	watched.Standing = t.Standing()
	watched.Restores = nil
}

func (o appObserver) Measure(t *worker.Task) {
	watched := o.p.watch.of(t.ID)
	watched.Standing = t.Standing()
	watched.Standings++
}

func (o appObserver) Closed(id plan.TaskID) {
	t := o.p.watch.of(id)
	t.Standing = nil
	t.Standings = 0
	t.Restores = nil
}

func (o appObserver) Failed(id plan.TaskID, err error, attempts int, retryAt time.Time) {
	o.p.app.c.stats.TasksFailed++
	o.p.watch.of(id).Failure = &report.FailureHealth{Error: err.Error(), Attempts: attempts, RetryAt: retryAt}
}

func (o appObserver) Recovered(id plan.TaskID) { o.p.watch.of(id).Failure = nil }

func (o appObserver) Dropped(operator string, reason plan.DropReason, err error) {
	if !o.p.app.program.mayDrop(operator, reason, err) {
		o.p.app.c.Fail("I7: operator %s has dropped a record: %s, %v", operator, reason, err)
	}
}

func (o appObserver) OutOfOrder(topic string) {
	if o.p.app.program.needsOrder() {
		o.p.app.c.Fail("I7: a record of %s has come after its turn", topic)
	}
}

func (o appObserver) Lost(p kafka.Partition, from, to int64) {
	o.p.app.c.Fail("I7: the app has skipped the offsets %d to %d of %v", from, to, p)
}

func (o appObserver) Reset(topic string, err error) {
	o.p.app.c.Fail("I7: the app has reset topic %s: %v", topic, err)
}
