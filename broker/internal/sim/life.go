package sim

import (
	"context"
	"slices"
	"time"
)

// life is the lifetime of one simulated process. It owns the process's events and tasks, none of which run after it
// is killed.
type life struct {
	s      *scheduler
	dead   bool
	paused bool
	held   []func() // events that it missed while it was suspended
	tasks  []*task  // waiting tasks, in the order they were started
}

func (s *scheduler) newLife() *life {
	l := &life{s: s}
	s.lives = append(s.lives, l)
	return l
}

// after calls run after d, unless the life has ended.
func (l *life) after(d time.Duration, run func()) { l.s.push(d, l, run) }

func (l *life) do(run func()) {
	switch {
	case l.dead:
	case l.paused:
		l.held = append(l.held, run)
	default:
		run()
	}
}

// pause suspends the process. resume continues it with the events that it missed.
func (l *life) pause() { l.paused = true }

func (l *life) resume() {
	l.paused = false
	held := l.held
	l.held = nil
	for _, run := range held {
		l.after(0, run)
	}
}

// kill ends the life and its tasks.
func (l *life) kill() {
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

// Sleep blocks the current task for d. It ignores the context, which is never canceled while the simulated process is
// alive.
func (l *life) Sleep(_ context.Context, d time.Duration) { l.s.sleep(d) }

// AfterFunc calls f after d unless it is stopped before.
func (l *life) AfterFunc(d time.Duration, f func()) (stop func() bool) {
	over := false
	l.after(d, func() {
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
