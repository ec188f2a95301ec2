package storage

import (
	"fmt"
	"io/fs"
	"sync"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// logFS is the file system as one log sees it. After the log was deleted, every operation on a name
// fails with [ErrClosed]. Open files remain usable.
//
// Compaction, verification and readers work without the lock of the log, so a deletion can come
// between any two of their steps. The directory is then missing, which would look like a failed
// disk. Worse, it may already belong to a new topic of the same name, whose files they would read
// or replace. A check before each step would leave a gap, and waiting for these jobs would delay
// the deletion for as long as they run.
type logFS struct {
	vfs.FS

	mu      sync.RWMutex // held for reading during each operation
	deleted bool
}

// delete waits for the current operations and refuses all later ones.
func (f *logFS) delete() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.deleted = true
}

// isDeleted reports whether delete was called.
func (f *logFS) isDeleted() bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.deleted
}

// unlessDeleted runs an operation on a name.
func unlessDeleted[T any](f *logFS, name string, operation func(string) (T, error)) (result T, err error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.deleted {
		return result, fmt.Errorf("%w: %s belongs to a deleted log", ErrClosed, name)
	}
	return operation(name)
}

// do is unlessDeleted for an operation without a result.
func (f *logFS) do(name string, operation func(string) error) error {
	_, err := unlessDeleted(f, name, func(name string) (struct{}, error) { return struct{}{}, operation(name) })
	return err
}

func (f *logFS) Create(name string) (vfs.File, error)  { return unlessDeleted(f, name, f.FS.Create) }
func (f *logFS) Open(name string) (vfs.File, error)    { return unlessDeleted(f, name, f.FS.Open) }
func (f *logFS) List(dir string) ([]string, error)     { return unlessDeleted(f, dir, f.FS.List) }
func (f *logFS) Stat(name string) (fs.FileInfo, error) { return unlessDeleted(f, name, f.FS.Stat) }
func (f *logFS) Remove(name string) error              { return f.do(name, f.FS.Remove) }
func (f *logFS) RemoveAll(name string) error           { return f.do(name, f.FS.RemoveAll) }
func (f *logFS) MkdirAll(name string) error            { return f.do(name, f.FS.MkdirAll) }
func (f *logFS) SyncDir(dir string) error              { return f.do(dir, f.FS.SyncDir) }

func (f *logFS) OpenReadWrite(name string) (vfs.File, error) {
	return unlessDeleted(f, name, f.FS.OpenReadWrite)
}

func (f *logFS) Rename(from, to string) error {
	return f.do(from, func(from string) error { return f.FS.Rename(from, to) })
}
