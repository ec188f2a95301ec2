package vfs

import "sync/atomic"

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
	observed

	// Sendfile makes files expose their descriptors. Reads through a descriptor bypass the hook.
	Sendfile bool

	before func(Operation) error
}

var _ FS = (*Faulty)(nil)

// NewFaulty wraps inner with the given hook.
func NewFaulty(inner FS, before func(Operation) error) *Faulty {
	f := &Faulty{before: before}
	f.observed = observed{inner, f}
	return f
}

func (f *Faulty) begin(o Operation) (int, error) { return 0, f.before(o) }
func (f *Faulty) end(int)                        {}
func (f *Faulty) exposesDescriptors() bool       { return f.Sendfile }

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
