package worker

import (
	"errors"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/task"
	"github.com/leatlog/leat/stream/report"
)

// TestRecovery checks the pauses after the failures of a task.
func TestRecovery(t *testing.T) {
	broken := errors.New("broken")
	later := &plan.OperatorError{Err: broken, RetryAfter: 3 * time.Second}
	a, b := task.Record{Offset: 5}, task.Record{Offset: 9}
	start := time.Unix(1_700_000_000, 0)
	type step struct {
		at     time.Duration
		record task.Record
		known  bool
		err    error
		pause  time.Duration // -1: the App ends
	}
	for name, steps := range map[string][]step{
		"pauses double": {
			{0, a, true, broken, 100 * time.Millisecond}, {1, a, true, broken, 200 * time.Millisecond}, {2, a, true, broken, 400 * time.Millisecond},
		},
		"another record starts a new count": {
			{0, a, true, broken, 100 * time.Millisecond}, {1, a, true, broken, 200 * time.Millisecond}, {2, b, true, broken, 100 * time.Millisecond},
		},
		"it is over after a minute": {
			{0, a, true, broken, 100 * time.Millisecond}, {59 * time.Second, a, true, broken, 200 * time.Millisecond}, {time.Minute, a, true, broken, -1},
		},
		"retries do not count": {
			{0, a, true, later, 3 * time.Second}, {2 * time.Minute, a, true, later, 3 * time.Second}, {3 * time.Minute, a, true, broken, 100 * time.Millisecond},
		},
		"a failure long after the last one is a new one": {
			{0, task.Record{}, false, broken, 100 * time.Millisecond}, {time.Second, task.Record{}, false, broken, 200 * time.Millisecond},
			{2 * time.Minute, task.Record{}, false, broken, 100 * time.Millisecond},
		},
	} {
		c := &recovery{}
		for i, s := range steps {
			to := backingOff
			now := start.Add(s.at)
			if s.known {
				to = isolating
			}
			pause, again := c.fail(to, &s.record, now).add(plan.TaskID{}, s.err, now, 0, func(f report.TaskFailure) bool { return f.For < time.Minute })
			if !again {
				pause = -1
			}
			if pause != s.pause {
				t.Errorf("%s: step %d waits %v, want %v", name, i, pause, s.pause)
			}
		}
	}
}
