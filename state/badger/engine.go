package badger

import (
	"context"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/state/rowtable"
	"github.com/leatlog/leat/state"
)

// engine implements state.Engine for one store. A single goroutine calls Apply, Load, Checkpoint and Close, while any
// goroutine may call Get and Scan. In addition, the backend may call suspend, and another store's writer may call
// shrink.
type engine struct {
	backend *Backend
	dir     string
	spec    state.Spec
	log     zerolog.Logger
	release func()

	writing    sync.Mutex  // held during writes; guards the fields of this block
	recorded   []run       // the runs in the last checkpoint
	saved      savedBuffer // the buffer files in the last checkpoint
	lastRun    uint64      // the highest run number so far
	merge      *merge      // the merge in progress, or nil
	overflowed bool        // rows were spilled for lack of memory since the last checkpoint
	loading    bool        // a restore is under way
	failed     error       // once set, all writes fail with this error
	ended      bool        // the store was closed or suspended

	position  atomic.Pointer[state.Position] // the last checkpoint's, or nil
	closed    atomic.Bool
	buffered  atomic.Int64 // this buffer's contribution to Backend.buffered
	scans     atomic.Int64 // number of scans since the last checkpoint
	isDamaged atomic.Bool  // a read has failed

	// view gives readers a consistent view of the buffer and the snapshot. To modify the buffer, hold both the writing
	// and view locks.
	view   sync.RWMutex
	buffer *rowtable.Table

	mu       sync.Mutex // guards the fields below
	snapshot *snapshot  // nil during Clear and once closed; changing it also requires e.writing
	full     error      // set if the store was suspended because of a full disk

	// readers counts the snapshots in use, including old ones. It grows only under mu, and while there is a snapshot.
	readers sync.WaitGroup
}

var _ state.Engine = (*engine)(nil)

// openVerified opens the store. If the files are damaged, it opens an empty one, or salvages an event store.
func (e *engine) openVerified(ctx context.Context) error {
	e.resetBuffer()
	reason := e.openChecked(ctx)
	if reason == nil {
		return nil
	}
	e.unload()
	isNew := errors.Is(reason, errNoCheckpoint)
	if !isNew && (ctx.Err() != nil || cannotOpen(reason)) {
		return reason
	}
	if e.spec.Kind == state.Events {
		found, err := e.salvage()
		if found {
			return nil
		}
		e.unload()
		if err != nil {
			return err
		}
	}
	switch {
	case isNew:
		e.log.Debug().Msg("the store has no checkpoint. Starting with an empty store")
	case errors.Is(reason, errOtherFormat):
		e.log.Info().Str("directory", e.dir).Msg("another release has written the store's files, so the store is rebuilt from its changelog")
	default:
		e.log.Warn().Err(reason).Str("directory", e.dir).
			Msg("the store's files differ from its checkpoint: they are removed and the store is rebuilt from its changelog; " +
				"nothing needs to be done, but look at the disk if it happens again")
	}
	return e.openEmpty()
}

// openEmpty removes all files and opens an empty store.
func (e *engine) openEmpty() error {
	e.position.Store(nil)
	if err := startOver(e.dir); err != nil {
		return fmt.Errorf("remove the store's files: %w", err)
	}
	e.publish(nil)
	e.saved = savedBuffer{}
	e.overflowed = false
	return nil
}

var errNoCheckpoint = errors.New("there is no checkpoint")

