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

// WantsPrefetch implements [state.Prefetcher].
func (l *logged) WantsPrefetch() bool {
	engine, canPrefetch := l.cfg.Engine.(state.Prefetcher)
	hasPredictableKeys := l.cfg.Spec.Kind == state.KeyValue || len(l.windows.used) > 0
	return canPrefetch && hasPredictableKeys && engine.WantsPrefetch()
}

// Prefetch implements [state.Prefetcher], but takes the keys of records. Call it only if WantsPrefetch has returned true.
func (l *logged) Prefetch(recordKeys [][]byte) {
	engine := l.cfg.Engine.(state.Prefetcher)
	if l.cfg.Spec.Kind == state.KeyValue {
		engine.Prefetch(recordKeys)
		return
	}
	storeKeys := make([][]byte, 0, len(l.windows.used)*len(recordKeys))
	for _, window := range l.windows.used {
		for _, key := range recordKeys {
			storeKeys = append(storeKeys, statekey.WindowKey(nil, window.start, key))
		}
	}
	engine.Prefetch(storeKeys)
}
