// Package memory keeps state stores in memory, sorted by key. It is the engine of stores that a
// topology declares InMemory. Their content is lost when they are closed, and restored from the
// changelog. Tests compare the Badger engine with it.
//
// An engine is a treap: a search tree that is also a heap by a hash of the keys. So its shape
// depends only on the keys, and its depth is logarithmic. Published nodes never change. Apply
// copies the paths that it modifies and then publishes a new root. So readers take no lock, and
// Scan sees one state of the store. Expiry splits the tree at the bound.
package memory

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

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
	e := &Engine{release: func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.open, id)
	}}
	e.tree.Store(&tree{})
	return e, nil
}

// Close does nothing.
func (b *Backend) Close() error { return nil }

// Engine is a store in memory.
type Engine struct {
	tree    atomic.Pointer[tree] // nil if it is closed
	release func()

	mu         sync.Mutex // guards position and positioned
	position   state.Position
	positioned bool
}

var _ state.Engine = (*Engine)(nil)

// tree is one state of the store.
type tree struct {
	root *node
	// bytes is the size of all keys and values.
	bytes int64
}

// Get implements state.Reader.
func (e *Engine) Get(dst, key []byte) ([]byte, bool, error) {
	t := e.tree.Load()
	if t == nil {
		return dst, false, state.ErrClosed
	}
	if n := t.root.find(key); n != nil {
		return append(dst, n.value...), true, nil
	}
	return dst, false, nil
}

// Scan implements state.Reader. It sees the state at its beginning.
func (e *Engine) Scan(from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	t := e.tree.Load()
	if t == nil {
		return state.ErrClosed
	}
	if reverse {
		t.root.descend(from, to, fn)
	} else {
		t.root.ascend(from, to, fn)
	}
	return nil
}

// Apply implements state.Engine.
func (e *Engine) Apply(b *state.Batch) error {
	t := e.tree.Load()
	if t == nil {
		return state.ErrClosed
	}
	w := writer{bytes: t.bytes, generation: new(byte)}
	root := t.root
	for i := range b.Len() {
		op, key, value := b.Entry(i)
		switch op {
		case state.OpPut:
			root = w.put(root, key, value)
		case state.OpDelete:
			root = w.remove(root, key)
		case state.OpDeleteBefore:
			root = w.removeBefore(root, key)
		}
	}
	e.tree.Store(&tree{root: root, bytes: w.bytes})
	return nil
}

// Load implements state.Engine. It is the same as Apply.
func (e *Engine) Load(b *state.Batch) error { return e.Apply(b) }

// FinishLoad implements state.Engine. It has nothing to do.
func (e *Engine) FinishLoad(context.Context) error { return nil }

// Checkpoint implements state.Engine. The position is lost at Close.
func (e *Engine) Checkpoint(p state.Position) error {
	if e.tree.Load() == nil {
		return state.ErrClosed
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.position, e.positioned = p, true
	return nil
}

// Position implements state.Engine.
func (e *Engine) Position() (state.Position, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.position, e.positioned
}

// Clear implements state.Engine.
func (e *Engine) Clear() error {
	if e.tree.Load() == nil {
		return state.ErrClosed
	}
	e.tree.Store(&tree{})
	e.mu.Lock()
	defer e.mu.Unlock()
	e.position, e.positioned = state.Position{}, false
	return nil
}

// Size returns the size of all keys and values in bytes.
func (e *Engine) Size() int64 {
	if t := e.tree.Load(); t != nil {
		return t.bytes
	}
	return 0
}

// Close drops the content. Running scans continue.
func (e *Engine) Close() error {
	if e.tree.Swap(nil) == nil {
		return state.ErrClosed
	}
	e.release()
	return nil
}
