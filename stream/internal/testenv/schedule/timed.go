package schedule

import (
	"time"

	"github.com/leatlog/leat/stream/internal/engine/progress"
)

// limits returns how long the apps wait for quiet input. Only timed producers are slow by a known time, so only they get the real
// waits for a missing row and for stragglers. At the other paces, those are short enough to end within [quietRounds].
func (w *World) limits() progress.Limits {
	limits := progress.DefaultLimits
	if w.opts.Pace != Timed {
		limits.Miss = 2 * limits.Order
		limits.Straggler = 2 * limits.Order
	}
	return limits
}

// writeDue lets timed producers catch up with the clock. It is called before each snapshot, so no app sees a time at which a due
// record is still unwritten.
func (w *World) writeDue() {
	if w.opts.Pace != Timed {
		return
	}
	for _, p := range w.producers {
		w.writeUntil(p, w.now.Add(-w.opts.Delays[p.topic]).UnixMilli())
	}
}

// drainPause returns how far the clock advances when a drain has run out of work. A long jump would let timed producers write
// everything at once.
func (w *World) drainPause() time.Duration {
	if w.opts.Pace == Timed {
		return time.Second
	}
	return w.idleTime
}
