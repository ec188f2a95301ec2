package badger

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/dgraph-io/ristretto/v2/z"
)

// run is a sorted list of rows that never changes. The package comment describes how a store uses runs.
type run struct {
	runInfo
	*runFiles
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

// runFiles holds an open run's files. It is safe for concurrent use.
type runFiles struct {
	contents
	// data is the memory-mapped file with the tables. Read it only within [readMapped].
	data []byte

	owner  *engine
	dir    string
	memory int64 // this run's contribution to Backend.runMemory

	// users counts the references from snapshots, the checkpoint and merges. When it drops to zero, the run is
	// closed. The files are deleted too, unless listed is set because the on-disk checkpoint may refer to them.
	users  atomic.Int32
	listed atomic.Bool
}

// openRun maps a run's tables. It reads only the table of contents, and the last page to make sure that both files belong
// together. The caller must release the run.
func (e *engine) openRun(m runInfo) (run, error) {
	r, err := e.mapRun(m)
	if err != nil {
		return run{}, err
	}
	c := r.cursor()
	_, err = c.seek(m.last)
	c.close()
	if err != nil {
		r.listed.Store(true) // the caller decides what happens to the files
		release([]run{r})
		return run{}, fmt.Errorf("%s: %w", r.dir, err)
	}
	return r, nil
}

// mapRun is like openRun, but reads no page.
func (e *engine) mapRun(m runInfo) (run, error) {
	f := &runFiles{owner: e, dir: runDir(e.dir, m.number)}
	at := slices.IndexFunc(m.files, func(file fileSum) bool { return file.name == contentsName })
	if at < 0 {
		return run{}, fmt.Errorf("the checkpoint lists no table of contents in %s", f.dir)
	}
	encoded, err := readVerified(f.dir, m.files[at])
	if err != nil {
		return run{}, err
	}
	f.contents, err = decodeContents(encoded)
	if err != nil {
		return run{}, err
	}
	f.data, err = mapFile(filepath.Join(f.dir, tablesName), int64(f.contents.size()))
	if err != nil {
		return run{}, err
	}
	f.memory = memoryOfRun(len(f.tables), len(encoded))
	e.backend.addRun(f.memory)
	f.users.Store(1)
	return run{m, f}, nil
}

// mapFile maps a file that must have the given size, without read-ahead. The mapping needs no file descriptor.
func mapFile(path string, size int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if info.Size() != size {
		return nil, fmt.Errorf("%s has %d bytes, at the checkpoint it had %d", path, info.Size(), size)
	}
	data, err := z.Mmap(f, false, size)
	if err != nil {
		return nil, fmt.Errorf("map %s: %w", path, err)
	}
	_ = z.Madvise(data, false) // without this advice, reads are only slower
	return data, nil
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
		err := z.Munmap(r.data)
		r.owner.backend.runMemory.Add(-r.memory)
		if !r.listed.Load() {
			err = errors.Join(err, os.RemoveAll(r.dir))
		}
		if err != nil {
			r.owner.log.Warn().Err(err).Str("directory", r.dir).
				Msg("could not close or remove a store's files: no data was lost, and unused files will be removed at the next start")
		}
	}
}

// removeOtherRuns removes the runs of a store that its checkpoint does not list.
func removeOtherRuns(store string, listed []runInfo) error {
	entries, err := os.ReadDir(runsDir(store))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, entry := range entries {
		dir := filepath.Join(runsDir(store), entry.Name())
		if !slices.ContainsFunc(listed, func(m runInfo) bool { return runDir(store, m.number) == dir }) {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}
	return err
}
