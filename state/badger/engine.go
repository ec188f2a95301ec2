package badger

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dgraph-io/badger/v4"
	"github.com/rs/zerolog"

	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/internal/rowtable"
)

// The keys of the database are numberKey, those of segments (see segmentKey), and dataPrefix followed
// by the key of a row. Segments and rows are followed by the CRC-32C of key and value.
const (
	dataPrefix  = 1
	rowOverhead = 1 + crc32.Size
)

var numberKey = []byte{0, 'n'}

// engine is one store. One goroutine calls Apply, Load, Checkpoint and Close. Any goroutine may
// call Get and Scan. The backend calls suspend.
type engine struct {
	backend   *Backend
	dir       string
	kind      state.Kind
	log       zerolog.Logger
	memtable  int64
	maxBuffer int64
	release   func()

	writing   sync.Mutex // held during writes; guards the fields of this block
	db        *badger.DB // nil if it is closed
	spares    spares
	marks     []fileMark   // of the last checkpoint
	number    uint64       // of the last checkpoint
	saved     segmentRange // of the last checkpoint
	retired   uint64       // saved segments below this number were deleted
	buffered  int64        // size of the buffer as it counts in Backend.buffered
	fresh     bool         // the database is empty, so a restore can use the stream writer
	bulk      *bulk        // the current restore, or nil
	failed    error        // why no more writes are possible
	collected int64        // size of the value logs after the last garbage collection

	logged atomic.Int64 // approximate size of the logs
	scans  atomic.Int64 // since the last checkpoint

	// view lets readers see the buffer and the snapshot of the same moment. Changes of the buffer
	// need both writing and view.
	view   sync.RWMutex
	buffer *rowtable.Table

	mu         sync.Mutex // guards the fields below
	idle       *sync.Cond // signals that a snapshot was released
	snapshot   *snapshot  // for readers; nil during a restore
	readers    int        // number of snapshots in use, including old ones
	closed     bool
	full       error // set if the database was closed because of a full disk
	position   state.Position
	positioned bool
}

var _ state.Engine = (*engine)(nil)

// openVerified opens the database. If the files are damaged, it opens an empty one.
func (e *engine) openVerified() error {
	e.idle, e.buffer = sync.NewCond(&e.mu), new(rowtable.Table)
	reason := e.openChecked()
	if reason == nil {
		return nil
	}
	if errors.Is(reason, errNoCheckpoint) {
		e.log.Debug().Msg("the store has no checkpoint. Starting with an empty store")
	} else if cannotOpen(reason) {
		return reason
	} else {
		e.log.Warn().Err(reason).Str("directory", e.dir).
			Msg("the store's files differ from its checkpoint: they are removed and the store is rebuilt from its changelog; " +
				"nothing needs to be done, but look at the disk if it happens again")
	}
	return e.openEmpty()
}

// openEmpty removes all files and opens an empty database.
func (e *engine) openEmpty() error {
	if err := startOver(e.dir); err != nil {
		return fmt.Errorf("remove the store's files: %w", err)
	}
	if err := e.openDatabase(); err != nil {
		return err
	}
	e.fresh, e.marks, e.number, e.collected = true, nil, 0, 0
	e.saved, e.retired = segmentRange{}, 0
	e.logged.Store(0)
	return nil
}

var errNoCheckpoint = errors.New("there is no checkpoint")

// openChecked opens the database if its files match the checkpoint.
func (e *engine) openChecked() error {
	c, err := readCheckpoint(e.dir)
	if errors.Is(err, os.ErrNotExist) {
		return errNoCheckpoint
	}
	if err != nil {
		return err
	}
	if c.kind != e.kind {
		return fmt.Errorf("the checkpoint belongs to a %v store, but this is a %v store", c.kind, e.kind)
	}
	// An interrupted restore may have left this directory.
	if err := os.RemoveAll(runsDir(e.dir)); err != nil {
		return err
	}
	database := databaseDir(e.dir)
	if err := removeEmptyLogs(database); err != nil {
		return err
	}
	if err := verify(database, c); err != nil {
		return err
	}
	named, _, err := readManifest(database)
	if err != nil {
		return err
	}
	if err := e.openDatabase(); err != nil {
		return err
	}
	err = e.verifyOpened(named, c.number)
	if err == nil {
		err = e.loadBuffer(c.segments)
	}
	if err == nil {
		err = e.adopt(c, named)
	}
	if err != nil {
		err = errors.Join(err, e.closeDatabase())
	}
	return err
}

