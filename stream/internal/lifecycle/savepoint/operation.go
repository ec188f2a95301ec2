package savepoint

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/lifecycle/downstream"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/report"
)

// A restore commits the app's present manifest, from which a later attempt or a reset can tell what is kept. The saved
// manifest contains topic IDs and offsets, so it can only take that place once the records are written.
//
// A savepoint can have several apps. The first app's operation decides for all of them: it is committed first, records
// the progress, and ends last. The other apps' operations keep them from starting. Each app's final manifest is stored
// with its own operation, where the other apps' users can't edit it.

// progress is a restore's [plantopic.Work.Detail].
type progress struct {
	// Created lists the topics that the restore creates even though no app owns them.
	Created []string `json:"created,omitempty"`
	// Rewound holds each app's checkpoint.Task.Rewound, which is derived from offsets that the restore replaces.
	Rewound map[string]int64 `json:"rewound"`
	// Manifests holds the app's final manifest. Once the first app has it, some apps may be running, so nothing is copied again.
	Manifests map[string][]byte `json:"manifests,omitempty"`
}

// Restore restores a savepoint's apps to the cluster, or completes an interrupted restore. otherApps lists the apps that the
// operator has named besides cfg.App.
func Restore(ctx context.Context, cfg Config, otherApps []string) (report.Restore, error) {
	r := &restore{
		Config: cfg, present: map[string]*present{}, places: map[client.Partition]*places{}, ids: map[string][16]byte{},
		scopes: scopes{},
	}
	named := slices.DeleteFunc(append([]string{cfg.App}, otherApps...), func(id string) bool { return id == "" })
	err := r.open(ctx, named)
	if err == nil {
		err = r.loadScopes(ctx, named)
	}
	if err != nil {
		return r.report, fmt.Errorf("nothing was changed: %w", err)
	}
	err = r.run(client.WithScope(ctx, r.scopes.checkAny))
	return r.report, err
}

func (r *restore) run(ctx context.Context) error {
	first, err := r.target(r.apps[0].ID).Read(ctx)
	if err != nil {
		return err
	}
	isOurs := first.Record.Origin.Savepoint == r.ID && !first.Copied
	wasInterrupted := isOurs && first.Unfinished.Kind == transition.Restore
	if wasInterrupted {
		r.work = first.Unfinished.Work
		if err := first.Unfinished.DecodeDetail(&r.progress); err != nil {
			return err
		}
	} else if isOurs && r.report.Moved && first.Unfinished.Kind != transition.Move {
		r.report.Repeated = true
		return nil
	}
	if isCopied := r.progress.Manifests != nil; isCopied {
		return r.takeOverAndRelease(ctx, first)
	}
	err = r.prepare(ctx)
	if len(r.present) == len(r.apps) {
		err = cmp.Or(r.checkScopes(), err) // one refusal that lists all topics, instead of one for each
	}
	if err == nil && !wasInterrupted {
		err = r.checkDownstream(ctx)
	}
	if err == nil {
		err = r.checkCaller(ctx) // for all apps, before the first commit
	}
	if err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if r.DryRun {
		return nil
	}
	r.work.Dir, err = filepath.Abs(r.Dir)
	if err != nil {
		return err
	}
	op, err := r.commit(ctx, r.apps[0])
	if err != nil {
		return err
	}
	return op.Finish(ctx, r.finish)
}

// checkDownstream refuses a restore that would repeat calls, or make another app count results twice.
func (r *restore) checkDownstream(ctx context.Context) error {
	rewrite := downstream.Rewrite{App: r.apps[0].ID, Callers: r.callers(), Accepted: r.AcceptDuplicatesIn}
	if !r.report.Moved { // otherwise the first copies are on another cluster
		rewrite.Topics = downstream.TopicsAmong(r.report.Outputs)
	}
	warnings, err := rewrite.Check(ctx, r.Client, "to undo a deploy without repeating a stream's results, deploy the previous program instead")
	r.report.Warnings = append(r.report.Warnings, warnings...)
	return err
}

// commit commits the restore of one app, in place of any earlier attempt.
func (r *restore) commit(ctx context.Context, a *app) (*offline.Operation, error) {
	now := r.present[a.ID]
	work := r.work
	work.Obsolete = now.obsolete // omit the other apps' topics, which a reset of this app must spare
	return now.Commit(ctx, offline.Change{Kind: transition.Restore, Manifest: now.encoded, Origin: r.origin, Work: work, Detail: r.progress})
}

// takeOverAndRelease finishes an attempt that has copied everything.
func (r *restore) takeOverAndRelease(ctx context.Context, first *offline.Basis) error {
	if r.DryRun {
		return nil
	}
	op, err := first.TakeOver(ctx)
	if err != nil {
		return err
	}
	return op.Finish(ctx, r.releaseApps)
}

// finish does the work of a restore that is prepared, and is committed for its first app.
func (r *restore) finish(ctx context.Context, op *offline.Operation) error {
	var others []*offline.Operation
	for _, a := range r.apps[1:] {
		other, err := r.commit(ctx, a)
		if err != nil {
			return fmt.Errorf("app %q: %w", a.ID, err)
		}
		others = append(others, other)
	}
	if err := r.copyAll(ctx, op, others); err != nil {
		return err
	}
	for i, each := range slices.Backward(append([]*offline.Operation{op}, others...)) {
		own := r.progress
		own.Manifests = map[string][]byte{r.apps[i].ID: r.progress.Manifests[r.apps[i].ID]}
		if err := each.SaveProgress(ctx, own); err != nil {
			return err
		}
	}
	return r.releaseApps(ctx, op)
}

// releaseApps records the final manifests, and ends the operations of all apps but the first.
func (r *restore) releaseApps(ctx context.Context, op *offline.Operation) error {
	for _, a := range r.apps[1:] {
		basis, err := r.target(a.ID).Read(ctx)
		if err != nil {
			return err
		}
		if basis.Unfinished.Kind != transition.Restore || basis.Record.Origin.Savepoint != r.ID {
			continue
		}
		if err := op.Step(ctx, "letting app "+a.ID+" start"); err != nil {
			return err
		}
		var own progress
		if err := basis.Unfinished.DecodeDetail(&own); err != nil {
			return err
		}
		if own.Manifests == nil {
			return fmt.Errorf("app %q has no record that its copy is complete: if Leat 0.2 began the restore, finish it with that version; "+
				"otherwise reset app %s, and restore again", a.ID, r.apps[0].ID)
		}
		other, err := basis.TakeOver(ctx)
		if err != nil {
			return err
		}
		if err := other.SaveManifest(ctx, own.Manifests[a.ID]); err != nil {
			return err
		}
		if err := other.End(ctx); err != nil {
			return err
		}
	}
	return op.SaveManifest(ctx, r.progress.Manifests[r.apps[0].ID])
}
