package stores

import (
	"encoding/binary"

	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/serde"
)

// UncachedTable stores bytes in the same rows as a [KeyedTable], but reads and writes its store directly. A cache pays off
// if it saves decoding or combines writes. For bytes that rarely change, it would only be a larger copy of the store.
type UncachedTable[K any] struct {
	rows Rows
	keys run.Serde[K]
	// The remaining fields describe the row that Get has read last. stored is empty if there was no such row.
	cell   Cell[K, []byte]
	raw    []byte
	stored []byte
}

// NewUncachedTable returns the table of a node. It emits nothing, and other operators can't look it up.
//
//go:noinline
func NewUncachedTable[K any](i *run.Instance, n *graph.Node, keys run.Serde[K]) *UncachedTable[K] {
	return &UncachedTable[K]{rows: NewRows(i, n, NewCellType(keys, serde.Bytes), 0), keys: keys, raw: []byte{}}
}

// Get returns the encoded key and its value, which is nil if there is none. Both are valid until the next call of Get.
// If the key does not encode, the error is a [run.RecordError].
func (t *UncachedTable[K]) Get(key K) (raw, value []byte, err error) {
	raw, err = t.keys.Append(t.raw[:0], key)
	if err != nil {
		return nil, nil, run.RecordError{Err: run.Wrap("key", err)}
	}
	t.raw = raw
	t.cell.Key = key
	t.stored = t.stored[:0]
	stored, found, err := t.rows.Store.Get(t.stored, raw)
	if err != nil || !found {
		return raw, nil, t.rows.Broken(err)
	}
	if len(stored) < TimestampSize {
		return nil, nil, t.rows.Broken(ErrTooShort)
	}
	t.stored = stored
	return raw, stored[TimestampSize:], nil
}

// Replace changes the row that Get has read last, or deletes it if value is nil. The row's timestamp only moves forward.
func (t *UncachedTable[K]) Replace(value []byte, timestamp int64) error {
	if len(t.stored) > 0 {
		timestamp = max(timestamp, int64(binary.BigEndian.Uint64(t.stored)))
	}
	if value == nil {
		return t.rows.Broken(t.rows.Store.Delete(t.raw, timestamp))
	}
	t.cell.Value = value
	_, err := t.rows.Put(t.raw, &t.cell, timestamp)
	return t.rows.Broken(err)
}
