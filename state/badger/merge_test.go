package badger

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/testenv/storetest"
	"github.com/leatlog/leat/state"
)

// spillBatch writes a batch to a run of its own.
func spillBatch(t *testing.T, e *engine, b *state.Batch) {
	t.Helper()
	must(t, e.Apply(b))
	e.writing.Lock()
	defer e.writing.Unlock()
	must(t, e.spill())
}

// settle waits until no merge is due, and returns the runs.
func settle(t *testing.T, e *engine) []run {
	t.Helper()
	e.writing.Lock()
	defer e.writing.Unlock()
	for e.merge != nil {
		must(t, e.finishMerge())
	}
	return e.snapshot.runs
}

// pauseMerges keeps merges from running until resume is called.
func pauseMerges(b *Backend) (resume func()) {
	_, merges := b.writers()
	if err := b.merges.Acquire(context.Background(), int64(merges)); err != nil {
		panic(err)
	}
	return func() {
		b.merges.Release(int64(merges))
	}
}

func countRunsOnDisk(t *testing.T, e *engine) int {
	t.Helper()
	entries, err := os.ReadDir(runsDir(e.dir))
	must(t, err)
	return len(entries)
}

// Each spill has one row here, and a merge keeps all rows, as in a store that grows.
func TestMergesBoundRunsAndRewrites(t *testing.T) {
	for _, c := range []struct {
		name              string
		overlap           bool
		spills            int
		mostRuns, written int // written counts each row once for its spill, and once for each merge
	}{
		{"few runs", true, lookupFanIn - 1, lookupFanIn - 1, lookupFanIn - 1},
		{"random keys", true, 1000, lookupFanIn + 6, 5 * 1000},
		{"ascending keys", false, anyFanIn - 1, anyFanIn - 1, anyFanIn - 1},
		{"many ascending keys", false, 1000, anyFanIn + 5, 4 * 1000},
	} {
		var runs []run
		mostRuns, written := 0, 0
		for n := range c.spills {
			spilled := runInfo{rows: 1}
			if !c.overlap {
				spilled.first = fmt.Appendf(nil, "%04d", n)
				spilled.last = spilled.first
			}
			runs = append(runs, run{runInfo: spilled})
			written++
			if from := chooseMerge(runs, lookupFanIn); from >= 0 {
				for _, r := range runs[from+1:] {
					runs[from].rows += r.rows
					runs[from].last = r.last
				}
				runs, written = runs[:from+1], written+int(runs[from].rows)
			}
			mostRuns = max(mostRuns, len(runs))
		}
		if mostRuns > c.mostRuns || written > c.written {
			t.Errorf("%s: up to %d runs, and %d rows written; want at most %d and %d", c.name, mostRuns, written, c.mostRuns, c.written)
		}
	}
}

// writeAndDelete spills scanFanIn runs, of which the later ones delete half of the first. That begins a merge.
func writeAndDelete(t *testing.T, e *engine) {
	for _, writes := range [scanFanIn][]string{{"a=1", "b=1", "c=1", "d=1", "e=1", "f=1"}, {"d"}, {"e"}, {"f"}} {
		spillBatch(t, e, storetest.Build(writes...))
	}
}

func TestMergedRunsStayUntilTheNextCheckpoint(t *testing.T) {
	t.Parallel()
	b, _ := open(t, t.TempDir())
	e := openStore(t, b)
	resume := pauseMerges(b)
	m := storetest.Model{"a": "1", "b": "1", "c": "1"}
	writeAndDelete(t, e)
	must(t, e.Checkpoint(state.Position{}))
	resume()
	if runs := settle(t, e); len(runs) != 1 || runs[0].rows != 3 {
		t.Errorf("the runs are merged to %+v", infosOf(runs))
	}
	storetest.MustEqual(t, afterCrash(t, e, storetest.Spec), m)
	must(t, e.Checkpoint(state.Position{}))
	if countRunsOnDisk(t, e) != 1 {
		t.Errorf("%d runs are on disk", countRunsOnDisk(t, e))
	}
	storetest.MustEqual(t, afterCrash(t, e, storetest.Spec), m)
}

func TestWritesDuringAMergeTakePrecedence(t *testing.T) {
	t.Parallel()
	for _, bound := range []string{"c", "z"} {
		b, _ := open(t, t.TempDir())
		e := openStore(t, b)
		resume := pauseMerges(b)
		m := storetest.Model{"a": "1", "b": "1", "c": "1"}
		writeAndDelete(t, e)
		later := storetest.Build("<"+bound, "a=2", "c=2")
		m.Apply(later)
		spillBatch(t, e, later)
		resume()
		settle(t, e)
		storetest.MustEqual(t, e, m)
	}
}

func TestCloseAbandonsAMerge(t *testing.T) {
	t.Parallel()
	b, _ := open(t, t.TempDir())
	e := openStore(t, b)
	pauseMerges(b)
	writeAndDelete(t, e)
	must(t, e.Checkpoint(state.Position{}))
	must(t, e.Close())
	if b.runMemory.Load() != 0 || countRunsOnDisk(t, e) != scanFanIn {
		t.Errorf("%d bytes still count, and %d runs are on disk", b.runMemory.Load(), countRunsOnDisk(t, e))
	}
	storetest.MustEqual(t, openStore(t, b), storetest.Model{"a": "1", "b": "1", "c": "1"})
}

