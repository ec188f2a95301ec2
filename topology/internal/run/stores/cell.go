package stores

import (
	"bytes"
	"reflect"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// Cell holds the typed key and value of an [Entry] or a window.
//
// Caches and windows make up most of a stateful operator's code, yet never inspect keys or values. They are therefore
// not generic, which avoids recompiling them for each user's types. They hold each cell as an [AnyCell], and access
// it through a [CellType].
type Cell[K, V any] struct {
	Key   K
	Value V
}

// AnyCell is a *Cell[K, V].
type AnyCell any

// CellType provides the typed operations on one store's cells.
type CellType struct {
	// size is the size of a cell in bytes.
	size uintptr
	// NewEntry allocates an entry together with its cell.
	NewEntry func() *Entry
	// ClearValue zeroes the value. reset zeroes both key and value.
	ClearValue, reset func(AnyCell)
	// key returns the key, for an error message.
	key func(AnyCell) any
	// CopyKey copies a key between cells. If the key is a string, it returns a pointer to the copy, so that the cache can
	// share its memory with Entry.Raw.
	CopyKey func(to, from AnyCell) *string

	DecodeKey, decodeValue func(to AnyCell, src []byte) error
	appendValue            func(dst []byte, from AnyCell) ([]byte, error)
	// isSame reports whether two encoded values give the same result.
	isSame func(a, b []byte) bool
}

// comparisonOf returns a serde's CellType.isSame. Some operators' serdes store more than the result.
func comparisonOf(values run.Format) func(a, b []byte) bool {
	if s, storesMore := values.(interface{ SameResult(a, b []byte) bool }); storesMore {
		return s.SameResult
	}
	return bytes.Equal
}

// KeyText returns the key of a cell for an error message.
func (t *CellType) KeyText(c AnyCell) string { return run.KeyText(t.key(c)) }

// NewCellType returns the operations on cells with these serdes.
//
//go:noinline
func NewCellType[K, V any](keys run.Serde[K], values run.Serde[V]) *CellType {
	return &CellType{
		isSame: comparisonOf(values),
		size:   reflect.TypeFor[Cell[K, V]]().Size(),
		NewEntry: func() *Entry {
			both := new(entryWithCell[K, V])
			both.entry.Cell = &both.cell
			return &both.entry
		},
		ClearValue: func(c AnyCell) { c.(*Cell[K, V]).Value = *new(V) },
		reset:      func(c AnyCell) { *c.(*Cell[K, V]) = Cell[K, V]{} },
		key:        func(c AnyCell) any { return c.(*Cell[K, V]).Key },
		CopyKey: func(to, from AnyCell) *string {
			c := to.(*Cell[K, V])
			c.Key = from.(*Cell[K, V]).Key
			text, _ := any(&c.Key).(*string)
			return text
		},
		DecodeKey: func(to AnyCell, src []byte) (err error) {
			to.(*Cell[K, V]).Key, err = keys.Decode(src)
			return err
		},
		decodeValue: func(to AnyCell, src []byte) (err error) {
			to.(*Cell[K, V]).Value, err = values.Decode(src)
			return err
		},
		appendValue: func(dst []byte, from AnyCell) ([]byte, error) { return values.Append(dst, from.(*Cell[K, V]).Value) },
	}
}

type entryWithCell[K, V any] struct {
	entry Entry
	cell  Cell[K, V]
}

// Emitter sends a cell's contents downstream, or a tombstone if present is false.
type Emitter func(c AnyCell, w run.Window, present bool, timestamp int64) error

// NewEmitter returns an Emitter that sends to next. resultKey builds the output key from the key and window.
//
//go:noinline
func NewEmitter[R, K, V any](next *run.Outlet[R, V], resultKey func(K, run.Window) R) Emitter {
	out := new(run.Record[R, V])
	flagNull := !run.NullCheck[V]().Possible
	return func(from AnyCell, w run.Window, present bool, timestamp int64) error {
		c := from.(*Cell[K, V])
		*out = run.Record[R, V]{Key: resultKey(c.Key, w), Time: run.At(timestamp)}
		if present {
			out.Value = c.Value
		} else {
			out.NullValue = flagNull
		}
		return next.Send(out)
	}
}

// SameKey is the resultKey of operators without windows.
func SameKey[K any](key K, _ run.Window) K { return key }

// Discard is the emitter of a store whose updates no operator reads.
func Discard(AnyCell, run.Window, bool, int64) error { return nil }

// Stamping wraps emit so that a table's updates get the right stamp. If the table emits every update, each update
// keeps the turn of the record that caused it. Otherwise an update covers several records, and is stamped as
// unordered.
func Stamping(i *run.Instance, n *graph.Node, emit Emitter) Emitter {
	if n.Eager && n.Windows == nil {
		return emit
	}
	return func(c AnyCell, w run.Window, present bool, timestamp int64) error {
		current := i.Stamp
		if !n.Eager {
			i.Stamp = i.Time.Unordered()
		} else if current.Origin == plan.Read { // downstream operators must allow for the windows' grace period
			i.Stamp.Origin = plan.Created
		}
		err := emit(c, w, present, timestamp)
		i.Stamp = current
		return err
	}
}
