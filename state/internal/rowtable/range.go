package rowtable

import "bytes"

// Range is a snapshot of the rows between two keys. It can be read while another goroutine writes to the table.
type Range struct {
	table   *Table
	reverse bool
	// rows is a heap after the first call of Next. Most readers want only the first rows, so sorting would be wasteful.
	rows   []Row
	isHeap bool
}

// Range returns the rows in [from, to). A nil bound is open. It reads all rows of the table. Close the result.
func (t *Table) Range(from, to []byte, reverse bool) *Range {
	t.ranges.Add(1)
	r := &Range{table: t, reverse: reverse}
	if from == nil && to == nil {
		r.rows = make([]Row, 0, t.Len())
	}
	for row := range t.All() {
		if key := row.Key(); bytes.Compare(key, from) >= 0 && (to == nil || bytes.Compare(key, to) < 0) {
			r.rows = append(r.rows, row)
		}
	}
	return r
}

// Close ends the use of the rows.
func (r *Range) Close() { r.table.ranges.Add(-1) }

// Next returns the next row in the order of the keys, or false at the end.
func (r *Range) Next() (Row, bool) {
	if len(r.rows) == 0 {
		return Row{}, false
	}
	if !r.isHeap {
		for i := len(r.rows) / 2; i >= 0; i-- {
			r.siftDown(i)
		}
		r.isHeap = true
	}
	next, last := r.rows[0], len(r.rows)-1
	r.rows[0], r.rows = r.rows[last], r.rows[:last]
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

// Merge scans newer rows on top of an older store. Both must have the same order.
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
