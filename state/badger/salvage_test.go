package badger

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/leatlog/leat/internal/testenv/storetest"
	"github.com/leatlog/leat/state"
)

func TestDamagedEventStoreKeepsItsReadableRowsUntilItIsCleared(t *testing.T) {
	t.Parallel()
	const rows, rowBytes = 4000, 1000
	spec := storetest.Spec
	spec.Kind = state.Events
	spec.Topic = "events"
	for _, bad := range []int{0, rows / 2, rows - 1} { // damage to the last row is already found when the store is opened
		b, _ := open(t, t.TempDir())
		reopen := func() *engine {
			e, err := b.Open(t.Context(), "0_0", spec)
			must(t, err)
			return e.(*engine)
		}
		e := reopen()
		batch := &state.Batch{}
		for n := range rows {
			batch.Put(fmt.Appendf(nil, "key-%05d", n), fmt.Appendf(bytes.Repeat([]byte("v"), rowBytes), "event %05d", n))
		}
		spillBatch(t, e, batch)
		must(t, e.Apply(storetest.Build("latest=in the buffer")))
		must(t, e.Checkpoint(state.Position{Offset: 1}))
		want := storetest.Model{"latest": "in the buffer"}
		want.Apply(batch)
		flipText(t, e.snapshot.runs[0], fmt.Sprintf("event %05d", bad))
		if bad < rows-1 {
			if err := e.Scan(nil, nil, false, func(_, _ []byte) bool { return true }); !errors.Is(err, state.ErrDamaged) {
				t.Fatalf("row %d: scan = %v, want ErrDamaged", bad, err)
			}
		}

		for range 2 { // reading the rows must not use them up
			must(t, e.Close())
			e = reopen()
			got := storetest.Model{}
			must(t, e.Scan(nil, nil, false, func(key, value []byte) bool {
				got[string(key)] = string(value)
				if want[string(key)] != string(value) {
					t.Errorf("row %d: %q has a wrong value", bad, key)
				}
				return true
			}))
			if lost := len(want) - len(got); lost == 0 || lost > tableBytes/rowBytes || got["latest"] == "" {
				t.Errorf("row %d: %d rows are lost, and the buffered one is %q", bad, lost, got["latest"])
			}
			if _, found := e.Position(); found || e.Size() == 0 {
				t.Errorf("row %d: a restore wouldn't clear the store", bad)
			}
			if err := e.Checkpoint(state.Position{Offset: 2}); !errors.Is(err, state.ErrDamaged) {
				t.Errorf("row %d: checkpoint = %v, want ErrDamaged", bad, err)
			}
		}

		must(t, e.Clear())
		must(t, e.Apply(storetest.Build("new=1")))
		must(t, e.Checkpoint(state.Position{Offset: 3}))
		must(t, e.Close())
		e = reopen()
		storetest.MustEqual(t, e, storetest.Model{"new": "1"})
		must(t, e.Close())
	}
}
