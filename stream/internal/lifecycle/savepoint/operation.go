package savepoint

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/lifecycle/downstream"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/report"
)

// A restore commits the app's present manifest, from which a later attempt or a reset can tell what is kept. The saved
// manifest contains topic IDs and offsets, so it can only take that place once the records are written.
//
// A savepoint can have several apps. The first app's operation decides for all of them: it is committed first, records
// the progress, and ends last. The other apps' operations only keep them from starting.

// progress is a restore's [plantopic.Work.Detail].
type progress struct {
	// Dir is the savepoint's absolute path. The next two fields pass the command's settings on to the next owner.
	Dir               string `json:"dir"`
	AcceptLostRecords bool   `json:"accept_lost_records,omitempty"`
	ReplicationFactor int16  `json:"replication_factor"`
	// Created lists the topics that the restore creates even though no app owns them.
	Created []string `json:"created,omitempty"`
	// Rewound holds each app's checkpoint.Task.Rewound, which is derived from offsets that the restore replaces.
	Rewound map[string]int64 `json:"rewound"`
	// Manifests holds each app's final manifest. Once it is set, some apps may be running, so nothing is copied again.
	Manifests map[string][]byte `json:"manifests,omitempty"`
}

func newRestore(cfg Config) *restore {
	return &restore{
		Config: cfg, present: map[string]*present{}, places: map[client.Partition]*places{}, ids: map[string][16]byte{}, cut: map[string]bool{},
		progress: progress{Rewound: map[string]int64{}},
	}
}

// Restore restores a savepoint's apps to the cluster, or completes an interrupted restore.
func Restore(ctx context.Context, cfg Config) (report.Restore, error) {
	r := newRestore(cfg)
	err := r.run(ctx)
	return r.report, err
}

// Resume takes over an app's unfinished restore, and finishes it. The directory and settings come from the operation.
func Resume(ctx context.Context, cfg Config, basis *offline.Basis) error {
	r := newRestore(cfg)
	if err := r.loadProgress(basis.Unfinished); err != nil {
		return err
	}
	r.Dir = r.progress.Dir
	r.ReplicationFactor = r.progress.ReplicationFactor
	err := r.open(ctx)
	if err == nil && r.ID != basis.Record.Origin.Savepoint {
		err = errors.New("the directory now has another savepoint")
	}
	if err != nil {
		r.Log.Warn().Err(err).Str("directory", r.Dir).Msg("this process can't finish the restore")
		return basis.Unfinished.Refusal()
	}
	return r.resume(ctx, basis)
}

func (r *restore) run(ctx context.Context) error {
	if err := r.open(ctx); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	first, err := r.target(r.apps[0].ID).Read(ctx)
	if err != nil {
		return err
	}
	isOurs := first.Record.Origin.Savepoint == r.ID && !first.Copied
	switch {
	case isOurs && first.Unfinished.Kind == transition.Restore:
		if err := r.loadProgress(first.Unfinished); err != nil {
			return err
		}
		return r.resume(ctx, first)
	case isOurs && r.report.Moved && first.Unfinished.Kind != transition.Move:
		r.report.Repeated = true
		return nil
	}
	if err := r.finishCleanUps(ctx); err != nil {
		return err
	}
	if err := r.prepare(ctx); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if err := r.checkDownstream(ctx); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if r.DryRun {
		return nil
	}
	if err := offline.CheckDeletable(ctx, r.Client, r.report.Deleted); err != nil { // for all apps, before the first commit
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if err := r.noteArguments(); err != nil {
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

// finishCleanUps finishes the apps' resets and prunes. A restore can't replace them, because it keeps parts of an app.
func (r *restore) finishCleanUps(ctx context.Context) error {
	if r.DryRun {
		return nil
	}
	for _, a := range r.apps {
		if err := r.target(a.ID).FinishCleanUp(ctx, transition.Reset, transition.Prune); err != nil {
			return err
		}
	}
	return nil
}

func (r *restore) loadProgress(u plantopic.Unfinished) error {
	r.work = u.Work
	err := u.DecodeDetail(&r.progress)
	r.AcceptLostRecords = r.AcceptLostRecords || r.progress.AcceptLostRecords
	return err
}

// noteArguments tells the next owner how the restore was called.
func (r *restore) noteArguments() (err error) {
	r.progress.AcceptLostRecords = r.AcceptLostRecords
	r.progress.ReplicationFactor = r.ReplicationFactor
	r.progress.Dir, err = filepath.Abs(r.Dir)
	r.work.Command = plantopic.RestoreCommand(r.progress.Dir)
	return err
}

// commit commits the restore of one app.
func (r *restore) commit(ctx context.Context, a *app) (*offline.Operation, error) {
	now := r.present[a.ID]
	change := offline.Change{Kind: transition.Restore, Manifest: now.encoded, Origin: r.origin, Work: r.workOf(a), Detail: r.progress}
	return now.Commit(ctx, change)
}

// workOf returns the work for an app's own record. It omits the other apps' topics, which a reset of this app must spare.
func (r *restore) workOf(a *app) plantopic.Work {
	work := r.work
	work.Obsolete = r.present[a.ID].obsolete
	return work
}

func (r *restore) resume(ctx context.Context, first *offline.Basis) error {
	isCopied := r.progress.Manifests != nil
	switch {
	case r.DryRun && isCopied:
		return nil
	case r.DryRun:
		return r.prepare(ctx)
	}
	if err := r.noteArguments(); err != nil {
		return err
	}
	op, err := first.TakeOver(ctx)
	if err != nil {
		return err
	}
	if isCopied {
		return op.Finish(ctx, r.releaseApps)
	}
	return op.Finish(ctx, func(ctx context.Context, op *offline.Operation) error {
		if err := r.prepare(ctx); err != nil {
			return err
		}
		op.Work = r.workOf(r.apps[0])
		if err := op.SaveProgress(ctx, r.progress); err != nil {
			return err
		}
		return r.finish(ctx, op)
	})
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
	if err := op.SaveProgress(ctx, r.progress); err != nil {
		return err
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
		other, err := basis.TakeOver(ctx)
		if err != nil {
			return err
		}
		if err := other.SaveManifest(ctx, r.progress.Manifests[a.ID]); err != nil {
			return err
		}
		if err := other.End(ctx); err != nil {
			return err
		}
	}
	return op.SaveManifest(ctx, r.progress.Manifests[r.apps[0].ID])
}
