package replica

import (
	"context"
	"sync"
	"time"

	"github.com/leatlog/leat/broker/internal/timerqueue"
	"github.com/leatlog/leat/internal/pause"
)

// Clock provides the time. Nil fields default to the system clock.
type Clock struct {
	Now func() time.Time
	// AfterFunc calls f after d on any goroutine, unless stop was called before.
	AfterFunc func(d time.Duration, f func()) (stop func() bool)
	// Sleep returns after d or when ctx ends.
	Sleep func(ctx context.Context, d time.Duration)
}

func (c *Clock) fill() {
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.AfterFunc == nil {
		c.AfterFunc = func(d time.Duration, f func()) func() bool { return time.AfterFunc(d, f).Stop }
	}
	if c.Sleep == nil {
		c.Sleep = func(ctx context.Context, d time.Duration) { pause.For(ctx, d) }
	}
}

// Deadline is an entry in [Deadlines]. Embed it in the struct that needs a timeout.
type Deadline = timerqueue.Item[func()]

// Deadlines runs functions at scheduled times, using a single queue and timer. It is safe for concurrent use.
type Deadlines struct {
	clock Clock

	mu     sync.Mutex
	queue  timerqueue.Queue[func()]
	armed  time.Time // when the timer fires, or zero
	stop   func() bool
	closed bool
}

func NewDeadlines(clock Clock) *Deadlines {
	clock.fill()
	return &Deadlines{clock: clock}
}

// Set schedules expire to run on the timer's goroutine at or shortly after the given time. expire must not block. If
// e is already scheduled, it is rescheduled.
func (d *Deadlines) Set(e *Deadline, at time.Time, expire func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return
	}
	e.Value = expire
	d.queue.Set(e, at)
	d.arm()
}

// Cancel removes a deadline. Its function may still run if it has already begun.
func (d *Deadlines) Cancel(e *Deadline) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.queue.Remove(e) {
		e.Value = nil
	}
}

// Len returns the number of deadlines.
func (d *Deadlines) Len() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.queue.Len()
}

// Close removes all deadlines and stops the timer.
func (d *Deadlines) Close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed = true
	for e := d.queue.First(); e != nil; e = d.queue.First() {
		d.queue.Remove(e)
		e.Value = nil
	}
	if d.stop != nil {
		d.stop()
	}
}

// arm sets the timer for the earliest deadline. A timer left over from a canceled, earlier deadline isn't reset: it
// just fires early and is then rearmed.
func (d *Deadlines) arm() {
	next := d.queue.First()
	if next == nil || d.closed {
		return
	}
	if !d.armed.IsZero() && !next.At.Before(d.armed) {
		return
	}
	if d.stop != nil {
		d.stop()
	}
	d.armed = next.At
	d.stop = d.clock.AfterFunc(max(next.At.Sub(d.clock.Now()), 0), d.fire)
}

func (d *Deadlines) fire() {
	var overdue []func()
	d.mu.Lock()
	now := d.clock.Now()
	for e := d.queue.First(); e != nil && !e.At.After(now); e = d.queue.First() {
		d.queue.Remove(e)
		overdue = append(overdue, e.Value)
		e.Value = nil
	}
	d.armed = time.Time{}
	d.arm()
	d.mu.Unlock()
	for _, expire := range overdue {
		expire()
	}
}
