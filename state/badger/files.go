package badger

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/ristretto/v2/z"
)

const (
	manifestName  = badger.ManifestFilename
	tableSuffix   = ".sst"
	writeAheadExt = ".mem"
	valueLogExt   = ".vlog"
)

func isLog(name string) bool {
	return strings.HasSuffix(name, writeAheadExt) || strings.HasSuffix(name, valueLogExt)
}

// readManifest returns the tables in the MANIFEST of dir, sorted, and the length of its valid part.
func readManifest(dir string) (tables []string, size int64, err error) {
	f, err := os.Open(filepath.Join(dir, manifestName))
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	manifest, size, err := badger.ReplayManifestFile(f, 0, badger.DefaultOptions(dir).WithLogger(nil))
	if err != nil {
		return nil, 0, fmt.Errorf("MANIFEST: %w", err)
	}
	for id := range manifest.Tables {
		tables = append(tables, table.IDToFilename(id))
	}
	slices.Sort(tables)
	return tables, size, nil
}

// inventoryAttempts is how often inventory starts again because a flush or a compaction changed the
// files.
const inventoryAttempts = 20

// inventory returns the marks of all files of the database in dir, after syncing its logs. known
// has earlier marks: it reuses those of tables and continues those of logs. Flushes and compactions
// may run at the same time. The result matches one state of the MANIFEST.
func inventory(dir string, known []fileMark) ([]fileMark, error) {
	byName := make(map[string]fileMark, len(known))
	for _, m := range known {
		byName[m.name] = m
	}
	var err error
	for range inventoryAttempts {
		var marks []fileMark
		marks, err = markFiles(dir, byName)
		if err == nil {
			return marks, nil
		}
		if !errors.Is(err, errChanged) && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return nil, err
}

var errChanged = errors.New("the MANIFEST changed while the files were listed")

func markFiles(dir string, known map[string]fileMark) ([]fileMark, error) {
	tables, manifestSize, err := readManifest(dir)
	if err != nil {
		return nil, err
	}
	manifest, err := prefixMark(filepath.Join(dir, manifestName), manifestSize)
	if err != nil {
		return nil, err
	}
	manifest.name = manifestName
	marks := []fileMark{manifest}
	for _, name := range tables {
		mark, ok := known[name]
		if !ok {
			if mark, err = prefixMark(filepath.Join(dir, name), math.MaxInt64); err != nil {
				return nil, err
			}
			mark.name = name
			known[name] = mark
		}
		marks = append(marks, mark)
	}
	names, err := logs(dir)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		mark, err := markLog(filepath.Join(dir, name), known[name])
		if err != nil {
			return nil, err
		}
		mark.name = name
		marks = append(marks, mark)
	}
	if _, size, err := readManifest(dir); err != nil || size != manifestSize {
		return nil, errors.Join(errChanged, err)
	}
	slices.SortFunc(marks, func(a, b fileMark) int { return strings.Compare(a.name, b.name) })
	return marks, nil
}

// markLog syncs a log and returns its mark. Badger's own Sync does not include the logs of
// memtables that wait for a flush.
func markLog(path string, known fileMark) (fileMark, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return fileMark{}, err
	}
	defer f.Close()
	if err := f.Sync(); err != nil {
		return fileMark{}, fmt.Errorf("sync %s: %w", path, err)
	}
	return logMark(f, known)
}

// logs returns the logs in dir that Badger uses, sorted by name.
func logs(dir string) ([]string, error) {
	begun, _, err := listLogs(dir)
	return begun, err
}

// listLogs returns the logs in dir. Empty ones are spares or about to be removed.
func listLogs(dir string) (begun, empty []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, nil, err
	}
	for _, e := range entries {
		if !isLog(e.Name()) {
			continue
		}
		switch info, err := e.Info(); {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return nil, nil, err
		case info.Size() == 0:
			empty = append(empty, e.Name())
		default:
			begun = append(begun, e.Name())
		}
	}
	return begun, empty, nil
}

// removeEmptyLogs removes spares, and logs that Badger truncated but did not remove before a crash.
// Badger does not open a database with an empty log. verify and verifyOpened check that no data is
// missing.
func removeEmptyLogs(dir string) error {
	_, empty, err := listLogs(dir)
	for _, name := range empty {
		err = errors.Join(err, os.Remove(filepath.Join(dir, name)))
	}
	return err
}

// verify returns how the files of the database in dir differ from its checkpoint, or nil. It reads
// all of them, so it gives up when ctx ends.
func verify(ctx context.Context, dir string, c *checkpoint) error {
	byName := make(map[string]fileMark, len(c.files))
	for _, m := range c.files {
		byName[m.name] = m
	}
	if _, ok := byName[manifestName]; !ok {
		return fmt.Errorf("the checkpoint does not list the MANIFEST")
	}
	for _, m := range c.files {
		if strings.HasSuffix(m.name, tableSuffix) {
			continue // it may have been removed: the MANIFEST has the required tables
		}
		err := verifyPrefix(dir, m)
		if errors.Is(err, fs.ErrNotExist) && mayBeGone(m) {
			continue
		}
		if err != nil {
			return err
		}
	}
	tables, _, err := readManifest(dir)
	if err != nil {
		return err
	}
	for _, name := range tables {
		if err := cmp.Or(ctx.Err(), verifyTable(dir, name, byName)); err != nil {
			return err
		}
	}
	return nil
}

// mayBeGone reports whether Badger may have removed a file: a write-ahead log after its memtable
// became a table, which the checkpoint number in the database shows, and empty value logs.
func mayBeGone(m fileMark) bool {
	return strings.HasSuffix(m.name, writeAheadExt) ||
		strings.HasSuffix(m.name, valueLogExt) && m.size <= logHeaderSize
}

func verifyPrefix(dir string, want fileMark) error {
	got, err := prefixMark(filepath.Join(dir, want.name), want.size)
	if err != nil {
		return err
	}
	return want.compare(got)
}

func verifyTable(dir, name string, marks map[string]fileMark) error {
	info, err := os.Stat(filepath.Join(dir, name))
	if err != nil {
		return err
	}
	want, ok := marks[name]
	if !ok {
		return checkNewTable(filepath.Join(dir, name), info.Size())
	}
	if info.Size() != want.size {
		return fmt.Errorf("%s has %d bytes, at the checkpoint it had %d", name, info.Size(), want.size)
	}
	return verifyPrefix(dir, want)
}

// checkNewTable checks a table with Badger's checksums. Badger panics on some damage, which becomes
// an error here.
func checkNewTable(path string, size int64) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("cannot read %s", filepath.Base(path))
		}
	}()
	if size == 0 {
		return fmt.Errorf("%s is empty", filepath.Base(path))
	}
	f, err := z.OpenMmapFile(path, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	t, err := table.OpenTable(f, table.Options{ChkMode: options.OnTableRead, Compression: options.None})
	if err != nil {
		return err
	}
	return t.Close(-1)
}
