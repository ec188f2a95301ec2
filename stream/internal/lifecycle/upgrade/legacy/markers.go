package legacy

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Before 0.2, a plan topic had no [transition.Record]. The manifest's key was the app's ID, and commands left markers under
// that ID with a suffix.
const (
	manifestSuffix = ""
	formatsSuffix  = "/formats"
	markSuffix     = "/savepoint"
	rescaleSuffix  = "/rescale" // the manifest also says that a rescale is unfinished
	pruningSuffix  = "/pruning" // a start notices by itself which topics are gone
)

var suffixes = []string{manifestSuffix, formatsSuffix, markSuffix, rescaleSuffix, pruningSuffix}

// IsKey reports whether a key in an app's plan topic is that of an old manifest or marker.
func IsKey(app, key string) bool {
	suffix, hasPrefix := strings.CutPrefix(key, app)
	return hasPrefix && slices.Contains(suffixes, suffix)
}

// FormatsKey returns the key under which a reset by 0.1 kept the app's [manifest.Manifest.LastingFormats].
func FormatsKey(app string) string { return app + formatsSuffix }

// Lockout replaces the old manifest after the app's first commit. All releases before 0.2 refuse to start when they find it.
const Lockout = `{"format":3}`

// Markers collects the old manifest and the markers in a plan topic. The zero value has none.
type Markers struct {
	// formats is what a reset has kept of the manifest, and mark describes the last move or restore.
	manifest, formats, mark []byte
	// wasOld is set once any of them has had a value. isLockedOut is set while the manifest is [Lockout].
	wasOld, isLockedOut bool
}

// Add notes a record of the app's plan topic. It ignores a record unless [IsKey].
func (m *Markers) Add(app, key string, value []byte) {
	if !IsKey(app, key) {
		return
	}
	m.wasOld = m.wasOld || value != nil
	switch strings.TrimPrefix(key, app) {
	case manifestSuffix:
		m.manifest = bytes.Clone(value)
		m.isLockedOut = string(value) == Lockout
	case formatsSuffix:
		m.formats = bytes.Clone(value)
	case markSuffix:
		m.mark = bytes.Clone(value)
	}
}

// NeedsLockout reports whether an earlier release has run the app, and could still start although r is its record.
func (m *Markers) NeedsLockout(r transition.Record) bool {
	return m.wasOld && !m.isLockedOut && r.Generation > 0
}

// Complete adds the old manifest and the markers to a record from before the app's first commit, and returns any other record
// unchanged. It converts a manifest of format 2, and leaves one of format 1 as it is. Errors in the stored data wrap
// [manifest.ErrUnreadable].
func (m *Markers) Complete(r transition.Record, committed Committed) (_ transition.Record, err error) {
	if r.Generation > 0 || !m.wasOld || m.isLockedOut {
		return r, nil
	}
	var mark struct {
		State, Savepoint, Dir string
		Restore               [16]byte
	}
	var head struct {
		Format    int
		Resetting bool
		Rescaling int32
	}
	r.Manifest = m.manifest
	isReset := m.manifest == nil && m.formats != nil
	if isReset {
		r.Manifest = m.formats
	}
	if err := decodeIfPresent(m.mark, &mark); err != nil {
		return r, err
	}
	if err := decodeIfPresent(r.Manifest, &head); err != nil {
		return r, err
	}
	if head.Resetting {
		return r, interrupted(transition.Reset)
	}
	if head.Rescaling != 0 {
		return r, interrupted(transition.Rescale)
	}

	r.Origin = transition.Origin{ID: mark.Restore, Savepoint: mark.Savepoint}
	if isReset {
		r.Origin.ID = cmp.Or(mark.Restore, [16]byte{1}) // a reset had no ID, and any will do
	}
	if kind, holdsApp := unfinishedKinds[mark.State]; holdsApp {
		r.Operation = transition.Operation{Kind: kind, Phase: transition.Finish}
		r.Operation.Work, err = json.Marshal(map[string]any{"dir": mark.Dir, "detail": struct{}{}})
	}
	if err == nil && head.Format == secondFormat {
		r.Manifest, err = ConvertManifest(r.Manifest, committed)
	}
	return r, err
}

// unfinishedKinds has the states of a savepoint's marker in which the app must not run.
var unfinishedKinds = map[string]transition.Kind{"retired": transition.Move, "restoring": transition.Restore}

func decodeIfPresent(value []byte, into any) error {
	if value == nil {
		return nil
	}
	if err := json.Unmarshal(value, into); err != nil {
		return fmt.Errorf("%w: %w", manifest.ErrMalformed, err)
	}
	return nil
}

func interrupted(kind transition.Kind) error {
	return fmt.Errorf("%w, because a release before 0.2 was interrupted in a %s of the app, which has already changed some of its state: "+
		"repeat that command with the same release", manifest.ErrUnreadable, kind)
}
