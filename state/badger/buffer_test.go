package badger

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/testenv/storetest"
	"github.com/leatlog/leat/state"
)

// randomWrites returns n writes to a number of keys. A tenth are deletions.
func randomWrites(random *rand.Rand, n, keys int) *state.Batch {
	b := new(state.Batch)
	for range n {
		key := fmt.Appendf(nil, "key-%d", random.IntN(keys))
		if random.IntN(10) == 0 {
			b.Delete(key)
		} else {
			b.Put(key, noise(random, 500+random.IntN(2)))
		}
	}
	return b
}

// noise returns bytes that can't be compressed, so that the size of a buffer file shows how many rows it holds.
func noise(random *rand.Rand, size int) []byte {
	value := make([]byte, size)
	for i := range value {
		value[i] = byte(random.Uint32())
	}
	return value
}

// afterCrash opens a copy of the files of an open store.
func afterCrash(t *testing.T, e *engine, spec state.Spec) state.Engine {
	dir := t.TempDir()
	copyTree(t, e.dir, filepath.Join(dir, "0_0", spec.Name))
	b, _ := open(t, dir)
	return storetest.OpenTask(t, b, "0_0", spec)
}

// sizeOnDisk returns the size of the files of a store that must not have a run.
func sizeOnDisk(t *testing.T, dir string) (size int64) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	must(t, err)
	for _, entry := range entries {
		info, err := entry.Info()
		must(t, err)
		if info.IsDir() {
			t.Errorf("the store has the directory %s", info.Name())
		}
		size += info.Size()
	}
	return size
}

func TestBufferDoesNotGrowWithUpdates(t *testing.T) {
	t.Parallel()
	b, _ := open(t, t.TempDir())
	e := openStore(t, b)
	m := storetest.Model{}
	random := rand.New(rand.NewPCG(1, 1))
	for round := range int64(20) {
		batch := randomWrites(random, 1000, 1000)
		m.Apply(batch)
		must(t, e.Apply(batch))
		must(t, e.Checkpoint(state.Position{Offset: round}))
	}
	if e.buffer.Bytes() > 2<<20 || len(e.snapshot.runs) > 0 {
		t.Errorf("500 KB of rows need %d bytes, and %d runs", e.buffer.Bytes(), len(e.snapshot.runs))
	}
	if size := sizeOnDisk(t, e.dir); size > 4<<20 {
		t.Errorf("500 KB of rows need %d bytes on disk", size)
	}
	must(t, e.Close())
	storetest.MustEqual(t, openStore(t, b), m)
}

func TestSavedSegmentsAreCompressedIfThatHelps(t *testing.T) {
	t.Parallel()
	b, _ := open(t, t.TempDir())
	e := openStore(t, b)
	m := storetest.Model{}
	random := rand.New(rand.NewPCG(1, 1))
	// save checkpoints 1,000 more rows, and returns by how much the files have grown.
	save := func(value func(row int) []byte) int64 {
		before := sizeOnDisk(t, e.dir)
		batch := &state.Batch{}
		for row := len(m); batch.Len() < 1000; row++ {
			batch.Put(fmt.Append(nil, row), value(row))
		}
		m.Apply(batch)
		must(t, e.Apply(batch))
		must(t, e.Checkpoint(state.Position{Offset: int64(len(m))}))
		return sizeOnDisk(t, e.dir) - before
	}
	if size := save(func(row int) []byte { return fmt.Appendf(nil, `{"quantity":%87d}`, row) }); size > 25_000 {
		t.Errorf("100 KB of JSON need %d bytes", size)
	}
	if size := save(func(int) []byte { return noise(random, 100) }); size > 108_000 {
		t.Errorf("100 KB of noise need %d bytes", size)
	}
	storetest.MustEqual(t, afterCrash(t, e, storetest.Spec), m)
}

