// Package memory implements in-memory state stores. An app uses it for the stores that a topology declares InMemory.
// A store's contents are lost when it is closed, and must be restored from the changelog.
//
// Each store is a copy-on-write B-tree. Apply modifies a private tree and then publishes an immutable clone, so
// readers need no locks and Scan sees a consistent snapshot.
package memory

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/google/btree"

	"github.com/leatlog/leat/state"
)

// Backend opens stores in memory. Safe for concurrent use. Create it with [New].
type Backend struct {
	mu   sync.Mutex
	open map[string]bool
}

var _ state.Backend = (*Backend)(nil)

func New() *Backend { return &Backend{open: map[string]bool{}} }

// Open returns an empty engine. It fails with state.ErrOpen if the store of this task is open, and
// with state.ErrSpec if spec is invalid.
func (b *Backend) Open(ctx context.Context, task string, spec state.Spec) (state.Engine, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if err := spec.Validate(); err != nil {
		return nil, err
	}
	id := task + "/" + spec.Name
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.open[id] {
		return nil, fmt.Errorf("memory: open store %q of task %q: %w: close it first", spec.Name, task, state.ErrOpen)
	}
	b.open[id] = true
	e := &engine{release: func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.open, id)
	}}
	e.tree.Store(newTree())
	return e, nil
}

// Close does nothing.
func (b *Backend) Close() error { return nil }

// engine is a store in memory.
type engine struct {
	tree    atomic.Pointer[tree] // nil if it is closed
	release func()

	position atomic.Pointer[state.Position] // nil without a checkpoint
}

var _ state.Engine = (*engine)(nil)

// tree is a snapshot of the store's contents.
type tree struct {
	// rows is immutable and shared with readers. next is the clone that the next Apply will modify.
	rows, next *btree.BTreeG[row]
	// bytes is the size of all keys and values.
	bytes int64
}

// degree is the B-tree's degree: a node has up to 2*degree children. A higher degree speeds up reads but slows down
// Apply, which copies every node that it changes.
const degree = 8

func newTree() *tree {
	next := btree.NewG(degree, func(a, b row) bool { return string(a.key) < string(b.key) })
	return &tree{rows: next.Clone(), next: next}
}

// row packs a key and a value into one slice, to keep tree nodes small. The value lies between the slice's length and
// its capacity.
type row struct{ key []byte }

func newRow(key, value []byte) row {
	memory := make([]byte, len(key)+len(value))
	copy(memory[copy(memory, key):], value)
	return row{memory[:len(key)]}
}

func (r row) value() []byte { return r.key[len(r.key):cap(r.key)] }
func (r row) size() int64   { return int64(cap(r.key)) }

// Get implements state.Reader.
func (e *engine) Get(dst, key []byte) ([]byte, bool, error) {
	t := e.tree.Load()
	if t == nil {
		return dst, false, state.ErrClosed
	}
	if r, found := t.rows.Get(row{key}); found {
		return append(dst, r.value()...), true, nil
	}
	return dst, false, nil
}

// Scan implements state.Reader. It doesn't see writes made after it starts.
func (e *engine) Scan(from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	t := e.tree.Load()
	if t == nil {
		return state.ErrClosed
	}
	visit := func(r row) bool { return fn(slices.Clip(r.key), r.value()) }
	down := func(r row) bool {
		return bytes.Compare(r.key, from) >= 0 && ((to != nil && bytes.Equal(r.key, to)) || visit(r))
	}
	switch {
	case reverse && to == nil:
		t.rows.Descend(down)
	case reverse:
		t.rows.DescendLessOrEqual(row{to}, down)
	case to == nil:
		t.rows.AscendGreaterOrEqual(row{from}, visit)
	default:
		t.rows.AscendRange(row{from}, row{to}, visit)
	}
	return nil
}

// Apply implements state.Engine.
func (e *engine) Apply(b *state.Batch) error {
	t := e.tree.Load()
	if t == nil {
		return state.ErrClosed
	}
	rows := t.next
	size := t.bytes
	for i := range b.Len() {
		switch op, key, value := b.Entry(i); op {
		case state.OpPut:
			added := newRow(key, value)
			replaced, _ := rows.ReplaceOrInsert(added)
			size += added.size() - replaced.size()
		case state.OpDelete:
			removed, _ := rows.Delete(row{key})
			size -= removed.size()
		case state.OpDeleteBefore:
			for first, ok := rows.Min(); ok && bytes.Compare(first.key, key) < 0; first, ok = rows.Min() {
				rows.DeleteMin()
				size -= first.size()
			}
		}
	}
	e.tree.Store(&tree{rows: rows.Clone(), next: rows, bytes: size})
	return nil
}

// Load implements state.Engine. It is the same as Apply.
func (e *engine) Load(b *state.Batch) error { return e.Apply(b) }

// FinishLoad implements state.Engine. It has nothing to do.
func (e *engine) FinishLoad(context.Context) error { return nil }

// Checkpoint implements state.Engine. The position is lost at Close.
func (e *engine) Checkpoint(p state.Position) error {
	if e.tree.Load() == nil {
		return state.ErrClosed
	}
	e.position.Store(&p)
	return nil
}

// Position implements state.Engine.
func (e *engine) Position() (state.Position, bool) {
	if p := e.position.Load(); p != nil {
		return *p, true
	}
	return state.Position{}, false
}

// Clear implements state.Engine.
func (e *engine) Clear() error {
	if e.tree.Load() == nil {
		return state.ErrClosed
	}
	e.tree.Store(newTree())
	e.position.Store(nil)
	return nil
}

// Size returns the size of all keys and values in bytes.
func (e *engine) Size() int64 {
	if t := e.tree.Load(); t != nil {
		return t.bytes
	}
	return 0
}

// Close drops the content. Running scans continue.
func (e *engine) Close() error {
	if e.tree.Swap(nil) == nil {
		return state.ErrClosed
	}
	e.release()
	return nil
}
