package badger

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"

	"github.com/leatlog/leat/internal/durable"
	"github.com/leatlog/leat/state"
)

// tablesPerSync limits a writer's dirty pages. They count against a container's memory limit, and a sync of gigabytes
// would delay the other stores' checkpoints.
const tablesPerSync = 32

// eachRow calls visit for each row in the order of the keys, until it returns false.
type eachRow func(visit func(row) bool) error

// runSource describes the rows of a new run.
type runSource struct {
	number uint64
	// keepFree is the disk space that must remain free while the run is written.
	keepFree int64
	// older lists all runs that precede the new run. A deletion marker is dropped if no older run can contain its key.
	older []run
	each  eachRow
}

// createRun writes, syncs and opens a new run, which the caller must release. It returns no run if there are no rows
// to write. On error, it removes any partial files. It may be called from any goroutine.
func (e *engine) createRun(ctx context.Context, s runSource) ([]run, error) {
	info, err := e.writeRun(ctx, s.number, s.keepFree, func(visit func(row) bool) error {
		return s.each(func(r row) bool {
			isNeedless := r.deleted && !mayHave(s.older, r.key)
			return isNeedless || visit(r)
		})
	})
	if err != nil || info.rows == 0 {
		return nil, err
	}
	created, err := e.openRun(info)
	if err != nil {
		return nil, errors.Join(markNoSpace(err), os.RemoveAll(runDir(e.dir, s.number)))
	}
	return []run{created}, nil
}

// writeRun writes and syncs a run's files. It leaves no files if there are no rows, or after an error.
func (e *engine) writeRun(ctx context.Context, number uint64, keepFree int64, each eachRow) (runInfo, error) {
	w := &runWriter{dir: runDir(e.dir, number), info: runInfo{number: number}, contents: contents{seed: rand.Uint32()}}
	w.mayWrite = func(size int64) error {
		return cmp.Or(ctx.Err(), e.backend.Room(), e.backend.checkRoom(size+keepFree))
	}
	if err := errors.Join(w.write(each), w.close()); err != nil {
		return runInfo{}, errors.Join(markNoSpace(err), os.RemoveAll(w.dir))
	}
	return w.info, nil
}

// markNoSpace wraps state.ErrNoSpace around an error that a lack of resources has caused.
func markNoSpace(err error) error {
	if isResourceError(err) {
		return fmt.Errorf("%w: %w", state.ErrNoSpace, err)
	}
	return err
}

// runWriter packs rows into pages, and pages into tables, which it appends to a run's file.
type runWriter struct {
	dir string
	// mayWrite is asked before each table is written.
	mayWrite func(size int64) error
	info     runInfo
	contents contents

	page    []byte // empty if there is no current page
	pageKey []byte
	pages   uint64

	builder *table.Builder // nil if there is no current table
	// tableSize is an upper bound on the current table's blocks, in bytes.
	tableSize, tableRows int
	encoded              []byte

	file *os.File // nil before the first table
}

func (w *runWriter) write(each eachRow) error {
	var failed error
	err := each(func(r row) bool {
		failed = w.add(r)
		return failed == nil
	})
	if err := cmp.Or(err, failed); err != nil || w.info.rows == 0 {
		return err
	}
	return w.finish()
}

// add appends a row. Keys must be strictly increasing.
func (w *runWriter) add(r row) error {
	if w.info.rows == 0 {
		w.info.first = bytes.Clone(r.key)
	}
	w.info.last = append(w.info.last[:0], r.key...)
	w.info.rows++
	w.tableRows++
	if r.deleted {
		w.info.deletions++
	}
	if len(w.page) == 0 {
		w.page = beginPage(w.page, w.pages)
	}
	w.page = appendRow(w.page, r)
	if len(w.page) < pageBytes {
		return nil
	}
	w.endPage()
	if w.tableSize+entryOverhead+maxPageKeyBytes < tableBytes { // even with the longest key, the next page will start in time
		return nil
	}
	return w.endTable()
}

