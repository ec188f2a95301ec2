package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"path"
)

// TemporarySuffix is the suffix of the temporary file that an interrupted [WriteFile] leaves behind.
const TemporarySuffix = ".tmp"

// ReplaceFile atomically and durably writes a file in dir. After a crash, the file has either its old or its new
// contents.
func ReplaceFile(disk FS, dir, name string, data []byte) error {
	name = path.Join(dir, name)
	err := WriteFile(disk, name, data, true)
	if err == nil {
		err = disk.SyncDir(dir)
	}
	if err != nil {
		return fmt.Errorf("replace %s: %w", name, err)
	}
	return nil
}

// WriteFile writes data to a temporary file and renames it into place. If sync is true, the data is synced before the
// rename. Unlike [ReplaceFile], it doesn't sync the directory.
func WriteFile(disk FS, name string, data []byte, sync bool) error {
	temporary := name + TemporarySuffix
	if err := disk.Remove(temporary); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := disk.Create(temporary)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, 0)
	if err == nil && sync {
		err = f.Sync()
	}
	closed := f.Close()
	if err == nil {
		err = closed
	}
	if err != nil {
		return err
	}
	return disk.Rename(temporary, name)
}

// ErrTooLarge means that a file exceeds the limit passed to [ReadSmallFile].
var ErrTooLarge = errors.New("the file is too large")

// ReadFile returns the content of a file.
func ReadFile(disk FS, name string) ([]byte, error) { return ReadSmallFile(disk, name, math.MaxInt64) }

// ReadSmallFile returns the content of a file, or ErrTooLarge if it has more than limit bytes.
func ReadSmallFile(disk FS, name string, limit int64) ([]byte, error) {
	f, err := disk.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	if size > limit {
		return nil, fmt.Errorf("%w: %s has %d bytes, expected at most %d", ErrTooLarge, name, size, limit)
	}
	data := make([]byte, size)
	return data, ReadFull(f, data, 0)
}

// ReadFull fills dst from a position. At the end of the file it returns io.ErrUnexpectedEOF.
func ReadFull(f io.ReaderAt, dst []byte, position int64) error {
	if len(dst) == 0 {
		return nil
	}
	n, err := f.ReadAt(dst, position)
	if n == len(dst) {
		return nil
	}
	if err == nil || err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return err
}
