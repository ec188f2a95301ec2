package vfs

import (
	"io"
	"io/fs"
	"slices"
)

// previewWrite is a write that a [Preview] has kept off the disk.
type previewWrite struct {
	position int64
	data     []byte
}

// previewFile is an open file of a [Preview].
type previewFile struct {
	fs         *Preview
	node       *previewNode
	inner      File // open for reading, or nil if the file is new
	name       string
	isWritable bool
	isClosed   bool
}

// use calls do with the file system locked, unless the file is closed.
func (f *previewFile) use(op string, do func() error) error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if f.isClosed {
		return pathError(op, f.name, fs.ErrClosed)
	}
	return do()
}

// change is like use, and also requires a writable file.
func (f *previewFile) change(op string, position int64, do func(*previewNode)) error {
	if !f.isWritable {
		return pathError(op, f.name, fs.ErrPermission)
	}
	if position < 0 {
		return pathError(op, f.name, fs.ErrInvalid)
	}
	return f.use(op, func() error {
		do(f.node)
		return nil
	})
}

// ReadAt implements File.
func (f *previewFile) ReadAt(p []byte, off int64) (n int, err error) {
	if off < 0 {
		return 0, pathError("read", f.name, fs.ErrInvalid)
	}
	err = f.use("read", func() error {
		part := before(f.node.Size, p, off)
		clear(part)
		if err := ReadFull(f.inner, before(f.node.kept, part, off), off); err != nil {
			return err
		}
		for _, w := range f.node.writes {
			from := max(off, w.position)
			if from-off < int64(len(part)) && from-w.position < int64(len(w.data)) {
				copy(part[from-off:], w.data[from-w.position:])
			}
		}
		n = len(part)
		return nil
	})
	if err == nil && n < len(p) {
		err = io.EOF
	}
	return n, err
}

// before returns the part of data that lies before end, if data begins at position.
func before(end int64, data []byte, position int64) []byte {
	return data[:min(max(end-position, 0), int64(len(data)))]
}

// WriteAt implements File.
func (f *previewFile) WriteAt(p []byte, off int64) (n int, err error) {
	err = f.change("write", off, func(node *previewNode) {
		n = len(p)
		if n > 0 {
			node.writes = append(node.writes, previewWrite{off, slices.Clone(p)})
			node.Size = max(node.Size, off+int64(n))
		}
	})
	return n, err
}

// Truncate implements File.
func (f *previewFile) Truncate(size int64) error {
	return f.change("truncate", size, func(node *previewNode) {
		node.Size = size
		node.kept = min(node.kept, size)
		for i, w := range node.writes {
			node.writes[i].data = before(size, w.data, w.position)
		}
	})
}

// Preallocate implements File.
func (f *previewFile) Preallocate(size int64) error {
	return f.change("preallocate", size, func(node *previewNode) { node.Size = max(node.Size, size) })
}

// Size implements File.
func (f *previewFile) Size() (size int64, err error) {
	err = f.use("stat", func() error {
		size = f.node.Size
		return nil
	})
	return size, err
}

// Sync implements File.
func (f *previewFile) Sync() error { return f.use("sync", func() error { return nil }) }

// Fd implements File.
func (*previewFile) Fd() (uintptr, bool) { return 0, false }

// Close implements File.
func (f *previewFile) Close() error {
	return f.use("close", func() error {
		f.isClosed = true
		if f.inner == nil {
			return nil
		}
		return f.inner.Close()
	})
}
