package rows

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
)

// A slice counts in all windows whose starts lie in a range, see package slicing. So a hopping window's row becomes a slice
// whose range has only that window.
//
// Sliding windows had a row for each start at which the aggregate changes. Suppose that they are 10 long, and that a key has
// records at 20 and 25:
//
//	start of the row   10       15        21
//	its records        20       20, 25    25
//	range of the slice 10-14    15-20     21-25
//
// A range ends before the next row, or when the row's latest record drops out. That record's time is the row's timestamp.

// The first bytes of the keys in the index of a sliced store.
const (
	positionRow = 's'
	currentRow  = 'c'
	endRow      = 'e'
)

func sliceKey(first int64, key []byte, last int64) []byte {
	return statekey.VersionKey(statekey.WindowKey(nil, first, nil), key, last)
}

func (c *Converter) addWindow(r Row) error {
	start, key, ok := statekey.SplitWindowKey(r.Key)
	if !ok || c.store.Windows == nil {
		return ErrLayout
	}
	if c.store.Windows.Kind != plan.SlidingWindows {
		r.Key = sliceKey(start, key, start)
		return c.write(r)
	}
	if r.Value != nil && len(r.Value) < numberSize {
		return ErrLayout
	}
	c.keep(r.Key, r.Value)
	if len(c.live) > 2*c.pruned { // expired windows had no tombstones
		maps.DeleteFunc(c.live, func(key string, _ []byte) bool { return numberAt([]byte(key), 0) < c.clock-c.store.RetentionMS })
		c.pruned = len(c.live)
	}
	return nil
}

// window is the old row of a sliding window.
type window struct {
	start    int64
	key, row []byte
}

func (c *Converter) finishSlices() error {
	var windows []window
	for storeKey, row := range c.live {
		start, key, _ := statekey.SplitWindowKey([]byte(storeKey))
		windows = append(windows, window{start, key, row})
	}
	slices.SortFunc(windows, func(a, b window) int { return cmp.Or(bytes.Compare(a.key, b.key), cmp.Compare(a.start, b.start)) })
	var serial int64
	for i, w := range windows {
		latest := numberAt(w.row, 0)
		last := latest
		if i+1 < len(windows) && bytes.Equal(windows[i+1].key, w.key) {
			last = min(last, windows[i+1].start-1)
		}
		if err := c.write(Row{Key: sliceKey(w.start, w.key, last), Value: w.row, Timestamp: latest}); err != nil {
			return err
		}
		firstOpen := c.clock - c.store.Windows.GraceMS - c.store.Windows.SizeMS
		if w.start < firstOpen && firstOpen <= last {
			serial++
			if err := c.writeCurrent(w, last, serial); err != nil {
				return err
			}
		}
	}
	if c.clock < 0 {
		return nil
	}
	return c.write(Row{Key: []byte{positionRow}, Value: appendNumbers(nil, serial, 0), InIndex: true})
}

// writeCurrent keeps a closed window whose range still includes open ones. The operator doesn't read closed slices again.
func (c *Converter) writeCurrent(w window, last, serial int64) error {
	current := Row{Key: append([]byte{currentRow}, w.key...), Value: append(appendNumbers(nil, last), w.row...), InIndex: true}
	if err := c.write(current); err != nil {
		return err
	}
	end := appendNumbers(append([]byte{endRow}, sliceKey(last+1, w.key, last)...), serial)
	return c.write(Row{Key: end, Value: []byte{}, InIndex: true})
}
