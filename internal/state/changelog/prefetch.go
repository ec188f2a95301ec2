package changelog

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
)

// recentWindows holds the windows in which a store has recently looked up a key. Upcoming records will nearly always need the
// same ones: a tumbling window has one, and a stream join about five.
type recentWindows struct {
	lookups int64
	used    []usedWindow
}

type usedWindow struct {
	start      int64
	lastLookup int64 // the value of recentWindows.lookups
}

const (
	// maxRecentWindows limits the cost of prefetching. A window is forgotten if none of the last recentLookups has used it.
	maxRecentWindows = 8
	recentLookups    = 256
)

func (w *recentWindows) note(storeKey []byte) {
	start, _, ok := statekey.SplitWindowKey(storeKey)
	if !ok || start < 0 { // a negative time marks an operator's metadata row
		return
	}
	w.lookups++
	w.used = slices.DeleteFunc(w.used, func(u usedWindow) bool { return u.start == start || u.lastLookup < w.lookups-recentLookups })
	if len(w.used) == maxRecentWindows {
		w.used = slices.Delete(w.used, 0, 1)
	}
	w.used = append(w.used, usedWindow{start, w.lookups})
}

// Prefetcher is an optional interface for a [state.Engine] that reads from a disk. A task looks up one key at a time, so it
// would also wait for one disk read at a time. With Prefetch, the disk can work on many reads at once. Only the
// goroutine that writes calls these methods.
type Prefetcher interface {
	// WantsPrefetch reports whether lookups currently have to wait for the disk. It is called often, so it must be fast.
	WantsPrefetch() bool
	// Prefetch announces keys that Get will probably be called for soon. It should start to read their rows, and return
	// without waiting for them. The keys need not exist, and are valid only during the call.
	Prefetch(keys [][]byte)
}

// WantsPrefetch implements [Prefetcher].
func (s *Store) WantsPrefetch() bool {
	engine, canPrefetch := s.engine.(Prefetcher)
	hasPredictableKeys := s.spec.Kind == state.KeyValue || len(s.windows.used) > 0
	return canPrefetch && hasPredictableKeys && engine.WantsPrefetch()
}

// Prefetch implements [Prefetcher], but takes the keys of records. Call it only if WantsPrefetch has returned true.
func (s *Store) Prefetch(recordKeys [][]byte) {
	engine := s.engine.(Prefetcher)
	if s.spec.Kind == state.KeyValue {
		engine.Prefetch(recordKeys)
		return
	}
	storeKeys := make([][]byte, 0, len(s.windows.used)*len(recordKeys))
	for _, window := range s.windows.used {
		for _, key := range recordKeys {
			storeKeys = append(storeKeys, statekey.WindowKey(nil, window.start, key))
		}
	}
	engine.Prefetch(storeKeys)
}
