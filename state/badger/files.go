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
	// statisticsName names Badger's garbage collection statistics file. Runs never change, so we delete it.
	statisticsName = "DISCARD"
)

// sumRun syncs the files of a run that was just written, and returns their checksums.
func sumRun(dir string) (sums []fileSum, err error) {
	if err := os.Remove(filepath.Join(dir, statisticsName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	buffer := make([]byte, 64<<10)
	for _, entry := range entries {
		synced := strings.HasSuffix(entry.Name(), tableSuffix) // Badger syncs its own tables
		sum, err := sumFile(filepath.Join(dir, entry.Name()), !synced, buffer)
		if err != nil {
			return nil, err
		}
		sums = append(sums, sum)
	}
	return sums, errors.Join(syncDirectory(dir), syncDirectory(filepath.Dir(dir)))
}

// sumFile returns the checksum of a whole file, which it reads through a buffer.
func sumFile(path string, sync bool, buffer []byte) (fileSum, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return fileSum{}, err
	}
	defer f.Close()
	hash := crc32.New(castagnoli)
	n, err := io.CopyBuffer(hash, struct{ io.Reader }{f}, buffer)
	if err == nil && sync {
		err = f.Sync()
	}
	return fileSum{name: filepath.Base(path), size: n, crc: hash.Sum32()}, err
}

// verifyRun returns an error if any of a run's files doesn't match its checksum. It reads every file in full, and
// stops early if ctx is done.
func verifyRun(ctx context.Context, store string, m runInfo) error {
	buffer := make([]byte, 64<<10)
	for _, want := range m.files {
		path := filepath.Join(runDir(store, m.number), want.name)
		got, err := sumFile(path, false, buffer)
		want.name = path
		if err := cmp.Or(ctx.Err(), err, want.compare(got)); err != nil {
			return err
		}
	}
	return nil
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
