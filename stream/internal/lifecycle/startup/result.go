package startup

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/wake"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/topics"
)

// Result holds what a [Deployer] has found, for the rest of the process. It is safe for concurrent use. Tasks may use
// it only after [Deployer.Settle]. Once it is settled, it stays settled.
type Result struct {
	app    string
	topics *topics.Set
	ids    *topics.IDs

	// ready is closed once settled is set. settled holds a *manifest.Ledger, and deployment holds a *plan.Deployment.
	// They don't use atomic.Pointer, because every user's program would have to recompile its generic methods.
	ready               chan struct{}
	settled, deployment atomic.Value
	// inputStarts holds a map[string]int64 with the answers for [plan.Deployment.InputStart].
	inputStarts atomic.Value

	// The remaining fields don't change after the first Settle. origin is the ID of the app's [transition.Origin].
	origin     [16]byte
	beginnings plantopic.Beginnings
	isReset    bool // the result of [Deployer.findReset]
}

// AwaitSettled waits until the topics of the app exist, and reports whether that happened before ctx ended.
func (r *Result) AwaitSettled(ctx context.Context) bool {
	return wake.Await(ctx, r.ready)
}

// IsSettled reports whether Settle has succeeded, which means that the app's topics exist.
func (r *Result) IsSettled() bool { return r.lastSettled() != nil }

// Deployment returns the information about past deploys that tasks need. Until Settle has run, it returns Prepare's
// preliminary result.
func (r *Result) Deployment() *plan.Deployment {
	d, _ := r.deployment.Load().(*plan.Deployment)
	return d
}

// lastSettled returns the ledger that the last Settle has found, or nil before the first one.
func (r *Result) lastSettled() *manifest.Ledger {
	ledger, _ := r.settled.Load().(*manifest.Ledger)
	return ledger
}

// FromReset reports whether a reset or a rebuild explains why a local store doesn't match a changelog. Before Settle, it knows only
// about rebuilds.
func (r *Result) FromReset(changelog state.LogID) bool {
	if r.IsSettled() && r.isReset {
		return true
	}
	return slices.ContainsFunc(r.topics.Manifest().Stores, func(s manifest.Store) bool {
		return s.Rebuild != "" && r.ids.LastID(s.Changelog) == changelog
	})
}

// IsRenewed reports whether the topic of a sink has replaced an earlier one on purpose, see manifest.Ledger.Renewed.
func (r *Result) IsRenewed(topic string) bool {
	return r.lastSettled().Renewed.Contains(topic)
}

// Restore describes the restored cluster on which the app has continued, if any.
func (r *Result) Restore() manifest.Restore { return r.lastSettled().Restore }

// predates reports whether the process has settled before a reset or a restore, so that what it has found is obsolete.
func (r *Result) predates(o transition.Origin) bool {
	return r.IsSettled() && o.ID != [16]byte{} && o.ID != r.origin
}

// PlanID serves worker.Topics.PlanID. The ID changes after a reset or a restore, and if the plan topic is replaced.
func (r *Result) PlanID() state.LogID {
	id := r.ids.LastID(plan.ManifestTopicName(r.app))
	for i, b := range r.origin {
		id.Topic[i] ^= b
	}
	return id
}

// FirstOffset returns the lowest offset that a source may read if it has no committed offset.
func (r *Result) FirstOffset(p client.Partition, start plan.Offset) int64 {
	if start != plan.Latest {
		return r.Deployment().Preloaded.At(p.Topic, p.Partition)
	}
	return r.beginnings.Of(p, plantopic.TopicID(r.ids.LastID(p.Topic).Topic))
}
