package vfs

import (
	"io"
	"io/fs"
	"sync/atomic"
)

// Kind is the type of an [Operation].
type Kind uint8

const (
	KindCreate Kind = iota
	KindOpen
	KindRemove
	KindRename
	KindMkdir
	KindList
	KindStat
	KindSyncDir
	KindSyncAll
	KindLock
	KindSpace
	KindRead
	KindWrite
	KindSync
	KindTruncate
	KindPreallocate
)

var kindNames = [...]string{"create", "open", "remove", "rename", "mkdir", "list", "stat", "syncdir", "syncall", "lock", "space",
	"read", "write", "sync", "truncate", "preallocate"}

func (k Kind) String() string { return kindNames[k] }

// Operation is a call that is about to reach the file system.
type Operation struct {
	Kind Kind
	// Path is the file or directory. For a rename, it is the new name.
	Path string
	// Offset and Size are set for reads, writes, truncations and preallocations.
	Offset, Size int64
}

// Mutates reports whether the operation changes files or names, or makes them durable.
func (o Operation) Mutates() bool {
	switch o.Kind {
	case KindOpen, KindList, KindStat, KindSpace, KindRead:
		return false
	}
	return true
}

// PartialWrite is an error to inject for an incomplete write: the first N bytes are written, and
// then Err is returned.
type PartialWrite struct {
	N   int
	Err error
}

func (e *PartialWrite) Error() string { return e.Err.Error() }

func (e *PartialWrite) Unwrap() error { return e.Err }

// Faulty wraps a file system and calls a hook before each operation. The hook can sleep to simulate a slow disk, take
// a crash snapshot, or return an error to fail the operation. It is called concurrently if the file system is used
// concurrently.
type Faulty struct {
	// Sendfile makes files expose their descriptors. Reads through a descriptor bypass the hook.
	Sendfile bool

	inner  FS
	before func(Operation) error
}

var _ FS = (*Faulty)(nil)

// NewFaulty wraps inner with the given hook.
func NewFaulty(inner FS, before func(Operation) error) *Faulty {
	return &Faulty{inner: inner, before: before}
}

// Quota simulates a full disk by limiting the total number of bytes written. Once the quota is used up, writing,
// creating and preallocating fail with ErrNoSpace. A write that doesn't fit is cut short.
type Quota struct{ left atomic.Int64 }

// Set sets the number of bytes that can still be written.
func (q *Quota) Set(bytes int64) { q.left.Store(bytes) }

// Before enforces the quota. Pass it to [NewFaulty].
func (q *Quota) Before(o Operation) error {
	switch o.Kind {
	case KindCreate, KindMkdir:
		if q.left.Load() <= 0 {
			return pathError(o.Kind.String(), o.Path, ErrNoSpace)
		}
	case KindPreallocate:
		if q.left.Load() < o.Size {
			return pathError(o.Kind.String(), o.Path, ErrNoSpace)
		}
	case KindWrite:
		if left := q.left.Add(-o.Size); left < 0 {
			q.left.Store(0)
			return &PartialWrite{N: int(max(0, o.Size+left)), Err: pathError("write", o.Path, ErrNoSpace)}
		}
	}
	return nil
}

func (f *Faulty) open(kind Kind, name string, open func(string) (File, error)) (File, error) {
	if err := f.before(Operation{Kind: kind, Path: name}); err != nil {
		return nil, err
	}
	inner, err := open(name)
	if err != nil {
		return nil, err
	}
	return &faultyFile{File: inner, fs: f, name: name}, nil
}

// do runs an operation that only needs a path.
func (f *Faulty) do(kind Kind, path string, run func(string) error) error {
	if err := f.before(Operation{Kind: kind, Path: path}); err != nil {
		return err
	}
	return run(path)
}

// Create implements FS.
func (f *Faulty) Create(name string) (File, error) { return f.open(KindCreate, name, f.inner.Create) }

// Open implements FS.
func (f *Faulty) Open(name string) (File, error) { return f.open(KindOpen, name, f.inner.Open) }

