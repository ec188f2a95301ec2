package badger

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/ristretto/v2/z"
)

// run is a sorted list of rows in a Badger database that never changes. The package comment describes how a store uses runs.
type run struct {
	runInfo
	*database
}

// runInfo describes a run in a checkpoint.
type runInfo struct {
	number uint64 // the run's ID, which is also its directory name
	// rows is the run's total row count, including deletions. deletions counts only the deletion markers.
	rows, deletions int64
	// The keys of the run are in [first, last]. DeleteBefore raises first, and so hides the rows before it.
	first, last []byte
	files       []fileSum // sorted by name
}

func runsDir(store string) string { return filepath.Join(store, "badger") }

func runDir(store string, number uint64) string {
	return filepath.Join(runsDir(store), fmt.Sprintf("%06d", number))
}

// size returns the size of the files.
func (m *runInfo) size() (n int64) {
	for _, f := range m.files {
		n += f.size
	}
	return n
}

// overlaps reports whether two runs can have a key in common.
func (m *runInfo) overlaps(other *runInfo) bool {
	return bytes.Compare(m.first, other.last) <= 0 && bytes.Compare(other.first, m.last) <= 0
}

// mayHave reports whether the run can have a row with this key.
func (r *run) mayHave(k hashedKey) bool {
	return bytes.Compare(k.key, r.last) <= 0 && bytes.Compare(k.key, r.first) >= 0 && filter(r.filter.Data).mayHave(k.hash)
}

// mayHave reports whether one of the runs can have a row with this key.
func mayHave(runs []run, key []byte) bool {
	if len(runs) == 0 {
		return false
	}
	k := hashKey(key)
	for i := range runs {
		if runs[i].mayHave(k) {
			return true
		}
	}
	return false
}

// withoutKeysBefore returns the runs without the rows whose keys are less than bound.
func withoutKeysBefore(runs []run, bound []byte) (rest []run) {
	for _, r := range runs {
		if bytes.Compare(r.first, bound) < 0 {
			r.first = bytes.Clone(bound)
		}
		if bytes.Compare(r.first, r.last) <= 0 {
			rest = append(rest, r)
		}
	}
	return rest
}

// database holds a run's open files. It is safe for concurrent use.
type database struct {
	owner  *engine
	dir    string
	db     *badger.DB
	txn    *badger.Txn
	filter *z.MmapFile
	memory int64 // this run's contribution to Backend.databases

	// users counts the references from snapshots, the checkpoint and merges. When it drops to zero, the database is
	// closed. The files are deleted too, unless listed is set because the on-disk checkpoint may refer to them.
	users  atomic.Int32
	listed atomic.Bool

	mu   sync.Mutex
	idle []*cursor
}

// openRun opens a run whose files are verified. The caller must release it.
func (e *engine) openRun(m runInfo) (_ run, err error) {
	d := &database{owner: e, dir: runDir(e.dir, m.number), memory: memoryOfRun(len(m.files))}
	d.filter, err = z.OpenMmapFile(filepath.Join(d.dir, filterName), os.O_RDONLY, 0)
	if err != nil {
		return run{}, err
	}
	d.db, err = badger.OpenManaged(databaseOptions(d.dir, e.log).WithReadOnly(true))
	if err != nil {
		return run{}, errors.Join(err, d.filter.Close(-1))
	}
	d.txn = d.db.NewTransactionAt(version, false)
	tables := slices.DeleteFunc(slices.Clone(m.files), func(f fileSum) bool { return !strings.HasSuffix(f.name, tableSuffix) })
	if loaded := countTables(d.db); loaded != len(tables) {
		return run{}, errors.Join(fmt.Errorf("badger has loaded %d of the %d tables in %s", loaded, len(tables), d.dir), d.close())
	}
	e.backend.addDatabase(d.memory)
	d.users.Store(1)
	return run{m, d}, nil
}

func countTables(db *badger.DB) (n int) {
	for _, level := range db.Levels() {
		n += level.NumTables
	}
	return n
}

func (d *database) close() error {
	for _, c := range d.idle {
		c.forward.Close()
	}
	d.txn.Discard()
	return errors.Join(d.db.Close(), d.filter.Close(-1))
}

// retain increments each run's reference count, and returns runs.
func retain(runs []run) []run {
	for _, r := range runs {
		r.users.Add(1)
	}
	return runs
}

// release decrements each run's reference count, and closes the runs that are no longer in use.
func release(runs []run) {
	for _, r := range runs {
		if r.users.Add(-1) > 0 {
			continue
		}
		err := r.close()
		r.owner.backend.databases.Add(-r.memory)
		if !r.listed.Load() {
			err = errors.Join(err, os.RemoveAll(r.dir))
		}
		if err != nil {
			r.owner.log.Warn().Err(err).Str("directory", r.dir).
				Msg("could not close or remove a store's files: no data was lost, and unused files will be removed at the next start")
		}
	}
}