// openChecked opens the store if its files match the checkpoint. After an error, call unload.
func (e *engine) openChecked(ctx context.Context) error {
	c, err := readCheckpoint(e.dir)
	if errors.Is(err, os.ErrNotExist) {
		return errNoCheckpoint
	}
	if err != nil {
		return err
	}
	if c.kind != e.spec.Kind {
		return fmt.Errorf("the checkpoint belongs to a %v store, but this is a %v store", c.kind, e.spec.Kind)
	}
	// Unlisted runs are safe to remove. Their rows are either in listed runs or will be restored from the changelog.
	if err := removeOtherRuns(e.dir, c.runs); err != nil {
		return err
	}
	if err := c.buffer.load(e.dir, e.buffer); err != nil {
		return err
	}
	e.count()
	for _, m := range c.runs {
		e.lastRun = max(e.lastRun, m.number)
	}
	if err := e.convertDatabases(ctx, c); err != nil {
		return err
	}
	for _, m := range c.runs {
		r, err := e.openRun(m)
		if err != nil {
			return err
		}
		r.listed.Store(true)
		e.recorded = append(e.recorded, r)
	}
	e.publish(e.recorded)
	e.remember(c)
	return nil
}

// cannotOpen reports whether err was caused by the environment, such as missing permissions, rather than by damaged
// files.
func cannotOpen(err error) bool {
	if err == nil {
		return false
	}
	return errors.Is(err, os.ErrPermission) || errors.Is(err, state.ErrNoSpace) || errors.Is(err, errConversion) || isResourceError(err)
}

// unload stops any merge, waits for readers, empties the buffer and closes the runs. Runs that aren't in the
// checkpoint are deleted.
func (e *engine) unload() {
	e.stopMerge()
	e.publishNone()
	e.resetBuffer()
	release(e.recorded)
	e.recorded = nil
}

func (e *engine) newRunNumber() uint64 {
	e.lastRun++
	return e.lastRun
}

// smallWrite is the size below which a batch doesn't look up the free space, which would take longer than the write itself.
// The batch only goes to the write buffer, and [Backend.watch] notices a full disk within 100 ms.
const smallWrite = 4 << 10

// writable returns an error if no writes are possible.
func (e *engine) writable(size int64) error {
	if e.closed.Load() {
		return state.ErrClosed
	}
	e.pollMerge()
	if e.failed != nil {
		return e.failed
	}
	if e.isDamaged.Load() {
		return e.fail("write", state.ErrDamaged)
	}
	if 0 < size && size < smallWrite {
		return nil
	}
	return e.roomFor(size)
}

// roomFor returns an error if the disk is too full for a write of this size.
func (e *engine) roomFor(size int64) error {
	return e.backend.checkRoom(2 * size) // rows may be written twice: to a buffer file, then to a run
}

// fail makes all further writes fail.
func (e *engine) fail(what string, err error) error {
	e.failed = fmt.Errorf("badger: %s: %w: the store must be opened again", what, markNoSpace(err))
	return e.failed
}

// failUnlessFull wraps err and marks the store as failed, unless err is state.ErrNoSpace, which can be retried.
func (e *engine) failUnlessFull(what string, err error) error {
	if errors.Is(err, state.ErrNoSpace) {
		return fmt.Errorf("badger: %s: %w", what, err)
	}
	return e.fail(what, err)
}

// Apply implements state.Engine. Readers see all writes of the batch or none.
func (e *engine) Apply(b *state.Batch) error { return e.apply(b, false) }

// Load implements state.Engine. It works like Apply, but defers most merges until the next checkpoint.
func (e *engine) Load(b *state.Batch) error { return e.apply(b, true) }

// FinishLoad implements state.Engine. There is nothing to wait for, because merges run in the background.
func (e *engine) FinishLoad(context.Context) error {
	e.writing.Lock()
	defer e.writing.Unlock()
	return e.writable(0)
}

func (e *engine) apply(b *state.Batch, loading bool) error {
	e.writing.Lock()
	defer e.writing.Unlock()
	if err := e.writable(int64(b.Bytes())); err != nil {
		return err
	}
	e.loading = loading
	e.write(b)
	e.compact(b.Bytes())
	if err := e.trim(); err != nil {
		return err
	}
	if e.spec.NoChangelog && !loading { // persist the batch now, since no changelog can restore it after a crash
		return e.recordAgain()
	}
	return nil
}

