package state

import "slices"

// Batch is an ordered list of writes. The zero value is empty. It is not safe for concurrent use.
type Batch struct {
	buffer  []byte
	entries []batchEntry
	// borrowed has the values from PutBorrowed, and borrowedBytes is their total size.
	borrowed      [][]byte
	borrowedBytes int
}

type batchEntry struct {
	keyEnd, valueEnd int
	op               Op
	isBorrowed       bool
	borrowedIndex    int32
}

// Op is the kind of a write in a [Batch].
type Op uint8

// The operations that a [Batch] can contain.
const (
	// OpPut sets the key to the value.
	OpPut Op = iota
	// OpDelete removes the key.
	OpDelete
	// OpDeleteBefore removes all keys that sort before the given key.
	OpDeleteBefore
)

// Put adds a write. Key and value are copied.
func (b *Batch) Put(key, value []byte) { b.add(OpPut, key, value) }

// PutBorrowed adds a write without copying the value, so you must not change the value until Reset. The key is copied.
func (b *Batch) PutBorrowed(key, value []byte) {
	b.add(OpPut, key, nil)
	e := &b.entries[len(b.entries)-1]
	e.isBorrowed = true
	e.borrowedIndex = int32(len(b.borrowed))
	b.borrowed = append(b.borrowed, slices.Clip(value))
	b.borrowedBytes += len(value)
}

// Delete adds the deletion of a key, which is copied.
func (b *Batch) Delete(key []byte) { b.add(OpDelete, key, nil) }

// DeleteBefore adds the deletion of every key less than bound, which is copied.
func (b *Batch) DeleteBefore(bound []byte) { b.add(OpDeleteBefore, bound, nil) }

func (b *Batch) add(op Op, key, value []byte) {
	b.buffer = append(b.buffer, key...)
	keyEnd := len(b.buffer)
	b.buffer = append(b.buffer, value...)
	b.entries = append(b.entries, batchEntry{keyEnd: keyEnd, valueEnd: len(b.buffer), op: op})
}

// Len returns the number of entries.
func (b *Batch) Len() int { return len(b.entries) }

// Bytes returns the size of all keys and values.
func (b *Batch) Bytes() int { return len(b.buffer) + b.borrowedBytes }

// Entry returns entry i. The slices belong to the batch and are valid until Reset.
func (b *Batch) Entry(i int) (op Op, key, value []byte) {
	start := 0
	if i > 0 {
		start = b.entries[i-1].valueEnd
	}
	e := b.entries[i]
	key = b.buffer[start:e.keyEnd:e.keyEnd]
	if e.isBorrowed {
		return e.op, key, b.borrowed[e.borrowedIndex]
	}
	return e.op, key, b.buffer[e.keyEnd:e.valueEnd:e.valueEnd]
}

// Reset removes all entries and keeps the memory.
func (b *Batch) Reset() {
	b.buffer = b.buffer[:0]
	b.entries = b.entries[:0]
	clear(b.borrowed)
	b.borrowed = b.borrowed[:0]
	b.borrowedBytes = 0
}
