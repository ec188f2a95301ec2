package storage

import (
	"fmt"
	"sync"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// logFS is one log's view of the file system. Once the log is deleted, every operation that takes a path fails with
// [ErrClosed]. Files that are already open remain usable.
//
// Compaction, verification and reads run without the log's lock, so the log can be deleted between any two of their
// steps. The missing directory would look like a disk failure. Worse, it might already belong to a new topic with the
// same name, whose files would then be read or overwritten. Checking before each step would be racy, and waiting for
// these jobs to finish would delay the deletion.
type logFS struct {
	vfs.FS

	mu      sync.RWMutex // held for reading during each operation
	deleted bool
}

// delete waits for operations in progress, and makes all later ones fail.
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

// unlessDeleted runs a file system operation, or returns ErrClosed if the log has been deleted.
func unlessDeleted[T any](f *logFS, name string, operation func(string) (T, error)) (result T, err error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.deleted {
		return result, fmt.Errorf("%w: %s belongs to a deleted log", ErrClosed, name)
	}
	return operation(name)
}

// do runs an operation that returns only an error, unless the log has been deleted.
func (f *logFS) do(name string, operation func(string) error) error {
	_, err := unlessDeleted(f, name, func(name string) (struct{}, error) { return struct{}{}, operation(name) })
	return err
}

func (f *logFS) Create(name string) (vfs.File, error) { return unlessDeleted(f, name, f.FS.Create) }
func (f *logFS) Open(name string) (vfs.File, error)   { return unlessDeleted(f, name, f.FS.Open) }
func (f *logFS) List(dir string) ([]string, error)    { return unlessDeleted(f, dir, f.FS.List) }
func (f *logFS) Stat(name string) (vfs.Info, error)   { return unlessDeleted(f, name, f.FS.Stat) }
func (f *logFS) Remove(name string) error             { return f.do(name, f.FS.Remove) }
func (f *logFS) RemoveAll(name string) error          { return f.do(name, f.FS.RemoveAll) }
func (f *logFS) MkdirAll(name string) error           { return f.do(name, f.FS.MkdirAll) }
func (f *logFS) SyncDir(dir string) error             { return f.do(dir, f.FS.SyncDir) }

func (f *logFS) OpenReadWrite(name string) (vfs.File, error) {
	return unlessDeleted(f, name, f.FS.OpenReadWrite)
}

func (f *logFS) Rename(from, to string) error {
	return f.do(from, func(from string) error { return f.FS.Rename(from, to) })
}