// Checkpoint implements state.Engine.
func (e *engine) Checkpoint(p state.Position) error {
	e.writing.Lock()
	defer e.writing.Unlock()
	if err := e.writable(0); err != nil {
		return err
	}
	if err := e.spillInsteadOfSaving(); err != nil {
		return err
	}
	if err := e.record(p); err != nil {
		return err
	}
	e.scans.Store(0)
	e.loading = false
	e.startMerge()
	return nil
}

// record saves the buffer and writes a checkpoint with the current runs. Then it removes the files that only the previous
// checkpoint needed.
func (e *engine) record(p state.Position) error {
	saved, err := e.saveBuffer()
	if err != nil {
		return err
	}
	runs := e.snapshot.runs
	c := &checkpoint{kind: e.spec.Kind, position: p, buffer: saved, runs: infosOf(runs)}
	for _, r := range runs {
		r.listed.Store(true) // set first: even a failed write may leave the new checkpoint on disk
	}
	if err := writeCheckpoint(e.dir, c); err != nil {
		return e.fail("write the checkpoint file", err)
	}
	for _, old := range e.recorded {
		old.listed.Store(slices.ContainsFunc(runs, func(r run) bool { return r.runFiles == old.runFiles }))
	}
	release(e.recorded)
	e.recorded = retain(runs)
	e.remember(c)
	if err := saved.removeOthers(e.dir); err != nil {
		return e.fail("remove old files of the write buffer", err)
	}
	return nil
}

// recordAgain rewrites the last checkpoint to include the latest writes, but keeps its changelog position.
func (e *engine) recordAgain() error {
	first, next := e.buffer.Segments()
	unchanged := first == e.saved.first && next == e.saved.next && reflect.DeepEqual(infosOf(e.snapshot.runs), infosOf(e.recorded))
	if p := e.position.Load(); p != nil && !unchanged {
		return e.record(*p)
	}
	return nil
}

func infosOf(runs []run) (infos []runInfo) {
	for _, r := range runs {
		infos = append(infos, r.runInfo)
	}
	return infos
}

// remember makes c the last checkpoint.
func (e *engine) remember(c *checkpoint) {
	e.saved = c.buffer
	e.position.Store(new(c.position))
}

// Clear implements state.Engine.
func (e *engine) Clear() error {
	e.writing.Lock()
	defer e.writing.Unlock()
	if errors.Is(e.failed, errSalvaged) {
		e.failed = nil
	}
	if err := e.writable(0); err != nil {
		return err
	}
	e.position.Store(nil)
	e.unload()
	if err := e.openEmpty(); err != nil {
		return e.fail("clear the store", err)
	}
	return nil
}

// Position implements state.Engine.
func (e *engine) Position() (state.Position, bool) {
	if p := e.position.Load(); p != nil {
		return *p, true
	}
	return state.Position{}, false
}

// Size implements state.Engine. It adds up the buffer and the files of the runs.
func (e *engine) Size() int64 {
	s, err := e.acquire()
	if err != nil {
		return 0
	}
	defer e.releaseSnapshot(s)
	size := e.buffered.Load()
	for _, r := range s.runs {
		size += r.size()
	}
	return size
}

// Close implements state.Engine.
func (e *engine) Close() error {
	if e.closed.Swap(true) {
		return state.ErrClosed
	}
	e.writing.Lock()
	defer e.writing.Unlock()
	if !e.ended { // a suspended store has already been unloaded
		e.end()
	}
	e.release()
	return nil
}

// end closes the store. The writes since the last checkpoint are dropped, as in a crash.
func (e *engine) end() {
	e.ended = true
	e.pollMerge()
	e.unload()
	if e.isDamaged.Load() { // a checkpoint may have been in progress when the damage was found
		_ = retireCheckpoint(e.dir) // if this fails, the damage will be found again
	}
}

// suspend closes the store because the disk is full. From then on, reads and writes fail with the given error.
func (e *engine) suspend(full error) {
	e.writing.Lock()
	defer e.writing.Unlock()
	if e.ended {
		return
	}
	e.mu.Lock()
	e.full = full
	e.mu.Unlock()
	e.end()
	e.failed = full
}
