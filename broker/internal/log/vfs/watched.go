package vfs

import (
	"io/fs"
	"sync"
)

// Watched wraps a file system and tracks its in-flight operations. An operation on a hung disk doesn't fail and can't
// be canceled, so only another goroutine can notice it.
//
// Time is measured in calls to [Watched.Tick]. That way operations don't have to read a clock, and a process that was
// suspended doesn't blame its disk. RemoveAll isn't tracked, because it can consist of any number of operations.
type Watched struct {
	FS

	mu      sync.Mutex
	running []watchedOperation // indexed by slot
	free    []int              // unused slots
}

type watchedOperation struct {
	Operation
	used  bool
	ticks int
}

// NewWatched wraps inner.
func NewWatched(inner FS) *Watched { return &Watched{FS: inner} }

// Tick returns the oldest in-flight operation, and how many earlier ticks it has outlasted. The count is 0 if nothing
// is in flight.
func (w *Watched) Tick() (oldest Operation, ticks int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range w.running {
		if o := &w.running[i]; o.used {
			if o.ticks > ticks {
				oldest, ticks = o.Operation, o.ticks
			}
			o.ticks++
		}
	}
	return oldest, ticks
}

// begin registers an operation and returns its slot for end.
func (w *Watched) begin(kind Kind, path string) (slot int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if last := len(w.free) - 1; last >= 0 {
		slot = w.free[last]
		w.free = w.free[:last]
	} else {
		slot = len(w.running)
		w.running = append(w.running, watchedOperation{})
	}
	w.running[slot] = watchedOperation{Operation: Operation{Kind: kind, Path: path}, used: true}
	return slot
}

func (w *Watched) end(slot int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running[slot].used = false
	w.free = append(w.free, slot)
}

func (w *Watched) open(kind Kind, name string, open func(string) (File, error)) (File, error) {
	defer w.end(w.begin(kind, name))
	f, err := open(name)
	if err != nil {
		return nil, err
	}
	return &watchedFile{File: f, fs: w, name: name}, nil
}

func (w *Watched) Create(name string) (File, error) { return w.open(KindCreate, name, w.FS.Create) }
func (w *Watched) Open(name string) (File, error)   { return w.open(KindOpen, name, w.FS.Open) }

func (w *Watched) OpenReadWrite(name string) (File, error) {
	return w.open(KindOpen, name, w.FS.OpenReadWrite)
}

func (w *Watched) Remove(name string) error {
	defer w.end(w.begin(KindRemove, name))
	return w.FS.Remove(name)
}

func (w *Watched) Rename(from, to string) error {
	defer w.end(w.begin(KindRename, to))
	return w.FS.Rename(from, to)
}

func (w *Watched) MkdirAll(name string) error {
	defer w.end(w.begin(KindMkdir, name))
	return w.FS.MkdirAll(name)
}

func (w *Watched) List(dir string) ([]string, error) {
	defer w.end(w.begin(KindList, dir))
	return w.FS.List(dir)
}

func (w *Watched) Stat(name string) (fs.FileInfo, error) {
	defer w.end(w.begin(KindStat, name))
	return w.FS.Stat(name)
}

func (w *Watched) SyncDir(dir string) error {
	defer w.end(w.begin(KindSyncDir, dir))
	return w.FS.SyncDir(dir)
}

func (w *Watched) SyncAll(dir string) error {
	defer w.end(w.begin(KindSyncAll, dir))
	return w.FS.SyncAll(dir)
}

func (w *Watched) Space(dir string) (free, total uint64, err error) {
	defer w.end(w.begin(KindSpace, dir))
	return w.FS.Space(dir)
}

type watchedFile struct {
	File
	fs   *Watched
	name string
}

func (f *watchedFile) ReadAt(p []byte, off int64) (int, error) {
	defer f.fs.end(f.fs.begin(KindRead, f.name))
	return f.File.ReadAt(p, off)
}

func (f *watchedFile) WriteAt(p []byte, off int64) (int, error) {
	defer f.fs.end(f.fs.begin(KindWrite, f.name))
	return f.File.WriteAt(p, off)
}

func (f *watchedFile) Sync() error {
	defer f.fs.end(f.fs.begin(KindSync, f.name))
	return f.File.Sync()
}

func (f *watchedFile) Truncate(size int64) error {
	defer f.fs.end(f.fs.begin(KindTruncate, f.name))
	return f.File.Truncate(size)
}

func (f *watchedFile) Preallocate(size int64) error {
	defer f.fs.end(f.fs.begin(KindPreallocate, f.name))
	return f.File.Preallocate(size)
}
