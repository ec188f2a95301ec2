package rowtable

import (
	"bytes"
	"math"
	"slices"
)

// Range is a snapshot of the rows between two keys. It can be read while another goroutine writes to the table.
//
// Most readers want only the first few rows, so a Range over an ordered table loads them lazily, in pages of
// increasing size. Meanwhile it stays attached to the table. To preserve the snapshot, a write first makes every
// attached Range load its remaining rows.
type Range struct {
	table   *Table
	reverse bool
	// rows holds the rows that are loaded but not yet returned. If they are unsorted, the first call to Next arranges
	// them into a heap.
	rows           []Row
	sorted, isHeap bool
	first          [4]Row // backing array for the first page
	later          []Row  // backing array for the other pages
	page           int    // size of the next page, or 0 if there are no more pages

	// These fields are guarded by Table.mu. [from, to) is the key range still to be loaded. hasFrom means that the row at
	// from has already been loaded, and must be skipped. rest holds the rows that were loaded when a write detached the
	// Range.
	from, to []byte
	hasFrom  bool
	rest     []Row
}

const largestPage = 256

// Range returns the rows in [from, to), where a nil bound means unbounded. If the table isn't ordered, Range scans
// all of it. The caller must close the result.
func (t *Table) Range(from, to []byte, reverse bool) *Range {
	t.ranges.Add(1)
	r := &Range{table: t, reverse: reverse, sorted: t.Ordered(), from: from, to: to}
	if r.sorted {
		r.rows = r.read(r.first[:0], len(r.first))
		if len(r.rows) == len(r.first) {
			r.page = 4 * len(r.first)
			r.from = bytes.Clone(r.from)
			r.to = bytes.Clone(r.to)
			t.mu.Lock()
			defer t.mu.Unlock()
			t.attached = append(t.attached, r)
		}
		return r
	}
	if from == nil && to == nil {
		r.rows = make([]Row, 0, t.Len())
	}
	for row := range t.All() {
		if r.covers(row.Key()) {
			r.rows = append(r.rows, row)
		}
	}
	return r
}

func (r *Range) covers(key []byte) bool {
	return bytes.Compare(key, r.from) >= 0 && (r.to == nil || bytes.Compare(key, r.to) < 0)
}

// read loads up to limit rows from an ordered table into rows, which must be empty.
func (r *Range) read(rows []Row, limit int) []Row {
	visit := func(key []byte) bool {
		if !r.covers(key) {
			return false
		}
		if !r.hasFrom || !bytes.Equal(key, r.from) {
			row, _ := r.table.Get(key)
			rows = append(rows, row)
		}
		return len(rows) < limit
	}
	if r.reverse {
		r.table.order.descend(r.to, visit)
	} else {
		r.table.order.ascend(r.from, visit)
	}
	switch {
	case len(rows) == 0:
	case r.reverse:
		r.to = rows[len(rows)-1].Key()
	default:
		r.from = rows[len(rows)-1].Key()
		r.hasFrom = true
	}
	return rows
}

// detachRanges makes every attached Range load its remaining rows. It must be called before any row changes.
func (t *Table) detachRanges() {
	if t.ranges.Load() == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range t.attached {
		r.rest = r.read(nil, math.MaxInt)
	}
	t.attached = nil
}

// nextPage reads the next rows.
func (r *Range) nextPage() {
	t := r.table
	t.mu.Lock()
	defer t.mu.Unlock()
	if !slices.Contains(t.attached, r) {
		r.rows = r.rest
		r.page = 0
		return
	}
	r.later = slices.Grow(r.later, r.page)
	r.rows = r.read(r.later, r.page)
	r.page = min(2*r.page, largestPage)
}

// Close releases the snapshot. Its rows must not be used afterward.
func (r *Range) Close() {
	t := r.table
	if r.page > 0 {
		t.mu.Lock()
		t.attached = slices.DeleteFunc(t.attached, func(other *Range) bool { return other == r })
		t.mu.Unlock()
	}
	t.ranges.Add(-1)
}

// Next returns the next row in the order of the keys, or false at the end.
func (r *Range) Next() (Row, bool) {
	if len(r.rows) == 0 && r.page > 0 {
		r.nextPage()
	}
	if len(r.rows) == 0 {
		return Row{}, false
	}
	if r.sorted {
		next := r.rows[0]
		r.rows = r.rows[1:]
		return next, true
	}
	if !r.isHeap {
		for i := len(r.rows) / 2; i >= 0; i-- {
			r.siftDown(i)
		}
		r.isHeap = true
	}
	next := r.rows[0]
	last := len(r.rows) - 1
	r.rows[0] = r.rows[last]
	r.rows = r.rows[:last]
	r.siftDown(0)
	return next, true
}

func (r *Range) siftDown(i int) {
	rows := r.rows
	for child := 2*i + 1; child < len(rows); i, child = child, 2*child+1 {
		if child+1 < len(rows) && compare(rows[child+1].Key(), rows[child].Key(), r.reverse) < 0 {
			child++
		}
		if compare(rows[i].Key(), rows[child].Key(), r.reverse) < 0 {
			return
		}
		rows[i], rows[child] = rows[child], rows[i]
	}
}

func compare(a, b []byte, reverse bool) int {
	if reverse {
		a, b = b, a
	}
	return bytes.Compare(a, b)
}

// Visitor receives the keys and values of a scan, until it returns false.
type Visitor = func(key, value []byte) bool

// Merge visits the union of newer rows and an older store, with newer rows and deletions taking precedence. Both
// inputs must be sorted in the same direction.
func Merge(newer func() (Row, bool), older func(Visitor) error, reverse bool, visit Visitor) error {
	row, ok := newer()
	more := true
	advance := func() {
		more = row.Deleted || visit(row.Key(), row.Value())
		row, ok = newer()
	}
	err := older(func(key, value []byte) bool {
		for more && ok && compare(row.Key(), key, reverse) < 0 {
			advance()
		}
		if more && ok && bytes.Equal(row.Key(), key) {
			advance()
		} else if more {
			more = visit(key, value)
		}
		return more
	})
	for err == nil && more && ok {
		advance()
	}
	return err
}
