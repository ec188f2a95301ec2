package badger

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/rs/zerolog"
	"pgregory.net/rapid"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/testenv/storetest"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/statetest"
)

func TestMain(m *testing.M) {
	if dir := os.Getenv(childDir); dir != "" {
		child(dir)
		return
	}
	os.Exit(m.Run())
}

// open returns a backend on dir that is closed at the end of the test, and what it logs.
func open(t testing.TB, dir string) (*Backend, *strings.Builder) {
	t.Helper()
	var log strings.Builder
	b, err := New(Config{Dir: dir, Logger: zerolog.New(zerolog.SyncWriter(&log)).Level(zerolog.InfoLevel)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Close(); err != nil && !errors.Is(err, state.ErrClosed) {
			t.Error(err)
		}
	})
	return b, &log
}

func openStore(t testing.TB, b *Backend) *engine {
	t.Helper()
	return storetest.Open(t, b).(*engine)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestConformance(t *testing.T) {
	t.Parallel()
	statetest.Run(t, func(t *testing.T) state.Backend {
		b, _ := open(t, t.TempDir())
		return b
	})
}

func TestMetamorphic(t *testing.T) {
	// A check opens a dozen databases; the long run is -rapid.checks=1000.
	storetest.SetChecks(t, slow.Size(3, 12))
	t.Parallel()
	rapid.Check(t, storetest.Metamorphic(func(rt *rapid.T) (state.Backend, func()) {
		dir, err := os.MkdirTemp(t.TempDir(), "")
		if err != nil {
			rt.Fatal(err)
		}
		buffer := rapid.SampledFrom([]int64{100_000, 1, 1 << 30}).Draw(rt, "buffer")
		b, err := New(Config{Dir: dir, MemoryBytes: 1 << 20, bufferBytes: buffer})
		if err != nil {
			rt.Fatal(err)
		}
		return b, func() { _, _ = b.Close(), os.RemoveAll(dir) }
	}, storetest.Durable))
}

func TestConfigIsChecked(t *testing.T) {
	for _, c := range []Config{{}, {Dir: t.TempDir(), MemoryBytes: -1}, {Dir: t.TempDir(), ReserveBytes: -5}} {
		if _, err := New(c); err == nil || !strings.Contains(err.Error(), "Config.") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestOneProcessHasTheDirectory(t *testing.T) {
	dir := t.TempDir()
	open(t, dir)
	if _, err := New(Config{Dir: dir}); err == nil || !strings.Contains(err.Error(), "another process") {
		t.Errorf("second backend: %v", err)
	}
}

func TestBackendRefusesToCloseOverOpenStores(t *testing.T) {
	b, _ := open(t, t.TempDir())
	e := openStore(t, b)
	if err := b.Close(); err == nil || !strings.Contains(err.Error(), "1 stores are open") {
		t.Errorf("close = %v", err)
	}
	must(t, e.Close())
	must(t, b.Close())
	if _, err := b.Open(context.Background(), "0_0", storetest.Spec); !errors.Is(err, state.ErrClosed) {
		t.Errorf("open after close = %v", err)
	}
}

func TestTaskNamesCannotEscape(t *testing.T) {
	b, _ := open(t, t.TempDir())
	for _, task := range []string{"", "..", "a/b", "0_0\x00"} {
		if _, err := b.Open(context.Background(), task, storetest.Spec); err == nil {
			t.Errorf("task %q was opened", task)
		}
	}
}

func TestDatabasesShareTheirBudget(t *testing.T) {
	b, log := open(t, t.TempDir())
	for _, c := range []struct {
		stores int
		want   int64
		warns  bool
	}{{1, largestMemtable, false}, {4, 4 << 20, false}, {16, smallestMemtable, false}, {32, smallestMemtable, true}} {
		for range c.stores {
			if got := b.addDatabase(c.stores, 0); got != c.want {
				t.Fatalf("one of %d databases has a memtable of %d bytes, want %d", c.stores, got, c.want)
			}
		}
		if within := b.databases.Load() <= b.config.MemoryBytes; within == c.warns || strings.Contains(log.String(), "raise MemoryBytes") != c.warns {
			t.Errorf("%d databases need %d bytes, and the log is %q", c.stores, b.databases.Load(), log)
		}
		for range c.stores {
			b.removeDatabase(c.want)
		}
	}
}

func TestBulkLoadSortsThroughRuns(t *testing.T) {
	t.Parallel()
	b, _ := open(t, t.TempDir())
	b.config.MemoryBytes = 1 // runs of 1 MiB
	b.config.bufferBytes = 1 << 20
	e, m := openStore(t, b), storetest.Model{}
	const keys = 20_000
	for round := range slow.Size(5, 10) {
		batch := &state.Batch{}
		for i := range keys / 2 {
			n := (i*7919 + round*104_729) % keys
			key := fmt.Appendf(nil, "key-%06d", n)
			if n%11 == round {
				batch.Delete(key)
			} else {
				batch.Put(key, fmt.Appendf(nil, "value-%d-%040d", round, n))
			}
		}
		must(t, e.Load(batch))
		m.Apply(batch)
	}
	if len(e.bulk.runs) < 3 {
		t.Fatalf("%d runs: too few to test merging", len(e.bulk.runs))
	}
	if _, _, err := e.Get(nil, []byte("key-000001")); !errors.Is(err, state.ErrRestoring) {
		t.Errorf("read while restoring: %v", err)
	}
	must(t, e.Checkpoint(state.Position{Offset: 100}))
	storetest.MustEqual(t, e, m)
	if _, err := os.Stat(runsDir(e.dir)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the runs are still there: %v", err)
	}
	// It is a store like any other from here on.
	more := storetest.Build("key-000001=x", "key-000002", "<key-000100")
	must(t, e.Apply(more))
	m.Apply(more)
	must(t, e.Close())
	e = openStore(t, b)
	storetest.MustEqual(t, e, m)
	if p, ok := e.Position(); !ok || p.Offset != 100 {
		t.Errorf("position = %v %v", p, ok)
	}
}

// Writes of an empty key without a value take no room in memory, and have an order nevertheless.
func TestRestoreKeepsTheLastWriteOfAnEmptyKey(t *testing.T) {
	t.Parallel()
	b, _ := open(t, t.TempDir())
	b.config.bufferBytes = 1
	e, m, batch := openStore(t, b), storetest.Model{}, &state.Batch{}
	must(t, e.Load(storetest.Build("k=begins the bulk")))
	batch.Put([]byte("k"), nil)
	batch.Put(nil, nil)
	batch.Delete(nil)
	must(t, e.Load(batch))
	m.Apply(batch)
	must(t, e.Checkpoint(state.Position{Offset: 1}))
	storetest.MustEqual(t, e, m)
}

func TestManyFlushesKeepEverything(t *testing.T) {
	t.Parallel()
	b, log := open(t, t.TempDir())
	b.config.MemoryBytes = 1 << 20 // the smallest memtable
	b.config.bufferBytes = 1 << 20
	e, m := openStore(t, b), storetest.Model{}
	for round := range slow.Size(10, 30) {
		batch := &state.Batch{}
		for i := range 400 {
			batch.Put(fmt.Appendf(nil, "key-%04d", (round*131+i*17)%3000), fmt.Appendf(nil, "%0500d", round*i))
		}
		must(t, e.Apply(batch))
		m.Apply(batch)
		if round%7 == 3 {
			must(t, e.Checkpoint(state.Position{Offset: int64(round)}))
		}
		if round%10 == 9 {
			must(t, e.Close())
			e = openStore(t, b)
			if p, ok := e.Position(); !ok || p.Offset == 0 {
				t.Fatalf("position = %v %v: %s", p, ok, log)
			}
		}
	}
	storetest.MustEqual(t, e, m)
}

func BenchmarkApply(b *testing.B) { benchmarkWrite(b, false) }
func BenchmarkLoad(b *testing.B)  { benchmarkWrite(b, true) }
func benchmarkWrite(b *testing.B, load bool) {
	backend, _ := open(b, b.TempDir())
	e := openStore(b, backend)
	write := e.Apply
	if load {
		write = e.Load
	}
	var batch state.Batch
	key, value := make([]byte, 0, 32), make([]byte, 32)
	n := 0
	for b.Loop() {
		n++
		key = fmt.Appendf(key[:0], "key-%09d", n*7919%100_000_007)
		batch.Put(key, value)
		if batch.Len() == 5000 {
			must(b, write(&batch))
			batch.Reset()
		}
	}
	must(b, write(&batch))
	must(b, e.Checkpoint(state.Position{Offset: 1}))
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "keys/s")
}

func BenchmarkGet(b *testing.B) {
	backend, _ := open(b, b.TempDir())
	e := openStore(b, backend)
	batch := &state.Batch{}
	for i := range 100_000 {
		batch.Put(fmt.Appendf(nil, "key-%06d", i), make([]byte, 32))
	}
	must(b, e.Load(batch))
	must(b, e.Checkpoint(state.Position{Offset: 1}))
	key, value := make([]byte, 0, 32), make([]byte, 0, 64)
	for i := 0; b.Loop(); i++ {
		key = fmt.Appendf(key[:0], "key-%06d", i*7919%100_000)
		var found bool
		var err error
		value, found, err = e.Get(value[:0], key)
		if !found || err != nil {
			b.Fatal(found, err)
		}
	}
}

func BenchmarkCheckpoint(b *testing.B) {
	backend, _ := open(b, b.TempDir())
	e := openStore(b, backend)
	for i := 0; b.Loop(); i++ {
		must(b, e.Apply(storetest.Build(fmt.Sprintf("k%d=1", i%100))))
		must(b, e.Checkpoint(state.Position{Offset: int64(i)}))
	}
}

// Badger builds a table in memory, so large tables would break the budget.
func TestTablesDoNotGrowWithTheStore(t *testing.T) {
	t.Parallel()
	b, _ := open(t, t.TempDir())
	b.config.MemoryBytes, b.config.bufferBytes = 1<<20, 1
	e := openStore(t, b)
	for round := range 8 {
		batch := &state.Batch{}
		for i := range 1000 {
			batch.Put(fmt.Appendf(nil, "key-%d-%d", i, round), make([]byte, 1000))
		}
		must(t, e.Load(batch))
	}
	must(t, e.Checkpoint(state.Position{Offset: 1}))
	for _, table := range e.db.Tables() {
		if int64(table.OnDiskSize) > e.memtable {
			t.Errorf("a table has %d bytes, and a memtable %d", table.OnDiskSize, e.memtable)
		}
	}
}

func TestEndOfALargeRestoreCanBeInterrupted(t *testing.T) {
	t.Parallel()
	b, _ := open(t, t.TempDir())
	b.config.bufferBytes = 1
	e, batch := openStore(t, b), &state.Batch{}
	for i := range 2 * smallBulk {
		batch.Put(fmt.Append(nil, i), []byte("value"))
	}
	must(t, e.Load(batch))
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if err := e.FinishLoad(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("FinishLoad = %v", err)
	}
	if err := e.Checkpoint(state.Position{Offset: 1}); err == nil {
		t.Error("an incomplete store got a checkpoint")
	}
	must(t, e.Close())
	if n := b.databases.Load() + b.restores.Load(); n != 0 {
		t.Errorf("%d bytes and restores still count", n)
	}
	storetest.MustEqual(t, openStore(t, b), storetest.Model{})
}
