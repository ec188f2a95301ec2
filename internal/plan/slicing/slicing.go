// Package slicing defines the layout of a window store whose rows are slices of time, and assembles windows from them
// for queries.
//
// In a 24-hour window that advances every minute, each record belongs to 1,440 windows. If the aggregation can merge
// aggregates and emits only closed windows, it stores one aggregate per minute instead, called a slice. A slice
// combines those of a key's records that belong to exactly the same windows. It is identified by the start times of
// the first and last of those windows:
//
//	| first (8) | key, with 00 FF for each 00 (n) | 00 | last (8) |  ->  | timestamp (8) | aggregate (n) |
//
// This scheme needs no special cases. If the window size isn't a multiple of the advance, two slices share a last
// window. A record that is late for some of its windows goes into a slice with a later first window. For sliding
// windows, each millisecond is a slice.
//
// Emitting a window doesn't modify any slice, so a query can page through the slices while the task keeps running.
// The operator itself is in topology/internal/operator/window.
package slicing

import (
	"cmp"
	"encoding/binary"
	"iter"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
)

// SplitKey splits a slice's store key into its first and last window starts and its record key.
func SplitKey(storeKey []byte) (first, last int64, key []byte, ok bool) {
	first, rest, _ := statekey.SplitWindowKey(storeKey)
	key, last, ok = statekey.SplitVersionKey([]byte{}, rest)
	return first, last, key, ok
}

// RetainedKey returns the key of the row that records the oldest window whose slices are all still stored. That
// window can't be computed from the store's event time and retention, because a deploy may have increased the
// retention.
func RetainedKey() []byte { return statekey.WindowKey(nil, -1, []byte{'r'}) }

// Step returns the minimum distance between window starts, in milliseconds.
func Step(w *plan.Windows) int64 { return max(1, w.AdvanceMS) }

// Reach returns how far before a window's start its slices can be keyed, in milliseconds. The store adds this to the
// windows' retention.
func Reach(w *plan.Windows) int64 { return w.SizeMS + Step(w) }

// Store describes a store with slices.
type Store struct {
	Windows *plan.Windows
	// retention is how long windows can be queried, in milliseconds. Slices are kept longer, see [Reach].
	retention int64
	merge     func(a, b []byte) ([]byte, error)
}

// Of returns the description of a store, or nil if its rows are not slices.
func Of(sub *plan.SubTopology, store string) *Store {
	for _, o := range sub.Operators {
		if o.Store == store && o.Windows != nil && o.Windows.Sliced {
			spec := sub.Stores[slices.IndexFunc(sub.Stores, func(s state.Spec) bool { return s.Name == store })]
			return &Store{o.Windows, spec.Retention.Milliseconds() - Reach(o.Windows), sub.RowFormat(store).Merge}
		}
	}
	return nil
}

// Range returns the key range that holds the slices for all windows starting in [from, to].
func (s *Store) Range(from, to int64) (low, high []byte) {
	return statekey.WindowKey(nil, max(0, from-Reach(s.Windows)), nil), statekey.WindowKey(nil, to+1, nil)
}

// Retained returns the time before which windows have expired, and may lack slices. Call it after reading the slices.
func (s *Store) Retained(rows state.Reader) (int64, error) {
	var first int64
	err := rows.Scan(statekey.WindowKey(nil, -1, nil), nil, false, func(key, row []byte) bool {
		first = max(first, s.RetainedBy(key, row))
		return true
	})
	return first, err
}

// RetainedBy is like [Store.Retained], but considers only one of the operator's metadata rows.
func (s *Store) RetainedBy(key, row []byte) int64 {
	time, _, _ := statekey.SplitWindowKey(row)
	if len(key) == statekey.WindowStartSize { // the row that holds the store's event time
		return time - (s.retention - 1)
	}
	return time
}

// Row is a row of a store.
type Row struct{ Key, Value []byte }

// Query computes windows from the slices that it was given.
type Query struct {
	*Store
	parts []part
}

// part is one slice, or several merged slices. In its partition, windows that start before retained have expired.
type part struct {
	key                   string
	first, last, retained int64
	row                   []byte
}

// Add adds the slices of one partition. retained is the result of [Store.Retained].
func (q *Query) Add(rows []Row, retained int64) error {
	for _, r := range rows {
		first, last, key, ok := SplitKey(r.Key)
		if !ok || len(r.Value) < statekey.TimestampSize {
			return plan.ErrRowLayout
		}
		q.parts = append(q.parts, part{string(key), first, last, retained, r.Value})
	}
	return nil
}

// Between yields the windows that start in [from, to], encoded as the rows of an ordinary window store. They are
// sorted by start and then by key, descending if reverse is set. The sequence ends after an error.
func (q *Query) Between(from, to int64, reverse bool) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		first := int64(math.MaxInt64)
		last := int64(-1)
		step := Step(q.Windows)
		for _, p := range q.parts {
			first, last = min(first, max(p.first, p.retained)), max(last, p.last)
		}
		from, to = max(from, first), min(to, last)
		if from > to {
			return
		}
		slices.SortStableFunc(q.parts, func(a, b part) int {
			if reverse {
				a, b = b, a
			}
			return cmp.Compare(a.key, b.key)
		})
		from, to = (from+step-1)/step*step, to/step*step
		if from <= to {
			q.walk(q.parts, from, to, reverse, yield)
		}
	}
}

// walk recursively halves a range of windows. Slices that belong to every window in a range are merged only once, so
// n windows need about n log n merges instead of n squared. It reports whether to continue.
func (q *Query) walk(parts []part, from, to int64, reverse bool, yield func(Row, error) bool) bool {
	step := Step(q.Windows)
	var rest []part
	for len(parts) > 0 {
		whole := part{key: parts[0].key, first: -1, last: math.MaxInt64 - step, retained: parts[0].retained}
		kept := len(rest)
		changes := false
		for ; len(parts) > 0 && parts[0].key == whole.key; parts = parts[1:] {
			p := parts[0]
			if p.first > to || p.last+step < from {
				continue
			}
			changes = changes || p.first >= from || p.last < to
			if p.last < to || (p.first >= from && from < to) {
				rest = append(rest, p)
			} else if err := q.mergeInto(&whole, p.row); err != nil {
				yield(Row{}, err)
				return false
			}
		}
		switch {
		case to < whole.retained, !changes && q.Windows.Kind == plan.SlidingWindows: // a sliding window exists only where a record enters or leaves
			rest = rest[:kept]
		case whole.row == nil:
		case from < to:
			rest = slices.Insert(rest, kept, whole)
		case !yield(Row{statekey.WindowKey(nil, from, []byte(whole.key)), whole.row}, nil):
			return false
		}
	}
	if from == to || len(rest) == 0 {
		return true
	}
	middle := from + (to-from)/step/2*step
	if reverse {
		return q.walk(rest, middle+step, to, reverse, yield) && q.walk(rest, from, middle, reverse, yield)
	}
	return q.walk(rest, from, middle, reverse, yield) && q.walk(rest, middle+step, to, reverse, yield)
}

func (q *Query) mergeInto(p *part, row []byte) error {
	if p.row == nil {
		p.row = row
		return nil
	}
	const size = statekey.TimestampSize
	timestamp := max(binary.BigEndian.Uint64(p.row), binary.BigEndian.Uint64(row))
	value, err := q.merge(p.row[size:], row[size:])
	p.row = nil
	if value != nil {
		p.row = append(binary.BigEndian.AppendUint64(nil, timestamp), value...)
	}
	return err
}
