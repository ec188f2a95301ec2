package handover

import (
	"context"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/startup"
)

// targetProbe finds out whether the previous version could reach its targets in time, without disturbing it. It chooses
// targets as a handover would, and measures how long that version takes to pass them. So a partition that is far behind
// catches up before the pause rather than during it.
type targetProbe struct {
	checker *startup.Checker
	// patience is how long one call waits, and limit is how long a handover would.
	patience, limit time.Duration

	// targets is empty between two attempts. remaining is the distance to them, which is unchanged since progressAt.
	targets    plan.Offsets
	chosenAt   time.Time
	remaining  int64
	progressAt time.Time
}

// await returns an error if the candidate should wait. Call it again then.
func (p *targetProbe) await(ctx context.Context) (err error) {
	cut := p.checker.NewCut()
	if cut == nil {
		return nil
	}
	if len(p.targets) == 0 {
		p.targets, err = cut.Choose(ctx)
		p.chosenAt = time.Now()
		if err != nil || len(p.targets) == 0 {
			return err
		}
	}
	for began := time.Now(); ; {
		if err := p.measure(ctx, cut); err != nil {
			return err
		}
		isStuck := time.Since(p.progressAt) > p.patience
		switch {
		case p.remaining == 0:
			p.targets = nil
			if time.Since(p.chosenAt) <= p.limit {
				return nil
			}
			return p.await(ctx) // the other partitions have moved on meanwhile
		case isStuck && !cut.IsRequired():
			return nil
		case time.Since(began) > p.patience:
			return fmt.Errorf("the rebuilt stores need their records in order, but the previous version lags by %d offsets in some partitions, "+
				"so this process will report ready when those have caught up: if that version fails on a record, first deploy only the fixed function", p.remaining)
		case !pause.For(ctx, prepareInterval):
			return ctx.Err()
		}
	}
}

func (p *targetProbe) measure(ctx context.Context, cut *startup.Cut) error {
	remaining, err := cut.Remaining(ctx, p.targets)
	if err == nil && remaining != p.remaining {
		p.remaining = remaining
		p.progressAt = time.Now()
	}
	return err
}
