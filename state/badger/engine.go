package badger

import (
	"bytes"
	"context"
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

// The keys of the database are numberKey, and dataPrefix followed by the key of a row. The value of a
// row is followed by the CRC-32C of key and value.
const (
	dataPrefix  = 1
	rowOverhead = 1 + crc32.Size
)

var numberKey = []byte{0, 'n'}

// engine is one store. One goroutine calls Apply, Load, Checkpoint and Close. Any goroutine may
// call Get and Scan. The backend calls suspend, and the writer of another store may call shrink.
type engine struct {
	backend   *Backend
	dir       string
	spec      state.Spec
	log       zerolog.Logger
	maxBuffer int64
	release   func()

	writing   sync.Mutex // held during writes; guards the fields of this block
	db        *badger.DB // nil until a row is spilled
	memtable  int64      // size of the memtables of db
	spares    spares
	marks     []fileMark  // of the database at the last checkpoint
	number    uint64      // of the last checkpoint
	saved     savedBuffer // of the last checkpoint
	peers     uint32      // of the last checkpoint
	loading   bool        // a restore from the beginning fills the buffer, and can become a bulk
	bulk      *bulk       // the current restore, or nil
	failed    error       // why no more writes are possible
	ended     bool        // the store was closed or suspended
	collected int64       // size of the value logs after the last garbage collection

	buffered atomic.Int64 // size of the buffer as it counts in Backend.buffered
	onDisk   atomic.Bool  // there is a database or a bulk
	logged   atomic.Int64 // approximate size of the logs
	scans    atomic.Int64 // since the last checkpoint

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

// openVerified opens the store. If the files are damaged, it opens an empty one.
func (e *engine) openVerified(ctx context.Context) error {
	e.idle = sync.NewCond(&e.mu)
	e.resetBuffer()
	reason := e.openChecked(ctx)
	if reason == nil {
		return nil
	}
	if err := e.closeDatabase(); err != nil {
		reason = errors.Join(reason, err)
	}
	if errors.Is(reason, errNoCheckpoint) {
		e.log.Debug().Msg("the store has no checkpoint. Starting with an empty store")
	} else if ctx.Err() != nil || cannotOpen(reason) {
		return reason
	} else {
		e.log.Warn().Err(reason).Str("directory", e.dir).
			Msg("the store's files differ from its checkpoint: they are removed and the store is rebuilt from its changelog; " +
				"nothing needs to be done, but look at the disk if it happens again")
	}
	return e.openEmpty()
}

// openEmpty removes all files and opens an empty store.
func (e *engine) openEmpty() error {
	e.forgetPosition()
	if err := startOver(e.dir); err != nil {
		return fmt.Errorf("remove the store's files: %w", err)
	}
	e.publish(nil)
	e.marks, e.number, e.collected, e.saved = nil, 0, 0, savedBuffer{}
	e.logged.Store(0)
	return nil
}

var errNoCheckpoint = errors.New("there is no checkpoint")

// openChecked opens the store if its files match the checkpoint. After an error, call closeDatabase.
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
	// An interrupted restore may have left this directory.
	if err := os.RemoveAll(runsDir(e.dir)); err != nil {
		return err
	}
	if err := c.buffer.load(e.dir, e.buffer); err != nil {
		return err
	}
	e.count()
	if len(c.files) > 0 {
		return e.openCheckedDatabase(ctx, c)
	}
	// A database can have only rows that were spilled after the checkpoint, and that the restore writes again.
	if err := os.RemoveAll(databaseDir(e.dir)); err != nil {
		return err
	}
	e.publish(nil)
	e.remember(c)
	return nil
}

// openCheckedDatabase opens the database if its files match the checkpoint.
func (e *engine) openCheckedDatabase(ctx context.Context, c *checkpoint) error {
	database := databaseDir(e.dir)
	if err := removeEmptyLogs(database); err != nil {
		return err
	}
	if err := verify(ctx, database, c); err != nil {
		return err
	}
	named, _, err := readManifest(database)
	if err != nil {
		return err
	}
	if err := e.openDatabase(int(c.peers)); err != nil {
		return err
	}
	e.publish(lowestKey(e.db))
	if err := e.verifyOpened(named, c.number); err != nil {
		return err
	}
	return e.adopt(c, named)
}

// adopt uses c as the current checkpoint, after the opened database was verified.
func (e *engine) adopt(c *checkpoint, named []string) error {
	e.marks = slices.DeleteFunc(c.files, func(m fileMark) bool {
		_, still := slices.BinarySearch(named, m.name)
		return strings.HasSuffix(m.name, tableSuffix) && !still
	})
	// Badger has created new logs, and may reuse names of old ones. List the current files.
	e.awaitFlush()
	return e.record(*c, true)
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

// openDatabase opens or creates the database. peers is the number of databases that the process is
// expected to have.
func (e *engine) openDatabase(peers int) error {
	dir := databaseDir(e.dir)
	// Badger reads a write-ahead log into one memtable, which must not be smaller than the one that
	// wrote it.
	memtable := e.backend.addDatabase(peers, largestWriteAhead(dir)/2)
	options := databaseOptions(dir, memtable, e.log)
	if e.backend.config.noCompactions {
		options.NumCompactors, options.NumLevelZeroTablesStall = 0, math.MaxInt
	}
	var db *badger.DB
	err := e.backend.makeRoom(memtablesOf(memtable) / 2)
	if err == nil {
		db, err = badger.Open(options)
	}
	if err != nil {
		e.backend.removeDatabase(memtable)
		return err
	}
	e.db, e.memtable = db, memtable
	e.onDisk.Store(true)
	e.spares, err = newSpares(dir, memtable)
	return err
}

// needDatabase creates the database if the store has none.
func (e *engine) needDatabase() error {
	if e.db != nil {
		return nil
	}
	err := e.openDatabase(len(e.backend.largeStores()))
	if err == nil {
		err = e.writeNumber(e.number) // Close lists the database in the last checkpoint
	}
	if err != nil {
		return e.fail("create the database", err)
	}
	e.publish(nil)
	return nil
}

// closeDatabase ends all reads, empties the buffer, and closes the database if there is one. That writes
// its memtables to tables.
func (e *engine) closeDatabase() error {
	e.publishNone()
	e.resetBuffer()
	e.onDisk.Store(false)
	if e.db == nil {
		return nil
	}
	err := errors.Join(e.db.Close(), removeEmptyLogs(databaseDir(e.dir)))
	e.backend.removeDatabase(e.memtable)
	e.db, e.memtable = nil, 0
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
	if err := e.finishBulk(context.Background()); err != nil {
		return err
	}
	return e.writeAndTrim(b)
}

// writeAndTrim writes a batch to the buffer, and keeps the buffers within their budget.
func (e *engine) writeAndTrim(b *state.Batch) error {
	defer e.count()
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
	from, to := append([]byte{dataPrefix}, floor...), append([]byte{dataPrefix}, bound...)
	err := e.update("delete keys", 0, func(batch *badger.WriteBatch) (err error) {
		it := e.snapshot.txn.NewIterator(badger.IteratorOptions{Prefix: from[:1]})
		defer it.Close()
		for it.Seek(from); err == nil && it.Valid() && bytes.Compare(it.Item().Key(), to) < 0; it.Next() {
			err = batch.Delete(it.Item().KeyCopy(nil))
		}
		return err
	})
	if err == nil {
		e.publish(bytes.Clone(bound))
	}
	return err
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
	if err := e.finishBulk(context.Background()); err != nil {
		return err
	}
	saved, err := e.saveBuffer()
	if err != nil {
		return err
	}
	c := checkpoint{position: p, number: e.number + 1, buffer: saved, peers: uint32(len(e.backend.largeStores()))}
	if e.db != nil || e.spec.NoChangelog { // later writes of such a store must survive a crash too
		if err := e.syncDatabase(c.number); err != nil {
			return err
		}
	}
	if err := e.record(c, e.db != nil); err != nil {
		return e.fail("make a checkpoint", err)
	}
	e.scans.Store(0)
	e.publish(e.snapshot.floor) // Badger keeps everything that the oldest snapshot can see
	return nil
}

// syncDatabase prepares the database for the checkpoint with this number.
func (e *engine) syncDatabase(number uint64) error {
	if err := e.needDatabase(); err != nil {
		return err
	}
	if err := e.collectGarbage(); err != nil {
		return e.fail("collect garbage", err)
	}
	if err := e.writeNumber(number); err != nil {
		return err
	}
	if err := e.db.Sync(); err != nil {
		return e.fail("sync", err)
	}
	e.awaitFlush()
	return nil
}

func (e *engine) writeNumber(number uint64) error {
	return e.update("write the number of a checkpoint", 0, func(batch *badger.WriteBatch) error {
		return batch.Set(numberKey, binary.BigEndian.AppendUint64(nil, number))
	})
}

// record writes the checkpoint file. It adds the kind of the store to c, and the current files of the
// database if it has one.
func (e *engine) record(c checkpoint, hasDatabase bool) (err error) {
	if c.kind = e.spec.Kind; hasDatabase {
		if c.files, err = inventory(databaseDir(e.dir), e.marks); err != nil {
			return fmt.Errorf("list the files: %w", err)
		}
	}
	if err := writeCheckpoint(e.dir, &c); err != nil {
		return fmt.Errorf("write the checkpoint file: %w", err)
	}
	e.remember(&c)
	return c.buffer.removeOthers(e.dir)
}

// remember makes c the last checkpoint.
func (e *engine) remember(c *checkpoint) {
	var logged int64
	for _, m := range c.files {
		if isLog(m.name) {
			logged += m.size
		}
	}
	e.logged.Store(logged)
	e.marks, e.number, e.saved, e.peers = c.files, c.number, c.buffer, c.peers
	e.mu.Lock()
	e.position, e.positioned = c.position, true
	e.mu.Unlock()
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
	e.forgetPosition()
	e.bulk.remove()
	e.bulk, e.loading = nil, false
	if err := e.closeDatabase(); err != nil {
		return e.fail("clear the store", err)
	}
	if err := e.openEmpty(); err != nil {
		return e.fail("clear the store", err)
	}
	return nil
}

func (e *engine) forgetPosition() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.position, e.positioned = state.Position{}, false
}

// Position implements state.Engine.
func (e *engine) Position() (state.Position, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.position, e.positioned
}

// Size implements state.Engine. It adds up the buffer, the tables, and the data in logs that is not in
// a table.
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
	if s.db != nil {
		for _, t := range s.db.Tables() {
			size += int64(t.OnDiskSize)
		}
	}
	return size + int64(buffered)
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
	if !e.ended { // the store was not suspended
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

// end closes the store. Badger writes its memtables to tables. If there is a checkpoint, it is written
// again at the same position, with the new files.
func (e *engine) end() error {
	e.ended = true
	e.publishNone()
	e.bulk.remove()
	e.bulk = nil
	c, hasDatabase := checkpoint{position: e.position, number: e.number, buffer: e.saved, peers: e.peers}, e.db != nil
	if e.positioned && e.failed == nil && e.full == nil {
		// After an error the next start restores the writes since the checkpoint, as after a crash.
		c.buffer, _ = e.saveBuffer()
	}
	e.resetBuffer()
	if err := e.backend.awaitRoom(memtablesOf(e.memtable) / 2); err != nil {
		// The checkpoint remains valid, as after a crash. But the files stay open and the memory
		// stays in use until the process ends.
		return fmt.Errorf("%w: restart the process to open the store again", err)
	}
	err := e.closeDatabase()
	unchanged := !hasDatabase && c.buffer.first == e.saved.first && c.buffer.next == e.saved.next
	if err != nil || e.failed != nil || !e.positioned || unchanged {
		return err
	}
	if _, err := os.Stat(filepath.Join(e.dir, checkpointName)); err != nil {
		return nil // damage was found while it was open
	}
	return e.record(c, hasDatabase)
}

// suspend closes the store because the disk is full. All methods except Close return the reason
// from now on.
func (e *engine) suspend(full error) {
	e.writing.Lock()
	defer e.writing.Unlock()
	if e.ended {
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
