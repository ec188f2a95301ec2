package badger

import "bytes"

// scanner merges several runs into one sorted sequence, using a heap ordered by each run's next row.
type scanner struct {
	from, to []byte
	reverse  bool
	heap     []*runScan
}

// runScan is the position of a scan in one run. Most scans end after a few rows, so a run is read only when the scan reaches
// its range of keys. Until then, cursor is nil and key is the beginning of that range.
type runScan struct {
	run    *run
	age    int // position in the list of runs, so newer runs have higher values
	cursor *cursor
	at     int // the current row's index in cursor.rows
	key    []byte
}

// scan calls visit for the latest row of each key in [from, to), including deletions, until it returns false. A nil bound
// is open. The runs are sorted by age, the oldest first.
func scan(runs []run, from, to []byte, reverse bool, visit func(row) bool) error {
	s := scanner{from: from, to: to, reverse: reverse}
	for i := range runs {
		r := &runScan{run: &runs[i], age: i, key: maxKey(from, runs[i].first)}
		if bytes.Compare(r.key, r.run.last) > 0 || (to != nil && bytes.Compare(r.key, to) >= 0) {
			continue
		}
		s.heap = append(s.heap, r)
		if reverse {
			r.key = r.run.last
		}
	}
	defer func() {
		for _, r := range s.heap {
			if r.cursor != nil {
				r.cursor.close()
			}
		}
	}()
	for i := len(s.heap)/2 - 1; i >= 0; i-- {
		s.siftDown(i)
	}
	var previous []byte
	for visited := false; len(s.heap) > 0; s.siftDown(0) {
		top := s.heap[0]
		if top.cursor != nil && !(visited && bytes.Equal(top.key, previous)) {
			if !visit(top.cursor.rows[top.at]) {
				return nil
			}
			previous = append(previous[:0], top.key...)
			visited = true
		}
		more, err := s.advance(top)
		if err != nil {
			return err
		}
		last := len(s.heap) - 1
		if !more {
			top.cursor.close()
			s.heap[0] = s.heap[last]
			s.heap = s.heap[:last]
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
func (s *scanner) advance(r *runScan) (more bool, err error) {
	switch {
	case r.cursor == nil && s.reverse && s.to != nil && bytes.Compare(s.to, r.key) <= 0:
		r.cursor = r.run.cursor()
		r.at, err = r.cursor.seek(s.to)
		r.at-- // the bound is excluded
	case r.cursor == nil:
		r.cursor = r.run.cursor()
		r.at, err = r.cursor.seek(r.key)
	case s.reverse:
		r.at--
	default:
		r.at++
	}
	if err != nil {
		return false, err
	}
	if c := r.cursor; r.at < 0 || r.at == len(c.rows) {
		atEndOfRun := (s.reverse && c.number == 0) || (!s.reverse && bytes.Equal(r.key, r.run.last))
		if atEndOfRun {
			return false, nil
		}
		if err := c.adjacentPage(s.reverse); err != nil {
			return false, err
		}
		r.at = 0
		if s.reverse {
			r.at = len(c.rows) - 1
		}
	}
	r.key = r.cursor.rows[r.at].key
	if s.reverse {
		return bytes.Compare(r.key, s.from) >= 0 && bytes.Compare(r.key, r.run.first) >= 0, nil
	}
	return s.to == nil || bytes.Compare(r.key, s.to) < 0, nil
}

// before reports whether a precedes b in scan order. For equal keys, the newer run comes first.
func (s *scanner) before(a, b *runScan) bool {
	if order := bytes.Compare(a.key, b.key); order != 0 {
		return order < 0 != s.reverse
	}
	return a.age > b.age
}

func (s *scanner) siftDown(i int) {
	heap := s.heap
	for child := 2*i + 1; child < len(heap); i, child = child, 2*child+1 {
		if child+1 < len(heap) && s.before(heap[child+1], heap[child]) {
			child++
		}
		if s.before(heap[i], heap[child]) {
			return
		}
		heap[i], heap[child] = heap[child], heap[i]
	}
}
