package badger

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const (
	tableSuffix = ".sst"
	// statisticsName is a file that Badger needs only to collect garbage.
	statisticsName = "DISCARD"
)

// markRun syncs the files of a run that was just written, and returns their marks.
func markRun(dir string) (marks []fileMark, err error) {
	if err := os.Remove(filepath.Join(dir, statisticsName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	buffer := make([]byte, 64<<10)
	for _, entry := range entries {
		synced := strings.HasSuffix(entry.Name(), tableSuffix) // by Badger
		mark, err := markFile(filepath.Join(dir, entry.Name()), !synced, buffer)
		if err != nil {
			return nil, err
		}
		marks = append(marks, mark)
	}
	return marks, errors.Join(syncDirectory(dir), syncDirectory(filepath.Dir(dir)))
}

// markFile returns the mark of a whole file, which it reads through a buffer.
func markFile(path string, sync bool, buffer []byte) (fileMark, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return fileMark{}, err
	}
	defer f.Close()
	hash := crc32.New(castagnoli)
	n, err := io.CopyBuffer(hash, struct{ io.Reader }{f}, buffer)
	if err == nil && sync {
		err = f.Sync()
	}
	return fileMark{name: filepath.Base(path), size: n, crc: hash.Sum32()}, err
}

// verifyRun returns how the files of a run differ from its mark, or nil. It reads all of them, so it gives up when ctx ends.
func verifyRun(ctx context.Context, store string, m runMark) error {
	buffer := make([]byte, 64<<10)
	for _, want := range m.files {
		path := filepath.Join(runDir(store, m.number), want.name)
		got, err := markFile(path, false, buffer)
		want.name = path
		if err := cmp.Or(ctx.Err(), err, want.compare(got)); err != nil {
			return err
		}
	}
	return nil
}

// removeOtherRuns removes the runs of a store that its checkpoint does not list.
func removeOtherRuns(store string, listed []runMark) error {
	entries, err := os.ReadDir(runsDir(store))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, entry := range entries {
		dir := filepath.Join(runsDir(store), entry.Name())
		if !slices.ContainsFunc(listed, func(m runMark) bool { return runDir(store, m.number) == dir }) {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}
	return err
}