// adopt uses c as the current checkpoint, after the opened database was verified.
func (e *engine) adopt(c *checkpoint, named []string) error {
	e.marks = slices.DeleteFunc(c.files, func(m fileMark) bool {
		_, still := slices.BinarySearch(named, m.name)
		return strings.HasSuffix(m.name, tableSuffix) && !still
	})
	// Badger has created new logs, and may reuse names of old ones. List the current files.
	e.awaitFlush()
	return e.record(c.position, c.number, c.segments)
}

// verifyOpened checks that Badger loaded the tables that the MANIFEST named before, and that the
// database contains a checkpoint number of at least number. Compaction may begin at once, so a
// table may be missing if the MANIFEST no longer names it.
func (e *engine) verifyOpened(named []string, number uint64) error {
	loaded := map[string]bool{}
	for _, t := range e.db.Tables() {
		loaded[fmt.Sprintf("%06d%s", t.ID, tableSuffix)] = true
	}
	now, _, err := readManifest(databaseDir(e.dir))
	if err != nil {
		return err
	}
	for _, name := range named {
		if _, still := slices.BinarySearch(now, name); still && !loaded[name] {
			return fmt.Errorf("badger ignored table %s", name)
		}
	}
	item, err := e.snapshot.txn.Get(numberKey)
	if err != nil {
		return fmt.Errorf("the database does not contain checkpoint %d: %w", number, err)
	}
	return item.Value(func(b []byte) error {
		if len(b) != 8 || binary.BigEndian.Uint64(b) < number {
			return fmt.Errorf("the database is older than checkpoint %d: its number is %x", number, b)
		}
		return nil
	})
}

// cannotOpen reports whether an error says nothing about the files.
func cannotOpen(err error) bool {
	return errors.Is(err, os.ErrPermission) || errors.Is(err, state.ErrNoSpace) || isResourceError(err) ||
		strings.Contains(err.Error(), "Cannot acquire directory lock")
}

func (e *engine) openDatabase() error {
	options := databaseOptions(databaseDir(e.dir), e.memtable, e.log)
	if e.backend.config.noCompactions {
		options.NumCompactors, options.NumLevelZeroTablesStall = 0, math.MaxInt
	}
	db, err := badger.Open(options)
	if err != nil {
		return err
	}
	if e.spares, err = newSpares(databaseDir(e.dir), e.memtable); err != nil {
		return errors.Join(err, db.Close())
	}
	e.db = db
	e.publish(lowestKey(db))
	return nil
}

// closeDatabase closes the database. This writes its memtables to tables.
func (e *engine) closeDatabase() error {
	e.publishNone()
	e.resetBuffer()
	err := errors.Join(e.db.Close(), removeEmptyLogs(databaseDir(e.dir)))
	e.db = nil
	return err
}

// writable returns an error if no writes are possible.
func (e *engine) writable(size int64) error {
	e.mu.Lock()
	closed := e.closed
	e.mu.Unlock()
	if closed {
		return state.ErrClosed
	}
	if e.failed != nil {
		return e.failed
	}
	return e.roomFor(size)
}

// roomFor returns an error if the disk is too full for a write of this size.
func (e *engine) roomFor(size int64) error {
	e.backend.written.Store(true)
	// Data is written to a log and to a table, and tables are merged.
	return e.backend.makeRoom(2*size + memtablesOf(e.memtable)/2)
}

// fail notes that the content of the database is unknown.
func (e *engine) fail(what string, err error) error {
	e.failed = fmt.Errorf("badger: %s: %w: the store must be opened again", what, err)
	return e.failed
}

// Apply implements state.Engine. Readers see all writes of the batch or none.
func (e *engine) Apply(b *state.Batch) error {
	e.writing.Lock()
	defer e.writing.Unlock()
	return e.apply(b)
}

func (e *engine) apply(b *state.Batch) error {
	if err := e.writable(int64(b.Bytes())); err != nil {
		return err
	}
	if err := e.finishBulk(); err != nil {
		return err
	}
	if err := e.write(b); err != nil {
		return err
	}
	if err := e.compact(b.Bytes()); err != nil {
		return err
	}
	return e.trim()
}

