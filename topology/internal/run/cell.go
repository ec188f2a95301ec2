package run

import "reflect"

// cell has the key and the value of an [entry] or a [span] in their own types.
//
// Caches and windows are most of the code of a stateful operator, and they never look into a key or value. So they are
// plain code, which the compiler does not compile again for each user's types. They keep each cell as an [anyCell] and
// reach into it through a [cellType].
type cell[K, V any] struct {
	key   K
	value V
}

// anyCell is a *cell[K, V].
type anyCell any

// cellType has the operations on the cells of one store.
type cellType struct {
	// size is the size of a cell in bytes.
	size uintptr
	// newEntry and newSpan allocate the cell together with its owner.
	newEntry func() *entry
	newSpan  func() *span
	// clearValue sets the value to its zero value. reset also does so with the key.
	clearValue, reset func(anyCell)
	// key returns the key, for an error message.
	key func(anyCell) any
	// copyKey assigns a key. If keys are strings, it returns the address of the new one.
	copyKey func(to, from anyCell) *string

	decodeKey, decodeValue func(to anyCell, src []byte) error
	appendValue            func(dst []byte, from anyCell) ([]byte, error)
}

//go:noinline
func newCellType[K, V any](keys Serde[K], values Serde[V]) *cellType {
	return &cellType{
		size: reflect.TypeFor[cell[K, V]]().Size(),
		newEntry: func() *entry {
			both := new(withCell[entry, K, V])
			both.owner.cell = &both.cell
			return &both.owner
		},
		newSpan: func() *span {
			both := new(withCell[span, K, V])
			both.owner.cell = &both.cell
			return &both.owner
		},
		clearValue: func(c anyCell) { c.(*cell[K, V]).value = *new(V) },
		reset:      func(c anyCell) { *c.(*cell[K, V]) = cell[K, V]{} },
		key:        func(c anyCell) any { return c.(*cell[K, V]).key },
		copyKey: func(to, from anyCell) *string {
			c := to.(*cell[K, V])
			c.key = from.(*cell[K, V]).key
			text, _ := any(&c.key).(*string)
			return text
		},
		decodeKey: func(to anyCell, src []byte) (err error) {
			to.(*cell[K, V]).key, err = keys.Decode(src)
			return err
		},
		decodeValue: func(to anyCell, src []byte) (err error) {
			to.(*cell[K, V]).value, err = values.Decode(src)
			return err
		},
		appendValue: func(dst []byte, from anyCell) ([]byte, error) { return values.Append(dst, from.(*cell[K, V]).value) },
	}
}

type withCell[Owner, K, V any] struct {
	owner Owner
	cell  cell[K, V]
}

// emitter passes on the result in a cell, or null if present is false.
type emitter func(c anyCell, w Window, present bool, timestamp int64) error

// newEmitter returns the emitter of an operator. resultKey returns the key of a result.
//
//go:noinline
func newEmitter[R, K, V any](next *outlet[R, V], resultKey func(K, Window) R) emitter {
	out, flagNull := new(Record[R, V]), !nullCheck[V]().possible()
	return func(from anyCell, w Window, present bool, timestamp int64) error {
		c := from.(*cell[K, V])
		*out = Record[R, V]{Key: resultKey(c.key, w), Timestamp: timestamp}
		if present {
			out.Value = c.value
		} else {
			out.nullValue = flagNull
		}
		return next.send(out)
	}
}

// sameKey is the resultKey of operators without windows.
func sameKey[K any](key K, _ Window) K { return key }

// discard is the emitter of a store whose updates no operator reads.
func discard(anyCell, Window, bool, int64) error { return nil }
