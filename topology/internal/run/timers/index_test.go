package timers

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/state/changelog"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/memory"
	"github.com/leatlog/leat/topology/internal/run"
)

// storeContext is a task that has nothing but a store.
type storeContext struct {
	plan.Context
	store plan.Store
}

func (c storeContext) Store(string) plan.Store { return c.store }
func (storeContext) Changed()                  {}
func (storeContext) WallTime() int64           { return 0 }

// An index that outgrows its in-memory head still returns each entry once, in order.
func TestTimeIndexBeyondItsHead(t *testing.T) {
	store, err := changelog.Open(context.Background(), memory.New(), "0_0", state.Spec{Name: "s", NoChangelog: true}, changelog.Bounds{}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	x := KeyedIndex{NewIndex(&run.Instance{Ctx: storeContext{store: store}}, "operator", "s")}
	if due, err := x.Next(); due != run.Never || err != nil {
		t.Fatalf("an empty index has an entry at %d, error %v", due, err)
	}
	const entries = 3 * headKeys
	for _, n := range rand.New(rand.NewPCG(1, 1)).Perm(entries) {
		if err := x.Set(int64(n), fmt.Append(nil, n), []byte{}); err != nil || len(x.head) > 2*headKeys {
			t.Fatalf("%d keys in memory, error %v", len(x.head), err)
		}
	}
	for want := range int64(entries) {
		if due, err := x.Next(); due != want || err != nil {
			t.Fatalf("entry %d is at %d, error %v", want, due, err)
		}
		if _, id, _, err := x.Pop(); string(id) != fmt.Sprint(want) || err != nil {
			t.Fatalf("entry %d has the id %q, error %v", want, id, err)
		}
	}
	if due, err := x.Next(); due != run.Never || err != nil {
		t.Errorf("another entry at %d, error %v", due, err)
	}
}
