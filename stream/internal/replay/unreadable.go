package replay

import (
	"context"
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// findSkips loads the offset ranges that `leat app skip` has allowed. Most replays don't need them, so a failure is
// reported only if the replay hits an unreadable batch.
func (r *replay) findSkips(ctx context.Context) {
	skips, err := plantopic.ReadSkips(ctx, r.Client, r.App)
	if err == nil && len(skips) > 0 {
		r.strays, err = plantopic.ReadSkippedStrays(ctx, r.Client, r.App)
	}
	r.skips = skips
	r.skipsUnknown = explainAccess(plan.ManifestTopicName(r.App), err)
}

// Unreadable implements intake.Judge. A replay skips what the app may skip. It does not wait for a repair.
func (r *replay) Unreadable(_ any, damage *client.UnreadableError) (skip bool, err error) {
	switch {
	case r.skipsUnknown != nil:
		return false, fmt.Errorf("%w. It is not known whether `leat app skip` lets the app skip them: %w", damage, r.skipsUnknown)
	case !r.skips.Allow(damage):
		return false, plantopic.ExplainDamage(r.App, damage)
	}
	r.note("The offsets %d to %d in partition %d of topic %q cannot be read. They were skipped, as `leat app skip` allows.",
		damage.First, damage.Last, damage.Partition, damage.Topic)
	return true, nil
}

// Passed implements intake.Judge.
func (r *replay) Passed(any) {}

// readRange reads a range of records, skipping the unreadable batches that the app may skip.
func (r *replay) readRange(ctx context.Context, p client.Partition, from, to int64, committed bool, each func(*plan.Record) error) error {
	for {
		err := r.Client.ReadRange(ctx, p, from, to, committed, each)
		damage, unreadable := errors.AsType[*client.UnreadableError](err)
		if !unreadable {
			return err
		}
		if damage.First >= to {
			return nil
		}
		if _, err := r.Unreadable(nil, damage); err != nil {
			return err
		}
		from = damage.Last + 1
	}
}