func TestBuffersShareTheirBudget(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	const budget = 4 << 20
	b, _ := open(t, t.TempDir())
	b.config.bufferBytes = budget
	early, late := openStore(t, b), storetest.OpenTask(t, b, "0_1", storetest.Spec).(*engine)
	models := map[*engine]storetest.Model{early: {}, late: {}}
	random := rand.New(rand.NewPCG(2, 2))
	write := func(e *engine) (largest int) {
		for range 25 {
			batch := randomWrites(random, 400, 50_000)
			models[e].Apply(batch)
			must(t, e.Apply(batch))
			if used := early.buffer.Bytes() + late.buffer.Bytes(); used > budget {
				t.Fatalf("the buffers have %d bytes", used)
			}
			largest = max(largest, e.buffer.Bytes())
		}
		return largest
	}
	if largest := write(early); largest < budget*3/4 {
		t.Errorf("the only busy store had at most %d bytes", largest)
	}
	for early.buffer.Bytes() < budget*3/4 {
		batch := randomWrites(random, 400, 50_000)
		models[early].Apply(batch)
		must(t, early.Apply(batch))
	}
	if largest := write(late); largest < budget*3/4 {
		t.Errorf("the idle store has left only %d bytes to the busy one", largest)
	}
	for e, m := range models {
		storetest.MustEqual(t, e, m)
		must(t, e.Close())
	}
	if n := b.buffered.Load(); n != 0 {
		t.Errorf("%d bytes still count after Close", n)
	}
}

func TestFrequentScansSortTheBuffer(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	b, _ := open(t, t.TempDir())
	e := openStore(t, b)
	m := storetest.Model{}
	batch := randomWrites(rand.New(rand.NewPCG(3, 3)), 600, 500)
	m.Apply(batch)
	must(t, e.Apply(batch))
	for range freeScans + 10 {
		storetest.MustEqual(t, e, m)
	}
	if !e.buffer.Ordered() || len(e.snapshot.runs) > 0 {
		t.Errorf("sorted: %v, runs: %d", e.buffer.Ordered(), len(e.snapshot.runs))
	}
}

// It is not parallel, because it counts goroutines.
func TestSmallStoresAreCheap(t *testing.T) {
	slow.Extra(t)
	b, _ := open(t, t.TempDir())
	random := rand.New(rand.NewPCG(1, 1))
	before := runtime.NumGoroutine()
	for _, spec := range []state.Spec{
		{Name: "table"},
		{Name: "windows", Kind: state.Window, WindowSize: 1e9, Retention: 1e9},
		{Name: "versions", Kind: state.Versioned, Retention: 1e9},
	} {
		e := storetest.OpenTask(t, b, "0_0", spec)
		m := storetest.Model{}
		for round := range 100 { // 2 MB of rows pass through, and the last 60 KB stay
			batch := &state.Batch{}
			for i := range 20 {
				batch.Put(fmt.Appendf(nil, "%03d-%d", round, i), noise(random, 1000))
			}
			batch.DeleteBefore(fmt.Appendf(nil, "%03d", max(0, round-2)))
			m.Apply(batch)
			must(t, e.Apply(batch))
			if round%10 == 9 {
				storetest.MustEqual(t, e, m)
				must(t, e.Checkpoint(state.Position{Offset: int64(round)}))
			}
		}
		if size := sizeOnDisk(t, e.(*engine).dir); size > 400<<10 {
			t.Errorf("%s: %d bytes on disk", spec.Name, size)
		}
		storetest.MustEqual(t, afterCrash(t, e.(*engine), spec), m)
	}
	if more := runtime.NumGoroutine() - before; more > 3 { // afterCrash has opened three backends
		t.Errorf("%d more goroutines", more)
	}
}

// Tiny runs would cost more time than their memory is worth.
func TestManySmallStoresDoNotSpill(t *testing.T) {
	t.Parallel()
	b, log := open(t, t.TempDir())
	b.config.MemoryBytes = 1 << 20
	for i := range 40 {
		e := storetest.OpenTask(t, b, fmt.Sprint("0_", i), storetest.Spec)
		must(t, e.Apply(randomWrites(rand.New(rand.NewPCG(4, 4)), 100, 1000)))
	}
	if n := strings.Count(log.String(), "raise MemoryBytes"); n != 1 || b.runMemory.Load() > 0 {
		t.Errorf("%d warnings, and %d bytes for runs", n, b.runMemory.Load())
	}
}

