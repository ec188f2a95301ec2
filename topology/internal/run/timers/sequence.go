package timers

import "bytes"

// Sequence numbers the entries of an index. It never repeats a number, because the store has the end of a reserved range
// before it has any entry of that range:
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

// IsSequenceKey reports whether a key is that of the row of a [Sequence], which belongs to no key of a record.
func IsSequenceKey(key []byte) bool { return bytes.Equal(key, sequenceKey) }
