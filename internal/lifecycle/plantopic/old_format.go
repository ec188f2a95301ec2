package plantopic

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/transition"
)

// Leat 0.1 kept an app's manifest under the app's ID. This file presents such an app as generation 0, so that no other
// code needs to know. Until the first commit, 0.1 can still run the app.

// oldFormat holds the records that 0.1 has left in a plan topic.
type oldFormat struct {
	// formats is what a reset has kept of the manifest, and mark is an encoded oldMark.
	manifest, formats, mark []byte
	// isLockedOut is set if lockout has replaced the manifest.
	isLockedOut bool
}

// lockout is a manifest that makes 0.1 refuse to start.
const lockout = `{"format":3}`

// The suffixes of the keys under which 0.1 kept its markers.
const (
	oldFormatsKey = "/formats"
	oldMarkKey    = "/savepoint"
	oldRescaleKey = "/rescale"
	oldPruningKey = "/pruning" // needs no conversion, because a start notices the topics that are gone
)

// oldMark describes the last move or restore.
type oldMark struct {
	State, Savepoint, Dir string
	Restore               [16]byte
	Sinks                 map[string]string
}

func (o *oldFormat) add(app string, r *plan.Record) {
	switch string(r.Key) {
	case app:
		o.manifest = bytes.Clone(r.Value)
		o.isLockedOut = string(r.Value) == lockout
	case app + oldFormatsKey:
		o.formats = bytes.Clone(r.Value)
	case app + oldMarkKey:
		o.mark = bytes.Clone(r.Value)
	}
}

// convert completes a record that precedes the first commit.
func (o *oldFormat) convert(r transition.Record) (_ transition.Record, err error) {
	if r.Generation > 0 || o.isLockedOut {
		return r, nil
	}
	var mark oldMark
	var flags struct {
		Resetting bool
		Rescaling int32
	}
	if err := errors.Join(decodeIfPresent(o.mark, &mark), decodeIfPresent(o.manifest, &flags)); err != nil {
		return r, fmt.Errorf("%w: %w", deploy.ErrManifest, err)
	}
	r.Manifest = o.manifest
	r.Origin = transition.Origin{ID: mark.Restore, Savepoint: mark.Savepoint, Sinks: mark.Sinks}
	if o.manifest == nil && o.formats != nil {
		r.Manifest = o.formats
		r.Origin.ID = cmp.Or(mark.Restore, [16]byte{1}) // a reset had no ID, and any will do
	}
	switch {
	case flags.Resetting:
		err = errLeftByOldRelease(transition.Reset)
	case mark.State == "restoring":
		err = errLeftByOldRelease(transition.Restore)
	case flags.Rescaling != 0:
		err = errLeftByOldRelease(transition.Rescale)
	case mark.State == "retired":
		r.Operation = transition.Operation{Kind: transition.Move, Phase: transition.Finish}
		r.Operation.Work, err = json.Marshal(Work{Command: RestoreCommand(mark.Dir)})
	}
	return r, err
}

func decodeIfPresent(value []byte, into any) error {
	if value == nil {
		return nil
	}
	return json.Unmarshal(value, into)
}

func errLeftByOldRelease(kind transition.Kind) error {
	return fmt.Errorf("%w, because Leat 0.1 has begun a %s of the app that is not complete: finish it with 0.1", deploy.ErrManifest, kind)
}

// TakeOldMarkers removes 0.1's markers from an app's notes. It returns the [deploy.Manifest.LastingFormats] that a reset
// had kept among them, or nil.
func TakeOldMarkers(app string, notes map[string]string) (*deploy.Manifest, error) {
	formats := notes[app+oldFormatsKey]
	for _, suffix := range []string{oldFormatsKey, oldMarkKey, oldRescaleKey, oldPruningKey} {
		delete(notes, app+suffix)
	}
	if formats == "" {
		return nil, nil
	}
	return deploy.DecodeManifest([]byte(formats))
}

// LockOutOldRelease makes sure that 0.1 can't run an app that has had a commit. [Log.Swap] does that too, but its caller
// may have been killed.
func (l *Log) LockOutOldRelease(ctx context.Context) error {
	if err := l.lock(ctx); err != nil {
		return err
	}
	defer l.unlock()
	return l.lockOutOldRelease(ctx)
}

func (l *Log) lockOutOldRelease(ctx context.Context) error {
	if l.seen.old.isLockedOut {
		return nil
	}
	err := Write(ctx, l.client, l.app, l.app, []byte(lockout), time.Now())
	l.seen.old.isLockedOut = err == nil
	return err
}