// entryOverhead is the most that Badger adds to a key and a value, which happens if they get a block of their own.
const entryOverhead = 32

// endPage adds the current page to the current table.
func (w *runWriter) endPage() {
	if w.builder == nil {
		options := tableOptions
		options.TableSize = tableBytes
		w.builder = table.NewTableBuilder(options)
	}
	sealPage(w.page, w.contents.seed)
	w.pageKey = appendPageKey(w.pageKey[:0], w.info.last, w.pages)
	w.builder.Add(w.pageKey, y.ValueStruct{Value: w.page}, 0)
	w.tableSize += len(w.pageKey) + len(w.page) + entryOverhead
	w.page = w.page[:0]
	w.pages++
}

// endTable writes the current table and its hash index.
func (w *runWriter) endTable() error {
	built := w.builder.Done()
	w.encoded = slices.Grow(w.encoded[:0], built.Size)[:built.Size]
	built.Copy(w.encoded)
	w.builder.Close()
	w.builder = nil

	index, err := w.indexTable()
	if err != nil {
		return err
	}
	w.tableSize = 0
	w.tableRows = 0
	w.contents.add(len(w.encoded), len(index.buckets), bytes.Clone(w.info.last))
	w.encoded = append(w.encoded, index.buckets...)
	return w.appendToFile(w.encoded)
}

// indexTable returns the hash index for the table in w.encoded.
func (w *runWriter) indexTable() (hashIndex, error) {
	t, err := openTable(w.encoded)
	if err != nil {
		return hashIndex{}, err
	}
	index := newHashIndex(w.tableRows, w.contents.indexSeed(w.contents.size()+len(w.encoded)))
	pages := t.NewIterator(table.NOCACHE)
	defer pages.Close()
	var p page
	indexed := 0
	for pages.Rewind(); pages.Valid(); pages.Next() {
		encoded := pages.Value().Value
		offset, err := offsetIn(w.encoded, encoded)
		if err := cmp.Or(err, p.decodeBody(encoded[pageHeaderBytes:])); err != nil {
			return hashIndex{}, err
		}
		if offset >= tableBytes {
			break
		}
		for _, r := range p.rows {
			index.add(hashKey(r.key), offset)
		}
		indexed += len(p.rows)
	}
	if indexed != w.tableRows {
		return hashIndex{}, fmt.Errorf("only %d of a new table's %d rows could be indexed", indexed, w.tableRows)
	}
	index.seal()
	return index, nil
}

func (w *runWriter) appendToFile(b []byte) (err error) {
	if err := w.mayWrite(int64(len(b))); err != nil {
		return err
	}
	if w.file == nil {
		if err := os.MkdirAll(w.dir, 0o755); err != nil {
			return err
		}
		w.file, err = os.OpenFile(filepath.Join(w.dir, tablesName), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
		if err != nil {
			return err
		}
	}
	if _, err := w.file.Write(b); err != nil {
		return err
	}
	if len(w.contents.tables)%tablesPerSync == 0 {
		return w.file.Sync()
	}
	return nil
}

// finish writes the rows that are still in memory and the table of contents, and makes the run durable.
func (w *runWriter) finish() error {
	if len(w.page) > 0 {
		w.endPage()
	}
	if w.builder != nil {
		if err := w.endTable(); err != nil {
			return err
		}
	}
	encoded := w.contents.encode()
	w.info.files = []fileSum{
		{name: contentsName, size: int64(len(encoded)), crc: crc32.Checksum(encoded, castagnoli)},
		{name: tablesName, size: int64(w.contents.size())}, // its parts have their own checksums
	}
	if err := errors.Join(w.file.Sync(), writeSynced(filepath.Join(w.dir, contentsName), encoded)); err != nil {
		return err
	}
	return errors.Join(durable.SyncDir(w.dir), durable.SyncDir(filepath.Dir(w.dir)))
}

// close must be called even after an error.
func (w *runWriter) close() error {
	if w.builder != nil {
		w.builder.Close()
	}
	if w.file == nil {
		return nil
	}
	return w.file.Close()
}
