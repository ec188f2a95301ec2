package changelog

import (
	"github.com/leatlog/leat/internal/engine/statekey"
	"github.com/leatlog/leat/state"
)

// recentWindows holds the starts of the last two windows in which a store has looked up a key, the latest first. Upcoming records
// will nearly always need the same windows. Two cover a Distinct, and the time around a window's end.
type recentWindows []int64

func (w *recentWindows) note(storeKey []byte) {
	start, _, ok := statekey.SplitWindowKey(storeKey)
	switch {
	case !ok || start < 0: // a negative time marks an operator's metadata row
	case len(*w) == 0:
		*w = append(*w, start)
	case (*w)[0] != start:
		*w = append((*w)[:0], start, (*w)[0])
	}
}

// WantsPrefetch implements [state.Prefetcher].
func (l *logged) WantsPrefetch() bool {
	engine, canPrefetch := l.cfg.Engine.(state.Prefetcher)
	hasPredictableKeys := l.cfg.Spec.Kind == state.KeyValue || len(l.windows) > 0
	return canPrefetch && hasPredictableKeys && engine.WantsPrefetch()
}

// Prefetch implements [state.Prefetcher], but takes the keys of records. Call it only if WantsPrefetch has returned true.
func (l *logged) Prefetch(recordKeys [][]byte) {
	engine := l.cfg.Engine.(state.Prefetcher)
	if l.cfg.Spec.Kind == state.KeyValue {
		engine.Prefetch(recordKeys)
		return
	}
	storeKeys := make([][]byte, 0, len(l.windows)*len(recordKeys))
	for _, start := range l.windows {
		for _, key := range recordKeys {
			storeKeys = append(storeKeys, statekey.WindowKey(nil, start, key))
		}
	}
	engine.Prefetch(storeKeys)
}
