package sourcetest

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/leatlog/leat/topology/source"
)

// Case describes a source and its expected output, for [Conform].
type Case[K, V any] struct {
	// New returns a source for the input, as a newly started process would create it.
	New func() source.Source[K, V]
	// Want has the records that the source must emit before it ends or catches up. Times and snapshot marks aren't compared.
	Want []source.Record[K, V]
	// Table makes the source feed a table. Only the resulting rows are then compared, in any order.
	Table bool
}

// Conform checks that a source delivers its input exactly once, wherever its process crashes: at each record, before each
// commit, and between each commit and its confirmation. After the crash, a new source continues from the committed position.
// A third source then checks that nothing is left.
//
// Conform calls setup once for each of these steps, so a handful of records is enough. setup must create fresh input each time.
func Conform[K, V any](t *testing.T, setup func(t *testing.T) Case[K, V]) {
	t.Helper()
	for step, crashed := 1, true; crashed; step++ {
		crashed = false
		t.Run(fmt.Sprintf("crash at step %d", step), func(t *testing.T) {
			reached, err := setup(t).crashAt(t, step)
			if err != nil {
				t.Fatal(err)
			}
			crashed = reached
		})
	}
}

// crashAt runs the case with a crash at one step, and reports whether the source has that many steps.
func (c Case[K, V]) crashAt(t testing.TB, step int) (reached bool, err error) {
	var state State[K, V]
	for run := 1; run <= 3; run++ {
		crashes := func() bool {
			step--
			return run == 1 && step == 0
		}
		r := start(t, c.New(), state, crashes, func(h *source.Host) { h.Table = c.Table })
		caughtUp := r.Await(func(s State[K, V]) bool { return s.CaughtUp || s.Ended }).CaughtUp
		err := r.Stop()
		state = r.State()
		switch {
		case errors.Is(err, errCrashed):
			reached = !caughtUp // stop once caught up, because an idle source never runs out of steps
		case err != nil:
			return false, fmt.Errorf("run %d of the source has failed: %w", run, err)
		case !c.matches(state.Records):
			return false, fmt.Errorf("after run %d, the source has committed\n\t%+v\nbut it should have committed\n\t%+v",
				run, c.normalize(state.Records), c.normalize(c.Want))
		}
	}
	return reached, nil
}

func (c Case[K, V]) matches(records []source.Record[K, V]) bool {
	got := c.normalize(records)
	want := c.normalize(c.Want)
	if !c.Table {
		return reflect.DeepEqual(got, want)
	}
	for _, row := range want {
		if !slices.ContainsFunc(got, func(other entry[K, V]) bool { return reflect.DeepEqual(row, other) }) {
			return false
		}
	}
	return len(got) == len(want)
}

// entry is the part of a record that is compared.
type entry[K, V any] struct {
	Key   K
	Value V
	Null  bool
}

// normalize returns a stream's records, or a table's rows.
func (c Case[K, V]) normalize(records []source.Record[K, V]) (entries []entry[K, V]) {
	for _, r := range records {
		if c.Table {
			entries = slices.DeleteFunc(entries, func(e entry[K, V]) bool { return reflect.DeepEqual(e.Key, r.Key) })
		}
		if !c.Table || !r.Null {
			entries = append(entries, entry[K, V]{r.Key, r.Value, r.Null})
		}
	}
	return entries
}
