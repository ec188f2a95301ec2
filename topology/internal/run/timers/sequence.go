package timers

import "bytes"

// Sequence generates unique numbers for an index's entries. It reserves a range at a time, and stores the end of the
// range before using it, so numbers never repeat:
//
//	| 's' |  ->  | end (8) |
type Sequence struct{ next, end int64 }

var sequenceKey = []byte{'s'}

// Take returns the next number.
func (q *Sequence) Take(x *Index) (int64, error) {
	if q.next == q.end {
		row, err := x.Get(sequenceKey, 8)
		if err != nil {
			return 0, err
		}
		if row != nil {
			q.next = NumberAt(row, 0)
		}
		q.end = q.next + 1<<16
		if err := x.Put(sequenceKey, AppendNumber(nil, q.end)); err != nil {
			return 0, err
		}
	}
	q.next++
	return q.next - 1, nil
}

// IsSequenceKey reports whether key identifies a [Sequence]'s row, which doesn't belong to any record key.
func IsSequenceKey(key []byte) bool { return bytes.Equal(key, sequenceKey) }