// Three writers shrink each other's buffers, also during restores and scans. Each store ends with a crash after a checkpoint.
func TestStoresShrinkEachOther(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	b, _ := open(t, t.TempDir())
	b.config.bufferBytes = 1 << 20
	for i := range 3 {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			e := storetest.OpenTask(t, b, fmt.Sprint("0_", i), storetest.Spec).(*engine)
			m := storetest.Model{}
			random := rand.New(rand.NewPCG(5, uint64(i)))
			for round := range slow.Size(15, 30) {
				batch := randomWrites(random, 200, 3000)
				write := e.Apply
				m.Apply(batch)
				if round < 5*i {
					write = e.Load
				}
				must(t, write(batch))
				if round%5 == 4 && round >= 5*i-1 {
					must(t, e.Checkpoint(state.Position{Offset: int64(round)}))
				}
				if round >= 5*i {
					storetest.MustEqual(t, e, m)
				}
			}
			e.writing.Lock()
			defer e.writing.Unlock()
			storetest.MustEqual(t, afterCrash(t, e, storetest.Spec), m)
		})
	}
}

// The rows of the checkpoint have left the buffer at the crash, and their segments must still be on disk.
func TestCrashAfterSavedSegmentsWereRetired(t *testing.T) {
	t.Parallel()
	b, _ := open(t, t.TempDir())
	e := openStore(t, b)
	m := storetest.Model{}
	before := storetest.Build("kept=1", "changed=1", "deleted=1")
	after := storetest.Build("changed=2", "deleted")
	must(t, e.Apply(before))
	must(t, e.Checkpoint(state.Position{Offset: 3}))
	must(t, e.Apply(after))
	e.compactOldest()
	m.Apply(before)
	storetest.MustEqual(t, afterCrash(t, e, storetest.Spec), m)

	must(t, e.spill())
	storetest.MustEqual(t, afterCrash(t, e, storetest.Spec), m) // the run is younger than the checkpoint
	must(t, e.Checkpoint(state.Position{Offset: 5}))
	m.Apply(after)
	storetest.MustEqual(t, afterCrash(t, e, storetest.Spec), m)
}

func TestCheckpointSpillsABufferThatOverflows(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	b, _ := open(t, t.TempDir())
	b.config.bufferBytes = 2 << 20
	e := openStore(t, b)
	m := storetest.Model{}
	random := rand.New(rand.NewPCG(8, 8))
	for _, step := range []struct {
		batches []int
		saved   bool
	}{{[]int{5000, 3000}, false}, {[]int{3000}, true}} {
		for _, writes := range step.batches {
			batch := randomWrites(random, writes, 1e6)
			m.Apply(batch)
			must(t, e.Apply(batch))
		}
		must(t, e.Checkpoint(state.Position{}))
		if len(e.saved.files) > 0 != step.saved || len(e.recorded) != 2 {
			t.Errorf("after batches of %v rows, the checkpoint has %d runs and the buffer %v", step.batches, len(e.recorded), e.saved.files)
		}
	}
	storetest.MustEqual(t, afterCrash(t, e, storetest.Spec), m)
}

func TestSpillOfManyRowsTakesTheOldest(t *testing.T) {
	t.Parallel()
	b, _ := open(t, t.TempDir())
	b.config.MemoryBytes = 1 << 20
	b.config.bufferBytes = 1 << 30
	e := openStore(t, b)
	m := storetest.Model{}
	batch := &state.Batch{}
	for n := range b.spillRows() * 3 / 2 {
		batch.Put(fmt.Append(nil, n), []byte("v"))
	}
	m.Apply(batch)
	spillBatch(t, e, batch)
	if _, oldest := e.buffer.Get([]byte("0")); oldest || e.snapshot.runs[0].rows > b.spillRows()*9/8 {
		t.Errorf("%d rows were spilled, and %d remain", e.snapshot.runs[0].rows, e.buffer.Len())
	}
	storetest.MustEqual(t, e, m)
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
