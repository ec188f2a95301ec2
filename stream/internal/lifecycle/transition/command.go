package transition

import (
	"context"
	"encoding/json"
	"errors"
)

// Command is an operation whose owner isn't one of the app's processes.
type Command struct {
	Kind Kind
	// Owner must be unique to this run of the command.
	Owner string
	// Replaces lets the command take the place of a committed operation that has work left. That is the way out of a
	// restore whose savepoint is gone. The command's own work must then clean up after that operation.
	Replaces bool
	// CheckStopped returns an error if the app's group has members. A prune doesn't need it.
	CheckStopped func(context.Context) error
	// Verify decides what to commit, or refuses. It must change nothing that the current generation needs.
	Verify func(context.Context, Record) (Outcome, error)
}

// Commit commits a command, in place of any operation that isn't committed yet. The caller does the remaining work, and
// then calls [Finishing.End]. Commit returns [ErrConflict] if an earlier operation must be finished first.
func Commit(ctx context.Context, log Log, c Command) (*Finishing, error) {
	r, err := log.Read(ctx)
	if err != nil {
		return nil, err
	}
	isUnfinished := r.Operation.Phase == Finish
	switch {
	case isUnfinished && (!c.Replaces || r.AllowsTasks()):
		err = ErrConflict
	case isUnfinished, c.Kind == Prune: // the app is already held, or needn't be
		r, err = c.commitWithoutHold(ctx, log, r)
	default:
		r, err = c.commitWhileHeld(ctx, log, r)
	}
	if err != nil {
		return nil, err
	}
	return &Finishing{log: log, record: r}, nil
}

func (c Command) commitWithoutHold(ctx context.Context, log Log, r Record) (Record, error) {
	outcome, err := c.Verify(ctx, r)
	if err != nil {
		return r, err
	}
	r.Operation = Operation{Kind: c.Kind, Owner: c.Owner}
	return commit(ctx, log, r, r.Program, outcome)
}

func (c Command) commitWhileHeld(ctx context.Context, log Log, r Record) (Record, error) {
	if err := c.CheckStopped(ctx); err != nil { // don't disturb a running app
		return r, err
	}
	r.Operation = Operation{Kind: c.Kind, Owner: c.Owner}
	r, err := enter(ctx, log, r, Hold)
	if err != nil {
		return r, err
	}
	if err := c.CheckStopped(ctx); err != nil { // a process may have received tasks just before the hold
		return r, refuse(ctx, log, r, err)
	}
	outcome, err := c.Verify(ctx, r)
	if err != nil {
		return r, refuse(ctx, log, r, err)
	}
	return commit(ctx, log, r, "", outcome)
}

// refuse abandons an operation, and returns the reason. If the record has changed, the reason may stem from that change,
// so it returns [ErrConflict] instead. It ignores other failures, because the app's processes abandon an operation whose
// owner is gone.
func refuse(ctx context.Context, log Log, r Record, reason error) error {
	if err := end(ctx, log, r); errors.Is(err, ErrConflict) {
		return err
	}
	return reason
}

// TakeOver takes a committed operation away from its owner. r must be in the phase [Finish]. The caller does the
// remaining work, and then calls [Finishing.End].
func TakeOver(ctx context.Context, log Log, r Record, owner string) (*Finishing, error) {
	r.Operation.Owner = owner
	r, err := replace(ctx, log, r)
	if err != nil {
		return nil, err
	}
	return &Finishing{log: log, record: r}, nil
}

// Finishing is a committed operation, as its owner sees it. The owner must be able to continue after any earlier
// attempt, and must do no harm if it is frozen and wakes up after somebody else has finished.
type Finishing struct {
	log    Log
	record Record
}

// Record returns the record as the owner has last seen it.
func (f *Finishing) Record() Record { return f.record }

// Confirm returns [ErrConflict] if somebody has taken the operation away from this owner.
func (f *Finishing) Confirm(ctx context.Context) error {
	r, err := f.log.Read(ctx)
	if err != nil {
		return err
	}
	if r.Operation.Owner != f.record.Operation.Owner {
		return ErrConflict
	}
	f.record = r
	return nil
}

// Save records the work that is left. Like [Finishing.Confirm], it fails if the operation has another owner.
func (f *Finishing) Save(ctx context.Context, work json.RawMessage) error {
	return f.store(ctx, func(r *Record) { r.Operation.Work = work })
}

// SaveManifest completes the committed manifest. A restore needs that, because a manifest contains topic IDs and offsets
// that are only known once the records are written.
func (f *Finishing) SaveManifest(ctx context.Context, manifest json.RawMessage) error {
	return f.store(ctx, func(r *Record) { r.Manifest = manifest })
}

// Release leaves the operation without an owner, so that others needn't wait before they take it over.
func (f *Finishing) Release(ctx context.Context) error {
	return f.store(ctx, func(r *Record) { r.Operation.Owner = "" })
}

// End records that no work is left.
func (f *Finishing) End(ctx context.Context) error {
	if err := f.store(ctx, func(r *Record) { r.Operation = Operation{} }); !errors.Is(err, ErrConflict) {
		return err
	}
	return nil // the work is done, whoever records that
}

// store changes the record. It may need several tries, because a running app can amend its manifest during a prune.
func (f *Finishing) store(ctx context.Context, change func(*Record)) error {
	for {
		next := f.record
		change(&next)
		next, err := replace(ctx, f.log, next)
		if err == nil {
			f.record = next
		}
		if !errors.Is(err, ErrConflict) {
			return err
		}
		if err := f.Confirm(ctx); err != nil {
			return err
		}
	}
}
