package badger

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/dgraph-io/badger/v4"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/testenv/storetest"
	"github.com/leatlog/leat/state"
)

// randomWrites returns n writes to a number of keys. A tenth are deletions.
func randomWrites(random *rand.Rand, n, keys int) *state.Batch {
	b := new(state.Batch)
	for range n {
		if key := fmt.Appendf(nil, "key-%d", random.IntN(keys)); random.IntN(10) == 0 {
			b.Delete(key)
		} else {
			b.Put(key, fmt.Appendf(nil, "%0*d", 500+random.IntN(2), random.Int()))
		}
	}
	return b
}

// afterCrash opens a copy of the files of an open store.
func afterCrash(t *testing.T, e *engine, spec state.Spec) state.Engine {
	dir := t.TempDir()
	e.awaitFlush()
	copyTree(t, e.dir, filepath.Join(dir, "0_0", spec.Name))
	b, _ := open(t, dir)
	return storetest.OpenTask(t, b, "0_0", spec)
}

func TestBufferDoesNotGrowWithUpdates(t *testing.T) {
	t.Parallel()
	b, _ := open(t, t.TempDir())
	e, m, random := openStore(t, b), storetest.Model{}, rand.New(rand.NewPCG(1, 1))
	for round := range int64(20) {
		batch := randomWrites(random, 1000, 1000)
		m.Apply(batch)
		must(t, e.Apply(batch))
		must(t, e.Checkpoint(state.Position{Offset: round}))
	}
	if e.buffer.Bytes() > 2<<20 || e.snapshot.floor != nil {
		t.Errorf("500 KB of rows need %d bytes, and rows from %q on were spilled", e.buffer.Bytes(), e.snapshot.floor)
	}
	must(t, e.db.View(func(txn *badger.Txn) error {
		it := txn.NewIterator(badger.IteratorOptions{Prefix: []byte(segmentPrefix)})
		defer it.Close()
		if it.Rewind(); string(it.Item().Key()) != string(segmentKey(e.saved.first)) {
			t.Errorf("the database has segment %x, but needs only %v", it.Item().Key(), e.saved)
		}
		return nil
	}))
	must(t, e.Close())
	storetest.MustEqual(t, openStore(t, b), m)
}

func TestBuffersShareTheirBudget(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	const budget = 8 << 20
	b, _ := open(t, t.TempDir())
	b.config.BufferBytes = budget
	early, late := openStore(t, b), storetest.OpenTask(t, b, "0_1", storetest.Spec).(*engine)
	models, random := map[*engine]storetest.Model{early: {}, late: {}}, rand.New(rand.NewPCG(2, 2))
	write := func(engines ...*engine) {
		for range 25 {
			for _, e := range engines {
				batch := randomWrites(random, 800, 50_000)
				models[e].Apply(batch)
				must(t, e.Apply(batch))
				if used := early.buffer.Bytes() + late.buffer.Bytes(); used > budget {
					t.Fatalf("the buffers have %d bytes", used)
				}
			}
		}
	}
	if write(early); early.buffer.Bytes() <= budget/2 {
		t.Errorf("the only busy store has %d bytes", early.buffer.Bytes())
	}
	if write(early, late); late.buffer.Bytes() < budget/4 {
		t.Errorf("the second busy store has %d bytes", late.buffer.Bytes())
	}
	for e, m := range models {
		storetest.MustEqual(t, e, m)
		must(t, e.Close())
	}
	if n := b.buffered.Load(); n != 0 {
		t.Errorf("%d bytes still count after Close", n)
	}
}

func TestFrequentScansEmptyTheBuffer(t *testing.T) {
	t.Parallel()
	b, _ := open(t, t.TempDir())
	e, m, batch := openStore(t, b), storetest.Model{}, randomWrites(rand.New(rand.NewPCG(3, 3)), 600, 500)
	m.Apply(batch)
	must(t, e.Apply(batch))
	for range freeScans + 10 {
		storetest.MustEqual(t, e, m)
	}
	if e.buffer.Len() > 0 {
		t.Errorf("%d rows remain", e.buffer.Len())
	}
}

// The rows of the checkpoint have left the buffer at the crash, and their segments must still be in the database.
func TestCrashAfterSavedSegmentsWereRetired(t *testing.T) {
	t.Parallel()
	b, _ := open(t, t.TempDir())
	e, m := openStore(t, b), storetest.Model{}
	before, after := storetest.Build("kept=1", "changed=1", "deleted=1"), storetest.Build("changed=2", "deleted")
	must(t, e.Apply(before))
	must(t, e.Checkpoint(state.Position{Offset: 3}))
	must(t, e.Apply(after))
	must(t, e.retire(retireStep, true))
	m.Apply(before)
	storetest.MustEqual(t, afterCrash(t, e, storetest.Spec), m)

	must(t, e.retire(retireStep, false))
	must(t, e.Checkpoint(state.Position{Offset: 5}))
	m.Apply(after)
	storetest.MustEqual(t, afterCrash(t, e, storetest.Spec), m)
}

func TestStoreWithoutChangelogKeepsItsWritesInACrash(t *testing.T) {
	t.Parallel()
	b, _ := open(t, t.TempDir())
	spec := state.Spec{Name: "local", NoChangelog: true}
	e := storetest.OpenTask(t, b, "0_0", spec).(*engine)
	must(t, e.Checkpoint(state.Position{}))
	must(t, e.Apply(storetest.Build("a=1")))
	storetest.MustEqual(t, afterCrash(t, e, spec), storetest.Model{"a": "1"})
}