func TestMergeWaitsForRoom(t *testing.T) {
	t.Parallel()
	d := &disk{}
	d.free.Store(defaultReserveBytes)
	e := openStore(t, openOn(t, d))
	resume := pauseMerges(e.backend)
	writeAndDelete(t, e)
	e.writing.Lock()
	resume()
	if err := e.finishMerge(); !errors.Is(err, state.ErrNoSpace) {
		t.Errorf("merge = %v", err)
	}
	e.writing.Unlock()
	d.free.Store(1 << 40)
	must(t, e.Checkpoint(state.Position{}))
	if len(settle(t, e)) != 1 {
		t.Error("the merge was not repeated")
	}
}

// Runs with many old values are merged although the disk has no room for a second copy of them.
func TestMergeNeedsRoomOnlyForItsResult(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	d := &disk{}
	d.free.Store(defaultReserveBytes + 10<<20)
	e := openStore(t, openOn(t, d))
	for range lookupFanIn {
		var b state.Batch
		for key := range 1000 {
			b.Put(fmt.Append(nil, key), make([]byte, 1000))
		}
		spillBatch(t, e, &b)
	}
	if runs := settle(t, e); len(runs) != 1 {
		t.Errorf("%d runs of 1 MiB remain", len(runs))
	}
}

func TestSlowMergesDelayWritesWithoutBlockingThem(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	b, log := open(t, t.TempDir())
	b.config.bufferBytes = 1
	e := openStore(t, b)
	resume := pauseMerges(b)
	for n := range tooManyRuns {
		must(t, e.Apply(storetest.Build(fmt.Sprint("a=", n))))
	}
	began := time.Now()
	must(t, e.Apply(storetest.Build("a=next")))
	must(t, e.Apply(storetest.Build("a=last")))
	if took := time.Since(began); took < 3*delayPerRun {
		t.Errorf("two more spills took only %v", took)
	}
	resume()
	if runs := settle(t, e); len(runs) >= lookupFanIn || !strings.Contains(log.String(), "slowed down until its files are merged") {
		t.Errorf("%d runs, and the log is %q", len(runs), log)
	}
	storetest.MustEqual(t, e, storetest.Model{"a": "last"})
}

func TestRunsThatExpireAreDroppedAndNeverMerged(t *testing.T) {
	t.Parallel()
	b, _ := open(t, t.TempDir())
	b.config.bufferBytes = 20 << 10
	spec := state.Spec{Name: "windows", Kind: state.Window, WindowSize: 1e9, Retention: 1e9}
	e := storetest.OpenTask(t, b, "0_0", spec).(*engine)
	m := storetest.Model{}
	const kept, windows = lookupFanIn + 2, lookupFanIn + 8
	for window := range windows {
		batch := &state.Batch{}
		batch.DeleteBefore(fmt.Appendf(nil, "%03d", max(0, window+1-kept)))
		for i := range 25 {
			batch.Put(fmt.Appendf(nil, "%03d-%d", window, i), make([]byte, 1000))
		}
		batch.Put([]byte("\xff note"), fmt.Append(nil, window))
		m.Apply(batch)
		must(t, e.Apply(batch))
	}
	if e.lastRun != windows || countRunsOnDisk(t, e) != kept {
		t.Errorf("%d runs were written and %d are on disk, want %d and %d", e.lastRun, countRunsOnDisk(t, e), windows, kept)
	}
	must(t, e.Checkpoint(state.Position{}))
	storetest.MustEqual(t, afterCrash(t, e, spec), m)
}

// The bounds fall on and between the keys of runs, pages and tables.
func TestScansOfManyRuns(t *testing.T) {
	t.Parallel()
	b, _ := open(t, t.TempDir())
	e := openStore(t, b)
	m := storetest.Model{}
	random := rand.New(rand.NewPCG(10, 10))
	for _, writes := range []int{5000, 1, 40, 300, 5} {
		batch := randomWrites(random, writes, 3000)
		if writes == 40 {
			batch.DeleteBefore([]byte("key-12"))
		}
		m.Apply(batch)
		spillBatch(t, e, batch)
	}
	var keys []string
	for key := range m {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	for range 300 {
		from, to := fmt.Sprint("key-", random.IntN(3000)), fmt.Sprint("key-", random.IntN(3000))
		reverse := random.IntN(2) == 0
		limit := 1 << random.IntN(12)
		want := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return key < from || key >= to })
		if reverse {
			slices.Reverse(want)
		}
		var got []string
		must(t, e.Scan([]byte(from), []byte(to), reverse, func(key, value []byte) bool {
			got = append(got, string(key))
			if m[string(key)] != string(value) {
				t.Errorf("%s has an old value", key)
			}
			return len(got) < limit
		}))
		want = want[:min(limit, len(want))]
		if !slices.Equal(got, want) {
			t.Fatalf("from %s to %s, reverse %v: got %d keys, want %d", from, to, reverse, len(got), len(want))
		}
	}
}

func TestHashIndexPassesFewOtherKeys(t *testing.T) {
	const keys = 20_000
	index := newHashIndex(keys, 1)
	passed := 0
	for n := range keys {
		index.add(hashKey(fmt.Append(nil, n)), 1+n)
	}
	index.seal()
	for n := range 2 * keys {
		pages, err := index.appendPages(nil, hashKey(fmt.Append(nil, n)))
		must(t, err)
		switch {
		case n < keys && !slices.Contains(pages, 1+n):
			t.Fatalf("key %d is missing", n)
		case n >= keys && len(pages) > 0:
			passed++
		}
	}
	if passed > keys/150 {
		t.Errorf("%d of %d other keys pass", passed, keys)
	}
}
