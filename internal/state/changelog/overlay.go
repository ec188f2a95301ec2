package changelog

import (
	"bytes"
	"slices"

	"github.com/leatlog/leat/internal/state/rowtable"
	"github.com/leatlog/leat/state"
)

// overlay buffers uncommitted writes. rows holds the latest write for each key, and all engine keys below floor count
// as deleted.
type overlay struct {
	rows  rowtable.Table
	floor []byte // nil unless DeleteBefore was called since the last commit
	// keys lists the keys in rows. It is built on the first scan, because most stores are never scanned. keys[:sorted] is
	// in order.
	keys    [][]byte
	sorted  int
	scanned bool
}

// expired reports whether removeBefore has deleted the engine's value of key.
func (o *overlay) expired(key []byte) bool { return o.floor != nil && bytes.Compare(key, o.floor) < 0 }

// put records a write. A nil value is a deletion.
func (o *overlay) put(key, value []byte) {
	if value == nil {
		o.rows.Delete(key)
	} else {
		o.rows.Put(key, value)
	}
	if o.scanned && len(o.keys) < o.rows.Len() {
		row, _ := o.rows.Get(key)
		o.keys = append(o.keys, row.Key())
	}
}

func (o *overlay) removeBefore(bound []byte) {
	if o.floor == nil || bytes.Compare(bound, o.floor) > 0 {
		o.floor = append([]byte{}, bound...)
	}
	o.rows.DeleteBefore(bound)
}

// sort brings o.keys into order. If only a few keys are new, it inserts them instead of sorting everything.
func (o *overlay) sort() {
	if !o.scanned {
		for row := range o.rows.All() {
			o.keys = append(o.keys, row.Key())
		}
		o.scanned = true
	}
	const few = 8
	if len(o.keys)-o.sorted > few {
		slices.SortFunc(o.keys, bytes.Compare)
		o.sorted = len(o.keys)
	}
	for ; o.sorted < len(o.keys); o.sorted++ {
		key := o.keys[o.sorted]
		at, _ := slices.BinarySearchFunc(o.keys[:o.sorted], key, bytes.Compare)
		copy(o.keys[at+1:o.sorted+1], o.keys[at:o.sorted])
		o.keys[at] = key
	}
}

// within returns a pull iterator over the rows in [from, to). A nil bound means unbounded.
func (o *overlay) within(from, to []byte, reverse bool) func() (rowtable.Row, bool) {
	o.sort()
	first, _ := slices.BinarySearchFunc(o.keys, from, bytes.Compare)
	end := len(o.keys)
	if to != nil {
		end, _ = slices.BinarySearchFunc(o.keys, to, bytes.Compare)
	}
	return func() (rowtable.Row, bool) {
		switch {
		case first >= end:
			return rowtable.Row{}, false
		case reverse:
			end--
			return o.rows.Get(o.keys[end])
		}
		first++
		return o.rows.Get(o.keys[first-1])
	}
}

// appendTo adds the buffered writes to b. The batch borrows the overlay's memory, so it is valid only until the
// overlay changes.
func (o *overlay) appendTo(b *state.Batch) {
	if o.floor != nil {
		b.DeleteBefore(o.floor)
	}
	for row := range o.rows.All() {
		switch {
		case !row.Deleted:
			b.PutBorrowed(row.Key(), row.Value())
		case !o.expired(row.Key()):
			b.Delete(row.Key())
		}
	}
}

func (o *overlay) reset() {
	o.rows.Reset()
	clear(o.keys)
	o.keys = o.keys[:0]
	o.sorted = 0
	o.scanned = false
	o.floor = nil
}
