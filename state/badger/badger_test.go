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

	"github.com/rs/zerolog"
	"pgregory.net/rapid"

	"github.com/leatlog/leat/internal/state/changelog"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/testenv/storetest"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/statetest"
)

var _ changelog.Prefetcher = (*engine)(nil)

func TestMain(m *testing.M) {
	if dir := os.Getenv(childDir); dir != "" {
		child(dir)
		return
	}
	await.Together() // the tests mostly wait for the disk
	os.Exit(m.Run())
}

// open returns a backend in dir, and its log. The backend is closed when the test ends.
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
	// A check writes a dozen runs; the long run is -rapid.checks=1000.
	slow.Checks(t, 3, 12)
	t.Parallel()
	rapid.Check(t, storetest.Metamorphic(func(rt *rapid.T) (state.Backend, func()) {
		dir, err := os.MkdirTemp(t.TempDir(), "")
		if err != nil {
			rt.Fatal(err)
		}
		buffer := rapid.SampledFrom([]int64{100_000, 1, 1 << 30}).Draw(rt, "buffer")
		b, err := New(Config{Dir: dir, MemoryBytes: 1 << 20, bufferBytes: buffer, fanIn: scanFanIn})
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

func TestOpenRunsCountInTheBudget(t *testing.T) {
	t.Parallel()
	b, log := open(t, t.TempDir())
	b.config.MemoryBytes = 1 << 20
	e := openStore(t, b)
	before := b.bufferBudget()
	spillBatch(t, e, storetest.Build("a=1"))
	if b.bufferBudget() >= before || log.Len() > 0 {
		t.Errorf("the buffers get %d bytes, and %d without a run: %s", b.bufferBudget(), before, log)
	}
	for _, write := range []string{"b=1", "c=1", "d=1"} {
		spillBatch(t, e, storetest.Build(strings.Repeat("k", 220<<10)+write)) // a table's last key stays in memory
	}
	must(t, e.Close())
	if b.runMemory.Load() != 0 || !strings.Contains(log.String(), "raise MemoryBytes") {
		t.Errorf("%d bytes count after Close, and the log is %q", b.runMemory.Load(), log)
	}
}

func TestLargeRestoreWritesEachRowOnce(t *testing.T) {
	t.Parallel()
	b, _ := open(t, t.TempDir())
	b.config.bufferBytes = 50 << 10
	e := openStore(t, b)
	m := storetest.Model{}
	random := rand.New(rand.NewPCG(6, 6))
	const batches = lookupFanIn + 2
	for range batches {
		batch := randomWrites(random, 200, 1000)
		m.Apply(batch)
		must(t, e.Load(batch))
	}
	if e.lastRun != batches {
		t.Errorf("%d spills have created %d runs", batches, e.lastRun)
	}
	must(t, e.Checkpoint(state.Position{Offset: 100}))
	storetest.MustEqual(t, e, m)
	if runs := settle(t, e); len(runs) != 1 || runs[0].deletions > 0 {
		t.Errorf("after the restore, the runs are merged to %+v", infosOf(runs))
	}
	must(t, e.Close())
	e = openStore(t, b)
	storetest.MustEqual(t, e, m)
	if p, ok := e.Position(); !ok || p.Offset != 100 {
		t.Errorf("position = %v %v", p, ok)
	}
}

// Badger limits keys to 65,000 bytes. Store keys can be longer, and two keys may differ only beyond that limit.
func TestKeysBeyondTheLimitOfBadger(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	b, _ := open(t, t.TempDir())
	b.config.bufferBytes = 1
	keys := []string{"a", "z"}
	long := strings.Repeat("k", 70_000)
	for _, length := range []int{64_990, 64_991, 64_992, 65_000, len(long)} {
		keys = append(keys, long[:length], long[:length]+"\x00", long[:length]+"a", long[:length]+"z")
	}
	e := openStore(t, b)
	m := storetest.Model{}
	for _, step := range []int{1, 2, 3} { // each batch becomes a run, and the last one deletes
		batch := &state.Batch{}
		for i := 1; i < len(keys); i += step {
			if step == 3 {
				batch.Delete([]byte(keys[i]))
			} else {
				batch.Put([]byte(keys[i]), fmt.Append(nil, step, i))
			}
		}
		must(t, e.Apply(batch))
		m.Apply(batch)
	}
	must(t, e.Checkpoint(state.Position{Offset: 1}))
	must(t, e.Close())
	e = openStore(t, b)
	storetest.MustEqual(t, e, m)
	for i, key := range append(keys, long+"m") {
		value, found, err := e.Get(nil, []byte(key))
		if want, exists := m[key]; err != nil || found != exists || string(value) != want {
			t.Errorf("key %d has the value %q, want %q: %.200v", i, value, want, err)
		}
		for _, bounds := range [][2][]byte{{[]byte(key), nil}, {nil, []byte(key)}} {
			reverse := bounds[0] == nil
			if got, err := storetest.Scan(e, bounds[0], bounds[1], reverse); err != nil || !slices.Equal(got, m.Scan(bounds[0], bounds[1], reverse)) {
				t.Errorf("a scan from key %d (reverse: %v) has wrong rows: %.200v", i, reverse, err)
			}
		}
	}
}

func TestManySpillsKeepEverything(t *testing.T) {
	t.Parallel()
	b, log := open(t, t.TempDir())
	b.config.bufferBytes = 1 << 20
	e := openStore(t, b)
	m := storetest.Model{}
	for round := range slow.Size(10, 30) {
		batch := &state.Batch{}
		for i := range 400 {
			batch.Put(fmt.Appendf(nil, "key-%04d", (round*131+i*17)%3000), fmt.Appendf(nil, "%0500d", round*i))
		}
		must(t, e.Apply(batch))
		m.Apply(batch)
		if round%7 == 3 || round%10 == 9 {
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
	slow.Extra(t)
	t.Parallel()
	b, _ := open(t, t.TempDir())
	e := openStore(t, b)
	m := storetest.Model{}
	batch := randomWrites(rand.New(rand.NewPCG(7, 7)), 5000, 1e6)
	m.Apply(batch)
	spillBatch(t, e, batch)
	tables := e.snapshot.runs[0].tables
	for _, table := range tables {
		if size := table.indexStart - table.start; size > tableBytes || len(tables) > 6 {
			t.Errorf("one of %d tables has %d bytes, and the limit is %d", len(tables), size, tableBytes)
		}
	}
	storetest.MustEqual(t, e, m)
}