// OpenReadWrite implements FS.
func (f *Faulty) OpenReadWrite(name string) (File, error) {
	return f.open(KindOpen, name, f.inner.OpenReadWrite)
}

// Remove implements FS.
func (f *Faulty) Remove(name string) error { return f.do(KindRemove, name, f.inner.Remove) }

// RemoveAll implements FS.
func (f *Faulty) RemoveAll(name string) error { return f.do(KindRemove, name, f.inner.RemoveAll) }

// Rename implements FS.
func (f *Faulty) Rename(from, to string) error {
	if err := f.before(Operation{Kind: KindRename, Path: to}); err != nil {
		return err
	}
	return f.inner.Rename(from, to)
}

// MkdirAll implements FS.
func (f *Faulty) MkdirAll(name string) error { return f.do(KindMkdir, name, f.inner.MkdirAll) }

// List implements FS.
func (f *Faulty) List(dir string) ([]string, error) {
	if err := f.before(Operation{Kind: KindList, Path: dir}); err != nil {
		return nil, err
	}
	return f.inner.List(dir)
}

// Stat implements FS.
func (f *Faulty) Stat(name string) (fs.FileInfo, error) {
	if err := f.before(Operation{Kind: KindStat, Path: name}); err != nil {
		return nil, err
	}
	return f.inner.Stat(name)
}

// SyncDir implements FS.
func (f *Faulty) SyncDir(dir string) error { return f.do(KindSyncDir, dir, f.inner.SyncDir) }

// SyncAll implements FS.
func (f *Faulty) SyncAll(dir string) error { return f.do(KindSyncAll, dir, f.inner.SyncAll) }

// Lock implements FS.
func (f *Faulty) Lock(name string) (io.Closer, error) {
	if err := f.before(Operation{Kind: KindLock, Path: name}); err != nil {
		return nil, err
	}
	return f.inner.Lock(name)
}

// Space implements FS.
func (f *Faulty) Space(dir string) (free, total uint64, err error) {
	if err := f.before(Operation{Kind: KindSpace, Path: dir}); err != nil {
		return 0, 0, err
	}
	return f.inner.Space(dir)
}

type faultyFile struct {
	File
	fs   *Faulty
	name string
}

// ReadAt implements File.
func (f *faultyFile) ReadAt(p []byte, off int64) (int, error) {
	if err := f.fs.before(Operation{Kind: KindRead, Path: f.name, Offset: off, Size: int64(len(p))}); err != nil {
		return 0, err
	}
	return f.File.ReadAt(p, off)
}

// WriteAt implements File.
func (f *faultyFile) WriteAt(p []byte, off int64) (int, error) {
	err := f.fs.before(Operation{Kind: KindWrite, Path: f.name, Offset: off, Size: int64(len(p))})
	if err == nil {
		return f.File.WriteAt(p, off)
	}
	partial, ok := err.(*PartialWrite)
	if !ok {
		return 0, err
	}
	n, writeErr := f.File.WriteAt(p[:min(partial.N, len(p))], off)
	if writeErr != nil {
		return n, writeErr
	}
	return n, partial.Err
}

// Sync implements File.
func (f *faultyFile) Sync() error {
	if err := f.fs.before(Operation{Kind: KindSync, Path: f.name}); err != nil {
		return err
	}
	return f.File.Sync()
}

// Truncate implements File.
func (f *faultyFile) Truncate(size int64) error {
	if err := f.fs.before(Operation{Kind: KindTruncate, Path: f.name, Size: size}); err != nil {
		return err
	}
	return f.File.Truncate(size)
}

// Preallocate implements File.
func (f *faultyFile) Preallocate(size int64) error {
	if err := f.fs.before(Operation{Kind: KindPreallocate, Path: f.name, Size: size}); err != nil {
		return err
	}
	return f.File.Preallocate(size)
}

// Fd implements File.
func (f *faultyFile) Fd() (uintptr, bool) {
	if !f.fs.Sendfile {
		return 0, false
	}
	return f.File.Fd()
}
