package vfs

import (
	"io"
	"io/fs"
	"sync/atomic"
)

// memHandle is an open file of a [Mem].
type memHandle struct {
	fs     *Mem
	file   *memFile
	name   string
	write  bool
	closed atomic.Bool
}

func (h *memHandle) check(op string, write bool) error {
	if h.closed.Load() {
		return pathError(op, h.name, fs.ErrClosed)
	}
	if write && !h.write {
		return pathError(op, h.name, fs.ErrPermission)
	}
	return nil
}

// ReadAt implements File.
func (h *memHandle) ReadAt(p []byte, off int64) (int, error) {
	if err := h.check("read", false); err != nil {
		return 0, err
	}
	if off < 0 {
		return 0, pathError("read", h.name, fs.ErrInvalid)
	}
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	n := h.file.data.readAt(p, off)
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// WriteAt implements File.
func (h *memHandle) WriteAt(p []byte, off int64) (int, error) {
	if err := h.check("write", true); err != nil {
		return 0, err
	}
	if off < 0 {
		return 0, pathError("write", h.name, fs.ErrInvalid)
	}
	if len(p) == 0 {
		return 0, nil
	}
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	f := h.file
	end := off + int64(len(p))
	if end > f.data.size {
		f.resize(end)
	}
	f.data.writeAt(p, off)
	f.touch(off, end)
	return len(p), nil
}

// Sync implements File.
func (h *memHandle) Sync() error {
	if err := h.check("sync", false); err != nil {
		return err
	}
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	h.file.sync()
	return nil
}

// Truncate implements File.
func (h *memHandle) Truncate(size int64) error {
	if err := h.check("truncate", true); err != nil {
		return err
	}
	if size < 0 {
		return pathError("truncate", h.name, fs.ErrInvalid)
	}
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	h.file.resize(size)
	return nil
}

// Preallocate implements File.
func (h *memHandle) Preallocate(size int64) error {
	if err := h.check("preallocate", true); err != nil {
		return err
	}
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	if size > h.file.data.size {
		h.file.resize(size)
	}
	return nil
}

// Size implements File.
func (h *memHandle) Size() (int64, error) {
	if err := h.check("stat", false); err != nil {
		return 0, err
	}
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	return h.file.data.size, nil
}

// Fd implements File.
func (h *memHandle) Fd() (uintptr, bool) { return 0, false }

// Close implements File.
func (h *memHandle) Close() error {
	if h.closed.Swap(true) {
		return pathError("close", h.name, fs.ErrClosed)
	}
	return nil
}

// resize sets the length.
func (f *memFile) resize(size int64) {
	old := f.data.size
	f.data.resize(size)
	if size < old {
		f.touch(size, old)
	}
}

// touch marks the blocks of [from, to) as not durable.
func (f *memFile) touch(from, to int64) {
	if f.dirty == nil {
		f.dirty = map[int64]struct{}{}
	}
	for block := from / BlockSize; block*BlockSize < to; block++ {
		f.dirty[block] = struct{}{}
	}
}

// sync makes the content durable.
func (f *memFile) sync() {
	f.durable.resize(f.data.size)
	for block := range f.dirty {
		if block < int64(len(f.data.blocks)) {
			f.durable.take(block, &f.data)
		}
	}
	clear(f.dirty)
}
