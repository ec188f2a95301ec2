package badger

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/pb"
	"github.com/dgraph-io/ristretto/v2/z"

	"github.com/leatlog/leat/state"
)

const (
	// version is the Badger version number used for all keys.
	version = 1
	// chunkBytes is how many bytes of pages are batched into one write to the stream writer.
	chunkBytes = 128 << 10
	// tablePatience is how long a writer waits for Badger to write a table.
	tablePatience = 5 * time.Second
)

// runSource describes the rows of a new run.
type runSource struct {
	number uint64
	// rows and bytes are upper bounds on the run's size, used to size its Bloom filter and tables.
	rows, bytes int64
	// keepFree is the disk space that must remain free while the run is written.
	keepFree int64
	// older lists all runs that precede the new run. A deletion marker is dropped if no older run can contain its key.
	older []run
	// each calls visit for each row in the order of the keys, until it returns false.
	each func(visit func(row) bool) error
}

// createRun writes, syncs and opens a new run, which the caller must release. It returns no run if there are no rows
// to write. On error, it removes any partial files. It may be called from any goroutine.
func (e *engine) createRun(ctx context.Context, s runSource) ([]run, error) {
	w := &runWriter{ctx: ctx, engine: e, source: s, dir: runDir(e.dir, s.number), info: runInfo{number: s.number}}
	var failed error
	err := s.each(func(r row) bool {
		if !r.deleted || mayHave(s.older, r.key) {
			failed = w.add(r)
		}
		return failed == nil
	})
	if err = cmp.Or(err, failed); err == nil && w.info.rows == 0 {
		return nil, nil
	}
	if err == nil {
		err = w.finish()
	}
	if err = errors.Join(err, w.close()); err == nil {
		w.info.files, err = sumRun(w.dir)
	}
	var created run
	if err == nil {
		created, err = e.openRun(w.info)
	}
	if err == nil {
		return []run{created}, nil
	}
	if isResourceError(err) {
		err = fmt.Errorf("%w: %w", state.ErrNoSpace, err)
	}
	return nil, errors.Join(err, os.RemoveAll(w.dir))
}

// runWriter writes rows to a new database with Badger's stream writer, which builds the tables directly.
//
// By default, the stream writer queues up to 16 tables in memory, and panics if it can't write one. So runWriter uses
// a separate stream for each table. Ending a stream reports errors instead of panicking, and gives us a chance to
// wait for the disk and check the free space.
type runWriter struct {
	ctx    context.Context
	engine *engine
	source runSource
	dir    string
	info   runInfo

	// These are nil before the first row.
	filter *z.MmapFile
	db     *badger.DB
	stream *badger.StreamWriter
	chunk  *z.Buffer

	kv        pb.KV  // the last finished page; StreamId is the current table's number
	page      []byte // empty if there is no current page
	pages     uint64
	table     int64 // size of the current table, 0 if there is none
	fullTable int64
}

// open creates the files.
func (w *runWriter) open() (err error) {
	w.fullTable = min(w.engine.backend.tableBytes(), max(chunkBytes, 2*w.source.bytes))
	if err := w.engine.roomFor(w.fullTable); err != nil {
		return err
	}
	if err := os.MkdirAll(w.dir, 0o755); err != nil {
		return err
	}
	w.filter, err = createFilter(filepath.Join(w.dir, filterName), w.source.rows)
	if err != nil {
		return err
	}
	options := databaseOptions(w.dir, w.engine.log)
	options.BaseTableSize = w.fullTable + w.fullTable/8 + 2*options.ValueThreshold // large enough that Badger never splits a table
	db, err := badger.OpenManaged(options)
	if err != nil {
		return err
	}
	w.db = db
	w.stream = db.NewStreamWriter()
	w.chunk = z.NewBuffer(chunkBytes+chunkBytes/4, "leat run")
	return w.stream.PrepareIncremental()
}

// add appends a row. Keys must be strictly increasing.
func (w *runWriter) add(r row) error {
	if w.info.rows == 0 {
		w.info.first = bytes.Clone(r.key)
		if err := w.open(); err != nil {
			return err
		}
	}
	w.info.rows++
	if r.deleted {
		w.info.deletions++
	}
	filter(w.filter.Data).add(hashKey(r.key).hash)
	if len(w.page) == 0 {
		w.page = binary.AppendUvarint(w.page, w.pages)
	}
	w.info.last = append(w.info.last[:0], r.key...)
	w.page = appendRow(w.page, r)
	if len(w.page) < pageBytes {
		return nil
	}
	return w.endPage()
}

// endPage finishes the current page and queues it for the stream writer.
func (w *runWriter) endPage() error {
	if w.table == 0 {
		if err := w.beginTable(); err != nil {
			return err
		}
	}
	w.kv.Key = appendPageKey(w.kv.Key[:0], w.info.last, w.pages)
	w.kv.Value = binary.BigEndian.AppendUint32(w.page, pageChecksum(w.kv.Key, w.page))
	w.kv.Version = version
	badger.KVToBuffer(&w.kv, w.chunk)
	const overhead = 48 // per table entry; the key counts twice because the index may repeat it
	w.table += int64(2*len(w.kv.Key) + len(w.kv.Value) + overhead)
	w.page = w.kv.Value[:0]
	w.pages++
	switch {
	case w.table >= w.fullTable:
		return w.endTable()
	case w.chunk.LenNoPadding() >= chunkBytes:
		return w.writeChunk()
	}
	return nil
}

// beginTable waits until at most one table is being flushed, and checks that the disk has room for another.
//
// Badger doesn't signal when a flush finishes or fails, so beginTable polls with a timeout. If the flush failed, a
// later call to the stream writer will return the error.
func (w *runWriter) beginTable() error {
	for begin := time.Now(); countTables(w.db) < int(w.kv.StreamId)-1 && time.Since(begin) < tablePatience; {
		time.Sleep(time.Millisecond)
	}
	w.kv.StreamId++
	size := w.fullTable + int64(len(w.page))
	b := w.engine.backend
	return cmp.Or(w.ctx.Err(), b.Room(), w.engine.roomFor(size), b.checkRoom(2*size+w.source.keepFree)) // allow for an unflushed table
}

// endTable makes Badger write the current table in the background.
func (w *runWriter) endTable() error {
	if w.table == 0 {
		return nil
	}
	w.table = 0
	badger.KVToBuffer(&pb.KV{StreamId: w.kv.StreamId, StreamDone: true}, w.chunk)
	return w.writeChunk()
}

func (w *runWriter) writeChunk() error {
	defer w.chunk.Reset()
	return w.stream.Write(w.chunk)
}

// finish writes all rows that are still in memory.
func (w *runWriter) finish() error {
	if len(w.page) > 0 {
		if err := w.endPage(); err != nil {
			return err
		}
	}
	if err := w.endTable(); err != nil {
		return err
	}
	return w.stream.Flush()
}

// close closes the run's files. It must be called even after an error.
func (w *runWriter) close() (err error) {
	if w.db != nil {
		err = w.endTable() // otherwise Badger would leak the unfinished table's memory
		w.stream.Cancel()
		err = errors.Join(err, w.db.Close(), w.chunk.Release())
	}
	if w.filter != nil {
		err = errors.Join(err, w.filter.Close(-1))
	}
	return err
}
