package sketch

import (
	"cmp"
	"encoding/binary"
	"io"
	"slices"
	"strings"
)

// kept is the maximum number of counters left after a [TopK] makes room.
const kept = 250

// TopK finds the most frequent values. It is exact for up to 500 distinct values. Beyond that, a count can be too low
// by up to 0.4% of the total number of values added, so rarer values may be missing.
//
// It is a Misra-Gries summary (Agarwal et al., "Mergeable Summaries", 2012).
type TopK struct{ counts map[string]*int64 }

// Item is a value in a [TopK], with a lower bound on the number of times it was added.
type Item struct {
	Value string `json:"value"`
	Count int64  `json:"count"`
}

// Add counts a value.
func (t *TopK) Add(value string) { t.add(value, 1) }

func (t *TopK) add(value string, n int64) {
	if count := t.counts[value]; count != nil {
		*count += n
		return
	}
	if t.counts == nil {
		t.counts = map[string]*int64{}
	}
	t.counts[strings.Clone(value)] = new(n) // value may be part of a much longer string
	if len(t.counts) > 2*kept {
		t.makeRoom()
	}
}

// makeRoom subtracts the median count from every counter, and deletes those that reach zero. Over half of the
// counters lose the full amount, which is what bounds the error.
func (t *TopK) makeRoom() {
	counts := make([]int64, 0, len(t.counts))
	for _, count := range t.counts {
		counts = append(counts, *count)
	}
	slices.Sort(counts)
	for value, count := range t.counts {
		*count -= counts[kept]
		if *count <= 0 {
			delete(t.counts, value)
		}
	}
}

// Top returns up to k values, the most frequent first. Values with equal counts are in ascending order.
func (t TopK) Top(k int) []Item { return t.items()[:max(0, min(k, len(t.counts)))] }

func (t TopK) items() []Item {
	items := make([]Item, 0, len(t.counts))
	for value, count := range t.counts {
		items = append(items, Item{value, *count})
	}
	slices.SortFunc(items, func(a, b Item) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), strings.Compare(a.Value, b.Value))
	})
	return items
}

// Merged returns a new sketch that combines t and other.
func (t TopK) Merged(other TopK) TopK {
	var merged TopK
	for _, item := range append(t.items(), other.items()...) {
		merged.add(item.Value, item.Count)
	}
	return merged
}

// MarshalText encodes the sketch as base64. Each value is written as its count and length, both unsigned varints,
// followed by its bytes.
func (t TopK) MarshalText() ([]byte, error) {
	var encoded []byte
	for _, item := range t.items() {
		encoded = binary.AppendUvarint(encoded, uint64(item.Count))
		encoded = binary.AppendUvarint(encoded, uint64(len(item.Value)))
		encoded = append(encoded, item.Value...)
	}
	return toText(encoded), nil
}

// UnmarshalText decodes the output of MarshalText, replacing the sketch's contents.
func (t *TopK) UnmarshalText(text []byte) error {
	t.counts = nil
	return fromText("TopK", text, func(rest []byte) error {
		for len(rest) > 0 {
			count, n := binary.Uvarint(rest)
			if n <= 0 {
				return io.ErrUnexpectedEOF
			}
			size, m := binary.Uvarint(rest[n:])
			if m <= 0 || size > uint64(len(rest)-n-m) {
				return io.ErrUnexpectedEOF
			}
			rest = rest[n+m:]
			t.add(string(rest[:size]), int64(count))
			rest = rest[size:]
		}
		return nil
	})
}
