package transition

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/leatlog/leat/internal/plan"
)

// Record is the state of an app's lifecycle. The zero value describes an app that has never run. Treat it as immutable.
type Record struct {
	// Revision counts the changes to the record, and Generation counts the commits among them. The manifest's ledger
	// numbers its generations separately, because it counts only the deploys that add or replace something.
	Revision   int64 `json:"-"`
	Generation int64 `json:"generation"`
	// Program identifies the programs that may run the app's tasks. Programs share an ID if they can run side by side.
	// It is "" until the first start, and again after a reset, a restore or a rescale in place.
	Program string `json:"program,omitempty"`
	// Manifest is the generation's encoded manifest.Manifest, or nil.
	Manifest json.RawMessage `json:"manifest,omitempty"`
	// Origin is the zero value until the first reset or restore.
	Origin Origin `json:"origin,omitzero"`
	// Operation is the zero value unless one is in progress.
	Operation Operation `json:"operation,omitzero"`
}

// Origin describes the reset or restore from which an app's state descends.
type Origin struct {
	// ID is random. When it changes, local stores without a changelog and unfinished rebuilds are obsolete.
	ID [16]byte `json:"id"`
	// Savepoint is the restored savepoint's ID, or "" after a reset.
	Savepoint string `json:"savepoint,omitempty"`
	// Delivered keeps the sinks' committed offsets in the topics that the command has deleted. A savepoint may still have those
	// topics' records. See offline.DeliveredKey for the keys.
	Delivered map[string]int64 `json:"delivered,omitempty"`
}

// Operation is a change that has begun, and is neither finished nor abandoned.
type Operation struct {
	Kind  Kind  `json:"kind"`
	Phase Phase `json:"phase"`
	// Owner identifies the process that carries out the operation.
	Owner string `json:"owner"`
	// Targets has the input offsets up to which the tasks must read in the phase Drain. In the phase Sealed, it has
	// those that they have missed, and the ends of the inputs that they don't read. Package cut explains why.
	Targets plan.Offsets `json:"targets,omitempty"`
	// Rebuild names the rebuild that may finish in the phase Sealed. A third version may be rebuilding too, and the
	// app's offsets needn't suit that one.
	Rebuild string `json:"rebuild,omitempty"`
	// Work describes what is left to do in the phase Finish. Its format depends on Kind.
	Work json.RawMessage `json:"work,omitempty"`
}

// Kind is the kind of an [Operation].
type Kind string

// The kinds of operations.
const (
	Deploy  Kind = "deploy"
	Reset   Kind = "reset"
	Restore Kind = "restore"
	Rescale Kind = "rescale"
	Prune   Kind = "prune"
	// Conversion rewrites an app from before 0.1. See package upgrade.
	Conversion Kind = "conversion"
	// Save only pauses the app. It never commits.
	Save Kind = "save"
	// Move retires an app that continues on another cluster. It is never finished here, so the app stays held until a
	// restore or a reset replaces it.
	Move Kind = "move"
)

// Phase is the stage that an [Operation] has reached.
type Phase string

// The phases, in order.
const (
	// Steady means that there is no operation.
	Steady Phase = ""
	// Pause makes the processes stop committing. Unlike in [Hold], they keep their tasks open, so they can resume at once.
	Pause Phase = "pause"
	// Drain makes the tasks finish the records in flight and reach [Operation.Targets], with as little other input as possible.
	Drain Phase = "drain"
	// Hold makes the processes give up their tasks. The owner then verifies the change, which is its last chance to
	// refuse it.
	Hold Phase = "hold"
	// Sealed tells [Operation.Rebuild] that the deploy is verified and the app's offsets are final. The app is still held.
	Sealed Phase = "sealed"
	// Finish means that the operation is committed, but has work left.
	Finish Phase = "finish"
)

// IsUncommitted reports whether an operation in this phase can be abandoned.
func (p Phase) IsUncommitted() bool { return p != Steady && p != Finish }

// AllowsTasks reports whether the processes of r.Program may run tasks.
func (r Record) AllowsTasks() bool {
	op := r.Operation
	return op.Phase == Steady || op.Phase == Pause || op.Phase == Drain || op.Kind == Prune
}

// IsVacant reports whether no program may run and no operation is in progress. There is nobody to take over from, so
// any program can become the next generation with [Amend].
func (r Record) IsVacant() bool { return r.Program == "" && r.Operation.Phase == Steady }

// ErrConflict means that another participant has changed the record first. Read it again to find out what to do.
var ErrConflict = errors.New("another process has changed the app in the meantime")

// Log stores an app's record.
type Log interface {
	// Read returns the current record.
	Read(ctx context.Context) (Record, error)
	// Swap stores next if the current record has the revision just before it. It returns ErrConflict unless next is
	// the current record afterwards. After any error, next may have been stored anyway.
	Swap(ctx context.Context, next Record) error
}

// replace stores a modified copy of the current record, and returns it with its new revision.
func replace(ctx context.Context, log Log, modified Record) (Record, error) {
	modified.Revision++
	return modified, log.Swap(ctx, modified)
}

// enter moves the operation to another phase.
func enter(ctx context.Context, log Log, r Record, phase Phase) (Record, error) {
	r.Operation.Phase = phase
	return replace(ctx, log, r)
}

// end removes the operation. Before its commit, that abandons it.
func end(ctx context.Context, log Log, r Record) error {
	r.Operation = Operation{}
	_, err := replace(ctx, log, r)
	return err
}

// Outcome is what an operation commits.
type Outcome struct {
	// Manifest is the next generation's manifest. Work is nil if nothing is left to do after the commit.
	Manifest, Work json.RawMessage
	// Origin is nil unless the operation replaces the app's state.
	Origin *Origin
}

// commit begins the next generation.
func commit(ctx context.Context, log Log, r Record, program string, outcome Outcome) (Record, error) {
	r.Generation++
	r.Program = program
	r.Manifest = outcome.Manifest
	if outcome.Origin != nil {
		r.Origin = *outcome.Origin
	}
	r.Operation.Phase = Finish
	r.Operation.Work = outcome.Work
	if outcome.Work == nil {
		r.Operation = Operation{}
	}
	return replace(ctx, log, r)
}

// MayAmend reports whether a program needs no handover, because it can run beside the current generation's other
// processes or because the app is vacant.
func (r Record) MayAmend(program string) bool {
	return r.IsVacant() || (r.Program == program && r.AllowsTasks())
}

// Amend records a program's manifest in one step. It returns [ErrConflict] unless [Record.MayAmend].
func Amend(ctx context.Context, log Log, r Record, program string, manifest []byte) (err error) {
	switch {
	case !r.MayAmend(program):
		err = ErrConflict
	case r.IsVacant():
		_, err = commit(ctx, log, r, program, Outcome{Manifest: manifest})
	default:
		r.Manifest = manifest
		_, err = replace(ctx, log, r)
	}
	return err
}
