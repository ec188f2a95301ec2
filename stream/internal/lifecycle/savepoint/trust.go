package savepoint

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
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

// scopes has the scope of each app in a save or a restore.
type scopes map[string]*scope.Scope

// load returns an app's scope, and loads it if it is new. A rebuild has the scope of its app.
func (all scopes) load(ctx context.Context, cfg Config, id string) (_ *scope.Scope, err error) {
	if all[id] != nil {
		return all[id], nil
	}
	app := plan.ServingApp(id)
	cfg.Named.Program = scope.ProgramOf(ctx, app)
	all[id], err = scope.Load(ctx, cfg.Client, app, cfg.Named)
	return all[id], err
}

// enter returns a context for the work that one app's stored data steers.
func (all scopes) enter(ctx context.Context, id string) context.Context {
	return client.WithScope(ctx, all[id].Check)
}

// checkAny is a [client.Scope] for the topics that the apps share, such as one app's output that another app reads. It allows what
// one of the apps' scopes allows, so it must never decide whether an app's claim is true.
func (all scopes) checkAny(accesses ...client.Access) error {
	refused := slices.DeleteFunc(slices.Clone(accesses), func(a client.Access) bool {
		return slices.ContainsFunc(slices.Collect(maps.Values(all)), func(s *scope.Scope) bool { return s.Check(a) == nil })
	})
	return all[slices.Min(slices.Collect(maps.Keys(all)))].Check(refused...)
}

// loadScopes loads the scopes of the restore's apps. The operator must have named each of them, unless the caller has no more
// permissions than its users. Even then, an app that isn't named is only rolled back by a savepoint of its own plan topic.
func (r *restore) loadScopes(ctx context.Context, named []string) error {
	if r.report.Moved {
		r.Named.Purpose = scope.Move
	}
	for _, a := range r.apps {
		limits, err := r.scopes.load(ctx, r.Config, a.ID)
		if err != nil {
			return err
		}
		isNamed := slices.ContainsFunc(named, func(app string) bool { return plan.IsAppOrRebuild(app, a.ID) })
		found := r.found[plan.ManifestTopicName(a.ID)]
		isStranger := !r.report.Moved && found != nil && string(found.ID[:]) != string(a.PlanID)
		if !isNamed && (limits.IsLimited() || isStranger) {
			return fmt.Errorf("a savepoint can't decide which apps it overwrites: if you mean these, run `leat app restore` with --app %s "+
				"(Config.AppID and RestoreOptions.Apps)", strings.Join(r.report.Apps, ","))
		}
	}
	return nil
}

// checkScopes returns an error unless the restore may do everything that it has prepared. What it does for one app must be in
// that app's scope.
func (r *restore) checkScopes() error {
	var refusals []error
	for i, a := range r.apps {
		accesses := client.OnTopics(kmsg.ACLOperationDelete, r.present[a.ID].obsolete...)
		accesses = append(accesses, client.OnTopics(kmsg.ACLOperationWrite, r.present[a.ID].manifest.WrittenRowTopics()...)...)
		need := func(isNeeded bool, operation kmsg.ACLOperation, t *topic) {
			if isNeeded {
				accesses = append(accesses, client.OnTopics(operation, t.Name)...)
			}
		}
		for _, t := range r.Topics {
			records, _ := t.size()
			isRewound := slices.Contains(r.rewound, t) && a.hasLetters(t.Name)
			need(!t.Kind.isOwn() && (a.reads(t.Name) || isRewound), kmsg.ACLOperationRead, t)
			need(isRewound, kmsg.ACLOperationWrite, t)

			// The copy of a topic is checked for the app that has claimed it, or else for the first app.
			if t.App == a.ID || (i == 0 && r.present[t.App] == nil) {
				isCreated := slices.Contains(r.progress.Created, t.Name)
				need(slices.Contains(r.replaced, t) || slices.Contains(r.filled, t), kmsg.ACLOperationWrite, t)
				need(isCreated, kmsg.ACLOperationCreate, t)
				need(isCreated, kmsg.ACLOperationAlterConfigs, t)
				need(r.report.Moved && records > 0 && !t.Kind.isOwn(), kmsg.ACLOperationRead, t)
			}
		}
		refusals = append(refusals, r.scopes[a.ID].Check(accesses...))
	}
	return errors.Join(refusals...)
}

// checkCaller returns an error if the brokers would deny a part of the restore to the caller.
func (r *restore) checkCaller(ctx context.Context) error {
	needs := map[kmsg.ACLOperation][]string{kmsg.ACLOperationAlterConfigs: r.progress.Created}
	mayCreateAll := !r.Client.ClusterDenies(ctx, kmsg.ACLOperationCreate)
	for _, t := range slices.Concat(r.replaced, r.filled, r.rewound) {
		needs[kmsg.ACLOperationWrite] = append(needs[kmsg.ACLOperationWrite], t.Name)
		if isCreated := r.found[t.Name] == nil || t.Kind.isOwn(); isCreated && !mayCreateAll {
			needs[kmsg.ACLOperationCreate] = append(needs[kmsg.ACLOperationCreate], t.Name)
		}
	}
	for _, a := range r.apps {
		needs[kmsg.ACLOperationWrite] = append(needs[kmsg.ACLOperationWrite], plan.ManifestTopicName(a.ID))
	}
	var missing []string
	for _, operation := range slices.Sorted(maps.Keys(needs)) {
		denied, err := r.Client.Denied(ctx, operation, needs[operation]...)
		if err != nil {
			return err
		}
		if len(denied) > 0 {
			missing = append(missing, fmt.Sprintf("%s on %s", operation, strings.Join(denied, ", ")))
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("%w: you lack %s: ask an administrator to run the restore, with --file and the program's exported plan",
			client.ErrNotAuthorized, strings.Join(missing, ", and "))
	}
	return offline.CheckDeletable(ctx, r.Client, r.report.Deleted)
}
