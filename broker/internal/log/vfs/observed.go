package vfs

import (
	"cmp"
	"io"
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

// observed passes operations to a file system, and reports each of them to an observer. [Faulty] and [Watched] are
// built on it.
type observed struct {
	inner    FS
	observer observer
}

type observer interface {
	// begin is called before an operation, and can fail it. Otherwise, end is called with the token afterwards.
	begin(Operation) (token int, err error)
	end(token int)
	// exposesDescriptors reports whether files may be read through their descriptors, which the observer won't see.
	exposesDescriptors() bool
}

// do runs an operation, unless the observer fails it.
func (o *observed) do(operation Operation, run func() error) error {
	token, err := o.observer.begin(operation)
	if err != nil {
		return err
	}
	defer o.observer.end(token)
	return run()
}

// onPath runs an operation that takes a path and has a result.
func onPath[T any](o *observed, kind Kind, path string, run func(string) (T, error)) (result T, err error) {
	err = o.do(Operation{Kind: kind, Path: path}, func() error {
		result, err = run(path)
		return err
	})
	return result, err
}

func (o *observed) open(kind Kind, name string, open func(string) (File, error)) (File, error) {
	inner, err := onPath(o, kind, name, open)
	if err != nil {
		return nil, err
	}
	return &observedFile{File: inner, fs: o, name: name}, nil
}

func (o *observed) Create(name string) (File, error) { return o.open(KindCreate, name, o.inner.Create) }
func (o *observed) Open(name string) (File, error)   { return o.open(KindOpen, name, o.inner.Open) }

func (o *observed) OpenReadWrite(name string) (File, error) {
	return o.open(KindOpen, name, o.inner.OpenReadWrite)
}

func (o *observed) Remove(name string) error {
	return o.do(Operation{Kind: KindRemove, Path: name}, func() error { return o.inner.Remove(name) })
}

func (o *observed) RemoveAll(name string) error {
	return o.do(Operation{Kind: KindRemove, Path: name}, func() error { return o.inner.RemoveAll(name) })
}

func (o *observed) Rename(from, to string) error {
	return o.do(Operation{Kind: KindRename, Path: to}, func() error { return o.inner.Rename(from, to) })
}

func (o *observed) MkdirAll(name string) error {
	return o.do(Operation{Kind: KindMkdir, Path: name}, func() error { return o.inner.MkdirAll(name) })
}

func (o *observed) List(dir string) ([]string, error) { return onPath(o, KindList, dir, o.inner.List) }

func (o *observed) Stat(name string) (Info, error) {
	return onPath(o, KindStat, name, o.inner.Stat)
}

func (o *observed) SyncDir(dir string) error {
	return o.do(Operation{Kind: KindSyncDir, Path: dir}, func() error { return o.inner.SyncDir(dir) })
}

func (o *observed) SyncAll(dir string) error {
	return o.do(Operation{Kind: KindSyncAll, Path: dir}, func() error { return o.inner.SyncAll(dir) })
}

func (o *observed) Lock(name string) (io.Closer, error) {
	return onPath(o, KindLock, name, o.inner.Lock)
}

func (o *observed) Space(dir string) (free, total uint64, err error) {
	err = o.do(Operation{Kind: KindSpace, Path: dir}, func() error {
		free, total, err = o.inner.Space(dir)
		return err
	})
	return free, total, err
}

type observedFile struct {
	File
	fs   *observed
	name string
}

func (f *observedFile) ReadAt(p []byte, off int64) (n int, err error) {
	err = f.fs.do(Operation{Kind: KindRead, Path: f.name, Offset: off, Size: int64(len(p))}, func() error {
		n, err = f.File.ReadAt(p, off)
		return err
	})
	return n, err
}

func (f *observedFile) WriteAt(p []byte, off int64) (n int, err error) {
	err = f.fs.do(Operation{Kind: KindWrite, Path: f.name, Offset: off, Size: int64(len(p))}, func() error {
		n, err = f.File.WriteAt(p, off)
		return err
	})
	if partial, ok := err.(*PartialWrite); ok {
		n, err = f.File.WriteAt(p[:min(partial.N, len(p))], off)
		return n, cmp.Or(err, partial.Err)
	}
	return n, err
}

func (f *observedFile) Sync() error {
	return f.fs.do(Operation{Kind: KindSync, Path: f.name}, f.File.Sync)
}

func (f *observedFile) Truncate(size int64) error {
	return f.fs.do(Operation{Kind: KindTruncate, Path: f.name, Size: size}, func() error { return f.File.Truncate(size) })
}

func (f *observedFile) Preallocate(size int64) error {
	return f.fs.do(Operation{Kind: KindPreallocate, Path: f.name, Size: size}, func() error { return f.File.Preallocate(size) })
}

func (f *observedFile) Fd() (uintptr, bool) {
	if !f.fs.observer.exposesDescriptors() {
		return 0, false
	}
	return f.File.Fd()
}