// update writes a batch of about size bytes to the database. what names it in errors.
func (e *engine) update(what string, size int, fill func(*badger.WriteBatch) error) error {
	if err := e.roomFor(int64(size)); err != nil {
		return err
	}
	if err := e.spares.prepare(int64(size)); err != nil {
		return fmt.Errorf("badger: %w: %w", state.ErrNoSpace, err)
	}
	e.fresh = false
	batch := e.db.NewWriteBatch()
	defer batch.Cancel()
	err := fill(batch)
	if err == nil {
		err = batch.Flush()
	}
	if err != nil {
		return e.fail(what, err)
	}
	e.logged.Add(int64(size))
	return nil
}

// deleteBefore deletes the rows of the database whose keys are less than bound.
func (e *engine) deleteBefore(bound []byte) error {
	floor := e.snapshot.floor
	if floor == nil || bytes.Compare(bound, floor) <= 0 {
		return nil
	}
	if err := e.deleteRange(append([]byte{dataPrefix}, floor...), append([]byte{dataPrefix}, bound...)); err != nil {
		return err
	}
	e.publish(bytes.Clone(bound))
	return nil
}

// deleteRange deletes the keys of the snapshot in [from, to). Both must begin with the same byte.
func (e *engine) deleteRange(from, to []byte) error {
	return e.update("delete keys", 0, func(batch *badger.WriteBatch) (err error) {
		it := e.snapshot.txn.NewIterator(badger.IteratorOptions{Prefix: from[:1]})
		defer it.Close()
		for it.Seek(from); err == nil && it.Valid() && bytes.Compare(it.Item().Key(), to) < 0; it.Next() {
			err = batch.Delete(it.Item().KeyCopy(nil))
		}
		return err
	})
}

// flushPatience is how long Checkpoint waits for memtables to become tables. If that takes longer,
// it lists their logs.
const flushPatience = 2 * time.Second

// Checkpoint implements state.Engine.
func (e *engine) Checkpoint(p state.Position) error {
	e.writing.Lock()
	defer e.writing.Unlock()
	if err := e.writable(0); err != nil {
		return err
	}
	if err := e.finishBulk(); err != nil {
		return err
	}
	if err := e.collectGarbage(); err != nil {
		return e.fail("collect garbage", err)
	}
	segments, err := e.saveBuffer()
	if err != nil {
		return err
	}
	number := e.number + 1
	err = e.update("write the number of a checkpoint", 0, func(batch *badger.WriteBatch) error {
		return batch.Set(numberKey, binary.BigEndian.AppendUint64(nil, number))
	})
	if err != nil {
		return err
	}
	if err := e.db.Sync(); err != nil {
		return e.fail("sync", err)
	}
	e.awaitFlush()
	if err := e.record(p, number, segments); err != nil {
		return e.fail("make a checkpoint", err)
	}
	e.scans.Store(0)
	e.publish(e.snapshot.floor) // Badger keeps everything that the oldest snapshot can see
	return e.deleteRetired()
}

// record writes the checkpoint file with the current files.
func (e *engine) record(p state.Position, number uint64, segments segmentRange) error {
	marks, err := inventory(databaseDir(e.dir), e.marks)
	if err != nil {
		return fmt.Errorf("list the files: %w", err)
	}
	c := &checkpoint{kind: e.kind, position: p, number: number, segments: segments, files: marks}
	if err := writeCheckpoint(e.dir, c); err != nil {
		return fmt.Errorf("write the checkpoint file: %w", err)
	}
	var logged int64
	for _, m := range marks {
		if isLog(m.name) {
			logged += m.size
		}
	}
	e.logged.Store(logged)
	e.marks, e.number, e.saved = marks, number, segments
	e.mu.Lock()
	e.position, e.positioned = p, true
	e.mu.Unlock()
	return nil
}

