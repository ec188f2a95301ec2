package savepoint

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/scope"
)

// This file limits what a savepoint can make a restore do. Checksums only detect accidents, because whoever edits a file can
// compute them again.

// isWellFormed reports whether a save could have written the index.
func (x *index) isWellFormed() bool {
	for _, t := range x.Topics {
		hasParts := t != nil && len(t.Parts) > 0 && !slices.Contains(t.Parts, nil)
		if !hasParts || t.Name == "" || plan.CheckNames(t.Name) != nil || !slices.Contains(kinds, t.Kind) {
			return false
		}
	}
	isUnknown := func(o offset) bool {
		t := x.topic(o.Topic)
		return t == nil || o.Partition < 0 || int(o.Partition) >= len(t.Parts)
	}
	for _, a := range x.Apps {
		if a == nil || a.ID == "" || plan.CheckNames(a.ID) != nil || slices.ContainsFunc(a.Offsets, isUnknown) {
			return false
		}
		for key := range a.Notes {
			if plantopic.IsLifecycleKey(a.ID, key) {
				return false
			}
		}
	}
	return true
}

// enterScope confines the restore to the scope of its apps. The operator must have named each of them, unless the caller has no more
// permissions than their users. Even then, an app that isn't named is only rolled back by a savepoint of its own plan topic.
func (r *restore) enterScope(ctx context.Context, named []string) (context.Context, error) {
	allowed, err := scope.Load(ctx, r.Client, r.report.Apps, r.AllowTopics)
	if err != nil {
		return ctx, err
	}
	for _, a := range r.apps {
		isNamed := slices.ContainsFunc(named, func(app string) bool { return plan.IsAppOrRebuild(app, a.ID) })
		found := r.found[plan.ManifestTopicName(a.ID)]
		isStranger := !r.report.Moved && found != nil && string(found.ID[:]) != string(a.PlanID)
		if !isNamed && (allowed.IsLimited() || isStranger) {
			return ctx, fmt.Errorf("a savepoint can't decide which apps it overwrites: if you mean these, run `leat app restore` with --app %s "+
				"(Config.AppID and RestoreOptions.Apps)", strings.Join(r.report.Apps, ","))
		}
	}
	return client.WithScope(ctx, allowed.Check), nil
}

// checkScope returns an error unless the restore may do everything that it has prepared.
func (r *restore) checkScope(ctx context.Context) error {
	var accesses []client.Access
	need := func(operation kmsg.ACLOperation, names ...string) {
		accesses = append(accesses, client.OnTopics(operation, names...)...)
	}
	for _, now := range r.present {
		need(kmsg.ACLOperationDelete, now.obsolete...)
	}
	for _, t := range slices.Concat(r.replaced, r.filled, r.rewound) {
		need(kmsg.ACLOperationWrite, t.Name)
	}
	need(kmsg.ACLOperationCreate, r.progress.Created...)
	need(kmsg.ACLOperationAlterConfigs, r.progress.Created...)
	for _, t := range r.Topics {
		records, _ := t.size()
		isCompared := r.report.Moved && records > 0
		needsRead := r.isRead(t) || isCompared || slices.Contains(r.rewound, t)
		if needsRead && !t.Kind.isOwn() {
			need(kmsg.ACLOperationRead, t.Name)
		}
	}
	return client.CheckScope(ctx, accesses...)
}
