package badger

import (
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/state"
)

func TestOnlyRestorableStoresAreRemoved(t *testing.T) {
	b, _ := open(t, t.TempDir())
	create := func(spec state.Spec, offset int64) state.Engine {
		e, err := b.Open(t.Context(), "0_0", spec)
		must(t, err)
		must(t, e.Checkpoint(state.Position{Offset: offset}))
		return e
	}
	must(t, create(state.Spec{Name: "moved"}, 5).Close())
	must(t, create(state.Spec{Name: "needed"}, 5).Close())
	must(t, create(state.Spec{Name: "local", NoChangelog: true}, 0).Close())
	must(t, create(state.Spec{Name: "events", Kind: state.Events, Topic: "events"}, 5).Close())
	standby := create(state.Spec{Name: "standby"}, 5)
	defer func() { must(t, standby.Close()) }()

	isNeeded := func(_, store string) bool { return store == "needed" }
	for _, step := range []struct {
		period time.Duration
		want   []string
	}{{time.Hour, nil}, {0, []string{"0_0/moved"}}, {0, nil}} {
		removed, err := b.RemoveUnused(step.period, isNeeded)
		must(t, err)
		if !slices.Equal(removed, step.want) {
			t.Errorf("after %v, it has removed %v, want %v", step.period, removed, step.want)
		}
	}
	if _, isHeld := b.Held("0_0", "moved"); isHeld {
		t.Error("the store is still there")
	}
}
