package processor

import (
	"github.com/leatlog/leat/topology/internal/run"
)

// wallTick is a punctuation that follows the wall clock, in one task. It is a [run.TimerQueue].
//
// Suppose that a daily punctuation first starts on Monday at 09:00. It is then due every day at 09:00, however often the task
// restarts. If the app is down from Monday evening until Thursday noon, the punctuation runs once, for Thursday 09:00. It is
// next due on Friday at 09:00.
type wallTick[C any] struct {
	tick[C]
	clock *run.Clock
	// began is the start of the current interval, which the task saves with each commit. committed is its value when the
	// punctuation last asked for a commit.
	began     *int64
	committed int64
}

// commitAfterMS limits the commits of an idle app. If a punctuation with a shorter interval changes nothing, it doesn't commit
// each run, and so runs at once after a restart.
const commitAfterMS = 5000

func addWallTick[C any](t tick[C]) {
	i, n := t.p.in.I, t.p.node
	w := &wallTick[C]{tick: t, clock: i.NewClock(n, t.WallIdle.Milliseconds()), began: i.Timers.Schedule(t.Interval.Milliseconds())}
	w.committed = *w.began
	// Skip all missed runs but the last. Otherwise the records of a backlog would trigger them one by one.
	w.due = max(*w.began+t.Interval.Milliseconds(), w.intervalAt(i.Ctx.WallTime()))
	w.clock.Repeats = true
	i.Timers.AddByClock(w, n, w.clock)
}

// intervalAt returns the start of the interval that includes a time.
func (w *wallTick[C]) intervalAt(time int64) int64 {
	return time - (time-*w.began)%w.Interval.Milliseconds()
}

func (w *wallTick[C]) Due() (int64, error) { return w.due, nil }

func (w *wallTick[C]) Fire() error {
	now := w.clock.Now()
	*w.began = w.intervalAt(now)
	w.due = *w.began + w.Interval.Milliseconds()
	if *w.began-w.committed >= commitAfterMS {
		w.committed = *w.began
		w.p.in.I.Ctx.Changed()
	}
	return w.run(now)
}
