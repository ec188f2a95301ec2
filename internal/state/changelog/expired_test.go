package changelog

import (
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
)

// A long-running windowed store needs little more than one retention period of its changelog, even after restarts.
// Its clock row is written in every commit, and another metadata row only in the first.
func TestExpiredBeginningOfAChangelogCanBeDeleted(t *testing.T) {
	spec := state.Spec{Name: "w", Kind: state.Window, WindowSize: time.Second, Retention: time.Minute}
	e := newCrashEngine()
	log := topic{}
	clockRow := statekey.WindowKey(nil, -1, nil)
	now, last := int64(0), int64(0)
	for restart := range 3 {
		l := openOn(t, e, spec, &log)
		if restart == 0 {
			must(t, l.Put(statekey.WindowKey(nil, -1, []byte("once")), []byte("m"), 0))
		}
		for range 1000 { // one window and one offset each second, and the clock row
			now += 1000
			must(t, l.Put(statekey.WindowKey(nil, now, []byte("k")), []byte("v"), now))
			must(t, l.Put(clockRow, []byte("m"), max(0, now-60_000)))
			must(t, l.DeleteBefore(statekey.WindowKey(nil, max(0, now-60_000), nil)))
			log.commit(false)
			must(t, l.Commit())
			before := l.ExpiredBefore()
			if before > 0 && before < last {
				t.Fatalf("restart %d: %d after %d", restart, before, last)
			}
			last = max(last, before)
		}
		must(t, l.Checkpoint(time.UnixMilli(now)))
		if kept := log.end - last; kept < 2*60 || kept > 2*70 {
			t.Errorf("restart %d: %d of %d offsets are kept, want those of 60 to 70 s", restart, kept, log.end)
		}
	}
}
