package badger

import (
	"bytes"

	"github.com/leatlog/leat/internal/minheap"
)

// runScan is the position of a scan in one run. Most scans end after a few rows, so a run is read only when the scan reaches
// its range of keys. Until then, cursor is nil and key is the beginning of that range.
type runScan struct {
	// from, to and reverse are the arguments of [scan].
	from, to []byte
	reverse  bool

	run    *run
	age    int // position in the list of runs, so newer runs have higher values
	cursor *cursor
	at     int // the current row's index in cursor.rows
	key    []byte
}

// scan calls visit for the latest row of each key in [from, to), including deletions, until it returns false. A nil bound
// is open. The runs are sorted by age, the oldest first.
func scan(runs []run, from, to []byte, reverse bool, visit func(row) bool) error {
	var heap minheap.Heap[*runScan] // ordered by each run's next row
	for i := range runs {
		r := &runScan{from: from, to: to, reverse: reverse, run: &runs[i], age: i, key: maxKey(from, runs[i].first)}
		if bytes.Compare(r.key, r.run.last) > 0 || (to != nil && bytes.Compare(r.key, to) >= 0) {
			continue
		}
		if reverse {
			r.key = r.run.last
		}
		heap.Push(r)
	}
	defer func() {
		for _, r := range heap {
			if r.cursor != nil {
				r.cursor.close()
			}
		}
	}()
	var previous []byte
	for visited := false; len(heap) > 0; {
		top := heap[0]
		if top.cursor != nil && !(visited && bytes.Equal(top.key, previous)) {
			if !visit(top.cursor.rows[top.at]) {
				return nil
			}
			previous = append(previous[:0], top.key...)
			visited = true
		}
		more, err := top.advance()
		if err != nil {
			return err
		}
		if more {
			heap.FixFirst()
		} else {
			heap.Pop().cursor.close()
		}
	}
	return nil
}

func maxKey(a, b []byte) []byte {
	if bytes.Compare(a, b) > 0 {
		return a
	}
	return b
}

// advance moves to the next row of a run, or to its first one. It reports whether there is one within the bounds.
func (r *runScan) advance() (more bool, err error) {
	switch {
	case r.cursor == nil && r.reverse && r.to != nil && bytes.Compare(r.to, r.key) <= 0:
		r.cursor = r.run.cursor()
		r.at, err = r.cursor.seek(r.to)
		r.at-- // the bound is excluded
	case r.cursor == nil:
		r.cursor = r.run.cursor()
		r.at, err = r.cursor.seek(r.key)
	case r.reverse:
		r.at--
	default:
		r.at++
	}
	if err != nil {
		return false, err
	}
	if c := r.cursor; r.at < 0 || r.at == len(c.rows) {
		atEndOfRun := (r.reverse && c.number == 0) || (!r.reverse && bytes.Equal(r.key, r.run.last))
		if atEndOfRun {
			return false, nil
		}
		if err := c.adjacentPage(r.reverse); err != nil {
			return false, err
		}
		r.at = 0
		if r.reverse {
			r.at = len(c.rows) - 1
		}
	}
	r.key = r.cursor.rows[r.at].key
	if r.reverse {
		return bytes.Compare(r.key, r.from) >= 0 && bytes.Compare(r.key, r.run.first) >= 0, nil
	}
	return r.to == nil || bytes.Compare(r.key, r.to) < 0, nil
}

// Before reports whether r precedes other in scan order. For equal keys, the newer run comes first.
func (r *runScan) Before(other *runScan) bool {
	if order := bytes.Compare(r.key, other.key); order != 0 {
		return order < 0 != r.reverse
	}
	return r.age > other.age
}
