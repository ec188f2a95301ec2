package query

import (
	"context"

	"github.com/leatlog/leat/internal/plan/slicing"
	"github.com/leatlog/leat/internal/plan/statekey"
)

// expiredBefore returns the time before which windows have expired, according to one of an operator's metadata rows.
// Expired windows leave no tombstones. As for a restore, the timestamp of the row's record says which rows the store has deleted.
func (f *feed) expiredBefore(row Row, timestamp int64) int64 {
	if f.slices != nil { // slices outlive their windows
		return f.slices.RetainedBy(row.Key, row.Value)
	}
	return timestamp
}

// expire tells all watchers if a partition's expiry has advanced. The caller holds f.mu.
func (f *feed) expire(partition int32, before int64) {
	if before <= f.expired[partition] {
		return
	}
	f.expired[partition] = before
	for _, watchers := range f.watchers {
		enqueue(watchers, &Change{Kind: Expire, Row: Row{Partition: partition}, Before: before})
	}
}

// takeWindows passes on the windows to which some changed time slices belong. A window is merged from slices that the feed
// doesn't have, so it takes a query for each key. If the feed made those queries, one busy watcher would delay all others.
func (w *watcher) takeWindows(ctx context.Context, f *feed, changedSlices []*Change) error {
	type starts struct{ first, last int64 }
	changed := map[subject]starts{}
	for _, c := range changedSlices {
		first, last, key, _ := slicing.SplitKey(c.Key) // the feed has checked the key
		of := subject{c.Partition, string(key)}
		if before, exists := changed[of]; exists {
			first, last = min(first, before.first), max(last, before.last)
		}
		changed[of] = starts{first, last}
	}
	for of, s := range changed {
		// A sliding window also begins one millisecond after the slice's last one, where its records have left.
		req := f.request(f.newSeam(), of.partition, statekey.WindowKey(nil, s.first, nil), statekey.WindowKey(nil, s.last+2, nil))
		req.OneKey = true
		req.Key = []byte(of.key)
		if err := w.takeRows(ctx, f.q.windows(ctx, f.slices, req, []int32{of.partition}), false); err != nil {
			return err
		}
	}
	return nil
}
