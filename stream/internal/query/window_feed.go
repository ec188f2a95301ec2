package query

import (
	"fmt"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/slicing"
	"github.com/leatlog/leat/internal/plan/statekey"
)

// expiredBefore returns the time before which windows have expired, according to one of an operator's metadata rows.
// Expired windows leave no tombstones. As for a restore, the timestamp of the row's record is the operator's cutoff.
func (f *feed) expiredBefore(row Row, cutoff int64) int64 {
	switch windows := f.info.windows; {
	case f.slices != nil:
		return f.slices.RetainedBy(row.Key, row.Value)
	case cutoff == 0, windows.Kind == plan.SessionWindows, windows.Kind == plan.SlidingWindows:
		return cutoff
	default: // a fixed window that starts at the cutoff has expired too
		return cutoff - cutoff%slicing.Step(windows) + 1
	}
}

// broadcast queues a change for all watchers of its partition.
func (f *feed) broadcast(c Change) {
	batch := []Change{c}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, watchers := range f.watchers {
		for _, w := range watchers {
			w.enqueue(batch, batchOverhead)
		}
	}
}

// distributeWindows distributes the windows to which some changed time slices belong. A window is merged from slices that
// the feed doesn't have, so it takes a query for each watched key. All watchers share the result.
func (f *feed) distributeWindows(partition int32, changedSlices []Change) error {
	type starts struct{ first, last int64 }
	changed := map[string]starts{}
	for _, c := range changedSlices {
		first, last, key, ok := slicing.SplitKey(c.Key)
		if !ok || c.Kind == Delete { // a query wouldn't show which windows have gone
			return fmt.Errorf("the slice with key %x is invalid or was deleted", c.Key)
		}
		if before, exists := changed[string(key)]; exists {
			first, last = min(first, before.first), max(last, before.last)
		}
		changed[string(key)] = starts{first, last}
	}
	for key, s := range changed {
		if !f.isWatched(key) {
			continue
		}
		// A sliding window also begins one millisecond after the slice's last one, where its records have left.
		req := Request{
			Task: plan.TaskID{SubTopology: f.info.sub}, Store: f.store, OneKey: true, Key: []byte(key), seam: f.newSeam(),
			From: statekey.WindowKey(nil, s.first, nil), To: statekey.WindowKey(nil, s.last+2, nil),
		}
		var windows []Change
		for row, err := range f.q.windows(f.ctx, f.slices, req, []int32{partition}) {
			if err != nil {
				return err
			}
			windows = append(windows, Change{Kind: Put, Row: row})
		}
		f.distribute(windows)
	}
	return nil
}

func (f *feed) isWatched(key string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.watchers[audience{}] != nil || f.watchers[audience{true, key}] != nil
}
