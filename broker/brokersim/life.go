package brokersim

import (
	"context"
	"slices"
	"time"
)

// Life is the lifetime of one simulated process. It owns the process's events and tasks, none of which run after it
// is killed.
type Life struct {
	s      *Scheduler
	dead   bool
	paused bool
	held   []func() // events that it missed while it was suspended
	tasks  []*task  // waiting tasks, in the order they were started
}

// NewLife starts a process without tasks.
func (s *Scheduler) NewLife() *Life {
	l := &Life{s: s}
	s.lives = append(s.lives, l)
	return l
}

// After calls run after d, unless the life has ended.
func (l *Life) After(d time.Duration, run func()) { l.s.push(d, l, run) }

func (l *Life) do(run func()) {
	switch {
	case l.dead:
	case l.paused:
		l.held = append(l.held, run)
	default:
		run()
	}
}

// Pause suspends the process.
func (l *Life) Pause() { l.paused = true }

// Resume continues a suspended process, starting with the events that it missed.
func (l *Life) Resume() {
	l.paused = false
	held := l.held
	l.held = nil
	for _, run := range held {
		l.After(0, run)
	}
}

// End schedules the process to be killed. Unlike [Life.Kill], it may be called by a task.
func (l *Life) End() { l.s.After(0, l.Kill) }

// Dead reports whether the process has been killed.
func (l *Life) Dead() bool { return l.dead }

// Kill ends the life and its tasks. Killing unwinds the waiting tasks, so it has to happen in a scheduler event and
// not in a task.
func (l *Life) Kill() {
	l.dead = true
	l.held = nil
	if n := slices.Index(l.s.lives, l); n >= 0 {
		l.s.lives = slices.Delete(l.s.lives, n, n+1)
	}
	tasks := l.tasks
	l.tasks = nil
	for _, t := range tasks {
		t.resume()
	}
}

// sleep blocks the current task for d. It ignores the context, which is never canceled while the simulated process is
// alive.
func (l *Life) sleep(_ context.Context, d time.Duration) { l.s.Sleep(d) }

// AfterFunc calls f after d unless it is stopped before.
func (l *Life) AfterFunc(d time.Duration, f func()) (stop func() bool) {
	over := false
	l.After(d, func() {
		if !over {
			over = true
			f()
		}
	})
	return func() bool {
		was := over
		over = true
		return !was
	}
}
