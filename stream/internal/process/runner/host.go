package runner

import (
	"context"
	"math/rand/v2"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/wake"
	"github.com/leatlog/leat/stream/internal/engine/worker"
)

// host implements [worker.Host] with goroutines.
type host struct{ *Runner }

// job is closed when its work has returned.
type job chan struct{}

func (j job) Wait() { <-j }

func (j job) Done() bool {
	return wake.IsClosed(j)
}

func (h host) Start(work func()) worker.Job {
	j := make(job)
	go func() {
		work()
		close(j)
		h.WakeUp()
	}()
	return j
}

func (h host) Call(ctx context.Context, call plan.Call, done func(error)) {
	go func() {
		if call.Delay > 0 && !pause.For(ctx, pause.Spread(call.Delay, h.Jitter())) {
			return
		}
		err := h.cfg.slots.Run(ctx, call)
		h.post(func() { done(err) })
	}()
}

func (h host) Jitter() float64 { return rand.Float64() }
func (h host) Fenced()         { h.cfg.Fenced() }
