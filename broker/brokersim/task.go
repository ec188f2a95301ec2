package brokersim

import (
	"iter"
	"runtime"
	"slices"
	"time"
)

// task is a goroutine that the scheduler controls. Only one task runs at a time, which makes even blocking code
// deterministic. Tasks are coroutines built on iter.Pull, which switches much faster than a channel. Finished tasks
// are reused, so that their stacks don't have to grow again.
type task struct {
	s     *Scheduler
	life  *Life
	run   func()
	waits int // changes whenever the task blocks or resumes, so that stale wake-ups can be ignored
	goOn  func()

	next  func() (struct{}, bool)
	yield func(struct{}) bool
	stop  func()
}

// Go starts f as a task after a short random delay.
func (l *Life) Go(f func()) { l.GoAfter(l.s.Between(0, 20*time.Microsecond), f) }

// GoAfter starts f as a task after d.
func (l *Life) GoAfter(d time.Duration, f func()) {
	l.After(d, func() {
		t := l.s.newTask()
		t.life = l
		t.run = f
		l.tasks = append(l.tasks, t)
		t.resume()
	})
}

// newTask returns an idle task.
func (s *Scheduler) newTask() *task {
	if last := len(s.idle) - 1; last >= 0 {
		t := s.idle[last]
		s.idle = s.idle[:last]
		return t
	}
	t := &task{s: s}
	t.goOn = t.resume
	t.next, t.stop = iter.Pull(t.work)
	return t
}

// work runs functions until the simulation ends, or the task is killed.
func (t *task) work(yield func(struct{}) bool) {
	t.yield = yield
	defer func() {
		if t.run != nil {
			// The task was killed with runtime.Goexit, which iter.Pull would propagate to the caller of next. Yield instead, and
			// let a separate goroutine call stop.
			t.run = nil
			yield(struct{}{})
		}
	}()
	for ok := true; ok; ok = yield(struct{}{}) {
		t.guarded()
		if n := slices.Index(t.life.tasks, t); n >= 0 {
			t.life.tasks = slices.Delete(t.life.tasks, n, n+1)
		}
		t.life = nil
		t.run = nil
		t.s.idle = append(t.s.idle, t)
	}
}

func (t *task) guarded() {
	defer t.s.guard()
	t.run()
}

// resume runs the task until it waits or ends.
func (t *task) resume() {
	before := t.s.current
	t.s.current = t
	killed := t.life.dead
	t.next()
	if killed {
		go t.stop()
	}
	t.s.current = before
}

// Park passes a wake function to arm, and blocks the current task until wake is called.
func (s *Scheduler) Park(arm func(wake func())) {
	t := s.current
	if t == nil {
		panic("sim: blocking call outside of a task")
	}
	if t.life.dead {
		runtime.Goexit() // the task was killed, so its deferred functions must not block
	}
	t.waits++
	now := t.waits
	arm(func() {
		if t.waits == now {
			t.waits++
			t.life.After(0, t.goOn)
		}
	})
	t.yield(struct{}{})
	if t.life.dead {
		runtime.Goexit()
	}
}

// wait implements scheduling.Runtime.Wait. A task never sees its node stop, because it is killed first.
func (s *Scheduler) wait(start func(wake func())) bool {
	s.Park(start)
	return true
}

// Sleep blocks the current task.
func (s *Scheduler) Sleep(d time.Duration) {
	s.Park(func(wake func()) { s.After(d, wake) })
}

// end kills all processes and tasks, whose goroutines would otherwise keep the cluster in memory.
func (s *Scheduler) end() {
	for len(s.lives) > 0 {
		s.lives[0].Kill()
	}
	for _, t := range s.idle {
		t.stop()
	}
	s.idle = nil
}

// Bell lets one task wait for a signal. It implements replica.Bell.
type Bell struct {
	s    *Scheduler
	rung bool
	wake func()
}

// NewBell returns a bell that hasn't rung.
func (s *Scheduler) NewBell() *Bell { return &Bell{s: s} }

// Ring wakes the waiting task. If no task is waiting, the next Wait will return at once.
func (b *Bell) Ring() {
	b.rung = true
	if wake := b.wake; wake != nil {
		b.wake = nil
		wake()
	}
}

// Wait blocks the current task until the bell has rung.
func (b *Bell) Wait() {
	if !b.rung {
		b.s.Park(func(wake func()) { b.wake = wake })
	}
	b.rung = false
}
