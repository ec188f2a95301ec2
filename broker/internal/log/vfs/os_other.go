//go:build unix && !linux

package vfs

import (
	"errors"
	"os"
)

func syncData(f *os.File) error { return f.Sync() }

// SyncsAll reports whether [FS.SyncAll] works on this system.
const SyncsAll = false

func syncAll(dir string) error {
	return &os.PathError{Op: "syncfs", Path: dir, Err: errors.ErrUnsupported}
}

func preallocate(f *os.File, _, to int64) error { return f.Truncate(to) }
