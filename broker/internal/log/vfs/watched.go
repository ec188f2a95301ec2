package vfs

import (
	"io"
	"sync"
)

// Watched wraps a file system and tracks its in-flight operations. An operation on a hung disk doesn't fail and can't
// be canceled, so only another goroutine can notice it.
//
// Time is measured in calls to [Watched.Tick]. That way operations don't have to read a clock, and a process that was
// suspended doesn't blame its disk. RemoveAll isn't tracked, because it can consist of any number of operations.
type Watched struct {
	observed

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
func NewWatched(inner FS) *Watched {
	w := &Watched{}
	w.observed = observed{inner, w}
	return w
}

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
func (w *Watched) begin(o Operation) (slot int, _ error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if last := len(w.free) - 1; last >= 0 {
		slot = w.free[last]
		w.free = w.free[:last]
	} else {
		slot = len(w.running)
		w.running = append(w.running, watchedOperation{})
	}
	w.running[slot] = watchedOperation{Operation: o, used: true}
	return slot, nil
}

func (w *Watched) end(slot int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running[slot].used = false
	w.free = append(w.free, slot)
}

func (w *Watched) exposesDescriptors() bool { return true }

// RemoveAll implements FS, and isn't tracked.
func (w *Watched) RemoveAll(name string) error { return w.inner.RemoveAll(name) }

// Lock implements FS, and isn't tracked.
func (w *Watched) Lock(name string) (io.Closer, error) { return w.inner.Lock(name) }