// awaitFlush waits until there is only one memtable.
func (e *engine) awaitFlush() {
	for begin := time.Now(); time.Since(begin) < flushPatience; time.Sleep(time.Millisecond) {
		names, err := logs(databaseDir(e.dir))
		if err != nil {
			return // listing the files reports the error
		}
		waiting := 0
		for _, name := range names {
			if strings.HasSuffix(name, writeAheadExt) {
				waiting++
			}
		}
		if waiting <= 1 {
			return
		}
	}
}

// garbageThreshold is the size of value logs at which garbage collection begins.
const garbageThreshold = 64 << 20

// collectGarbage rewrites value logs that are half unused, if they have doubled in size since the
// last time. Only values above the threshold in databaseOptions are in value logs, so most stores
// have none.
func (e *engine) collectGarbage() error {
	var size int64
	for _, m := range e.marks {
		if strings.HasSuffix(m.name, valueLogExt) {
			size += m.size
		}
	}
	if size < max(garbageThreshold, 2*e.collected) {
		return nil
	}
	for {
		err := e.db.RunValueLogGC(0.5)
		if errors.Is(err, badger.ErrNoRewrite) {
			break
		}
		if err != nil {
			return err
		}
	}
	e.collected = size
	return nil
}

// Clear implements state.Engine.
func (e *engine) Clear() error {
	e.writing.Lock()
	defer e.writing.Unlock()
	if err := e.writable(0); err != nil {
		return err
	}
	e.mu.Lock()
	e.position, e.positioned = state.Position{}, false
	e.mu.Unlock()
	e.bulk.remove()
	e.bulk = nil
	if err := e.closeDatabase(); err != nil {
		return e.fail("clear the store", err)
	}
	if err := e.openEmpty(); err != nil {
		return e.fail("clear the store", err)
	}
	return nil
}

// Position implements state.Engine.
func (e *engine) Position() (state.Position, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.position, e.positioned
}

// Size implements state.Engine. It returns the size of the tables plus the data in logs that is not
// in a table, or the size of the buffer if that is more.
func (e *engine) Size() int64 {
	e.view.RLock()
	buffered := e.buffer.Bytes()
	e.view.RUnlock()
	s, err := e.acquire()
	if err != nil {
		return 0
	}
	defer e.releaseSnapshot(s)
	size := e.logged.Load()
	for _, t := range e.db.Tables() {
		size += int64(t.OnDiskSize)
	}
	return max(size, int64(buffered))
}

// Close implements state.Engine.
func (e *engine) Close() error {
	e.mu.Lock()
	if e.closed {
		e.mu.Unlock()
		return state.ErrClosed
	}
	e.closed = true
	e.mu.Unlock()
	e.writing.Lock()
	defer e.writing.Unlock()
	var err error
	if e.db != nil { // the database was not suspended
		err = e.end()
	}
	if e.db == nil {
		e.release()
	}
	if err != nil {
		return fmt.Errorf("badger: close: %w", err)
	}
	return nil
}

// end closes the database. Badger writes its memtables to tables. If there is a checkpoint, it is
// written again at the same position, with the new files.
func (e *engine) end() error {
	e.publishNone()
	e.bulk.remove()
	e.bulk = nil
	segments := e.saved
	if e.positioned && e.failed == nil && e.full == nil {
		// After an error the next start restores the writes since the checkpoint, as after a crash.
		if all, err := e.saveBuffer(); err == nil {
			segments = all
		}
	}
	e.resetBuffer()
	if err := e.backend.awaitRoom(memtablesOf(e.memtable)/2); err != nil {
		// The checkpoint remains valid, as after a crash. But the files stay open and the memory
		// stays in use until the process ends.
		return fmt.Errorf("%w: restart the process to open the store again", err)
	}
	err := e.closeDatabase()
	if err != nil || e.failed != nil || !e.positioned {
		return err
	}
	if _, err := os.Stat(filepath.Join(e.dir, checkpointName)); err != nil {
		return nil // damage was found while it was open
	}
	return e.record(e.position, e.number, segments)
}

// suspend closes the database because the disk is full. All methods except Close return the reason
// from now on.
func (e *engine) suspend(full error) {
	e.writing.Lock()
	defer e.writing.Unlock()
	if e.db == nil {
		return
	}
	e.mu.Lock()
	e.full = full
	e.mu.Unlock()
	if err := e.end(); err != nil {
		e.log.Error().Err(err).Msg("cannot close a store")
	}
	e.failed = full
}
