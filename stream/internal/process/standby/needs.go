package standby

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/state/changelog"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/engine/worker"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// reviewInterval is how often a standby checks which stores its task needs, as long as that can change.
const reviewInterval = 5 * time.Second

// lookUpNeeds lists the stores that the task would have to restore if it opened now.
//
// During a deploy, those differ from the plan's stores. A store that starts empty has no changelog until the cutover.
// And until the task has corrected a rebuilt table's outputs, it also needs the table's previous store.
func (b *standby) lookUpNeeds(ctx context.Context, deployment *plan.Deployment) ([]state.Spec, error) {
	cfg := b.set.cfg.Worker
	var positions map[client.Partition]worker.Position
	if len(deployment.BackfillsOf(cfg.Plan.Of(b.id))) > 0 {
		var err error
		if positions, err = b.lookUpPositions(ctx); err != nil {
			return nil, err
		}
	}
	var stores []state.Spec
	for _, spec := range cfg.WithPreviousStores(b.id, deployment, positions).Logged() {
		p := cfg.Changelog(b.id, spec)
		found, err := b.set.cfg.Client.Topics(ctx, p.Topic)
		if err != nil {
			return nil, err
		}
		if found[p.Topic].Has(p.Partition) {
			stores = append(stores, spec)
		}
	}
	return stores, nil
}

// lookUpPositions returns the checkpoints that the task has committed so far.
func (b *standby) lookUpPositions(ctx context.Context) (map[client.Partition]worker.Position, error) {
	cfg := b.set.cfg.Worker
	found, err := b.set.cfg.Client.Topics(ctx, cfg.Plan.Of(b.id).SourceTopics(cfg.App)...)
	if err != nil {
		return nil, err
	}
	var sources []client.Partition
	for name, topic := range found {
		if topic.Has(b.id.Partition) {
			sources = append(sources, client.Partition{Topic: name, Partition: b.id.Partition})
		}
	}
	fetched, err := b.set.cfg.Client.CommittedSoFar(ctx, cfg.App, sources)
	if err != nil {
		return nil, err
	}
	offsets, err := plantopic.DecodeOffsets(cfg.App, fetched)
	if err != nil {
		return nil, err
	}
	positions := map[client.Partition]worker.Position{}
	for p, commit := range offsets {
		positions[p] = worker.Position{Checkpoint: commit.Checkpoint}
	}
	return positions, nil
}

// open starts following the stores that the task needs, and removes those that it no longer needs.
func (b *standby) open(ctx context.Context) error {
	cfg := b.set.cfg.Worker
	deployment := cfg.Deployment()
	needed, err := b.lookUpNeeds(ctx, deployment)
	if err != nil {
		return err
	}
	b.closeAllBut(needed)
	if err := cfg.RemovePreviousStores(b.id, deployment, needed); err != nil {
		b.log.Warn().Err(err).Msg("a store from before a rebuild couldn't be removed; it only takes up disk space")
	}
	missing := slices.DeleteFunc(slices.Clone(needed), func(spec state.Spec) bool {
		return slices.ContainsFunc(b.stores, func(f *followed) bool { return f.store.Spec() == spec })
	})
	if err := cfg.SetAsidePreviousStores(ctx, b.id, deployment, missing); err != nil {
		return err
	}
	for _, spec := range missing {
		if err := b.openStore(ctx, spec, deployment); err != nil {
			return fmt.Errorf("store %q: %w", spec.Name, err)
		}
	}
	b.reviewAt = time.Time{}
	if areFinal := slices.Equal(needed, cfg.Plan.Of(b.id).Logged()); !areFinal {
		b.reviewAt = time.Now().Add(reviewInterval)
	}
	b.whole = true
	return nil
}

func (b *standby) openStore(ctx context.Context, spec state.Spec, deployment *plan.Deployment) error {
	cfg := b.set.cfg.Worker
	store, err := cfg.OpenStore(ctx, b.id, spec)
	if err != nil {
		return err
	}
	isScanned := slices.ContainsFunc(deployment.Backfills, func(backfill plan.Backfill) bool {
		isPrevious := backfill.Previous != nil && *backfill.Previous == spec
		return isPrevious || backfill.Store == spec.Name
	})
	next, end, reason := store.RestoreFrom()
	feed := b.intake.Add(cfg.Changelog(b.id, spec), store.LogID().Topic, next, client.ResetFail)
	b.stores = append(b.stores, &followed{name: spec.Name, store: store, feed: feed, next: next, target: end, isScanned: isScanned})
	b.log.Debug().Str("store", spec.Name).Int64("offsets", end-next).Str("reason", string(reason)).Msg("a standby follows the changelog of a store")
	return nil
}

func (b *standby) closeAllBut(needed []state.Spec) {
	b.stores = slices.DeleteFunc(b.stores, func(f *followed) bool {
		if slices.Contains(needed, f.store.Spec()) {
			return false
		}
		f.feed.Close()
		b.set.closeStores([]*changelog.Store{f.store})
		b.set.cfg.Monitor.Metrics.StandbyLag.DeleteLabelValues(b.id.String(), f.name)
		return true
	})
}
