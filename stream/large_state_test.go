package stream_test

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/memory"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// observedStores is a backend that notes how an app uses its engines.
type observedStores struct {
	state.Backend
	// lookups counts the reads of keys that contain "key-", and surprises counts those that weren't announced.
	lookups, surprises, surprisesInWindows atomic.Int64
	// resumable counts the checkpoints after which a restore went on.
	resumable atomic.Int64
	// scanned counts the bytes that scans have returned.
	scanned atomic.Int64
}

func (b *observedStores) Open(ctx context.Context, task string, spec state.Spec) (state.Engine, error) {
	e, err := b.Backend.Open(ctx, task, spec)
	return &observedEngine{Engine: e, backend: b}, err
}

type observedEngine struct {
	state.Engine
	backend   *observedStores
	announced sync.Map
}

func (e *observedEngine) WantsPrefetch() bool { return true }

func (e *observedEngine) Prefetch(keys [][]byte) {
	for _, key := range keys {
		e.announced.Store(string(key), true)
	}
}

func (e *observedEngine) Get(dst, key []byte) ([]byte, bool, error) {
	if strings.Contains(string(key), "key-") {
		switch _, isAnnounced := e.announced.Load(string(key)); {
		case isAnnounced:
		case strings.HasPrefix(string(key), "key-"):
			e.backend.surprises.Add(1)
		default:
			e.backend.surprisesInWindows.Add(1)
		}
		e.backend.lookups.Add(1)
	}
	return e.Engine.Get(dst, key)
}

func (e *observedEngine) Scan(from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	return e.Engine.Scan(from, to, reverse, func(key, value []byte) bool {
		e.backend.scanned.Add(int64(len(value)))
		return fn(key, value)
	})
}

func (e *observedEngine) Load(b *state.Batch) error {
	if at, ok := e.Position(); ok && at.Offset > 0 {
		e.backend.resumable.Add(1)
	}
	return e.Engine.Load(b)
}

func TestLargeStoresArePrefetchedAndCheckpointedWhileRestoring(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	const keys = 2000
	c := newCluster(t)
	in := c.topic("in", 1)
	top := topology.New()
	records := top.From(topology.NewTopic(in, serde.String, serde.String))
	var updates atomic.Int64
	pad := func(_, _ string) string {
		updates.Add(1)
		return strings.Repeat("x", 4000)
	}
	records.GroupByKey().Aggregate("direct", pad)
	records.GroupBy("by-value", topology.Identity).Aggregate("sorted", pad)
	records.GroupByKey().Window(topology.Tumbling(time.Hour)).Aggregate("windowed", pad)
	built, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	var input []plan.Record
	for n := range keys {
		key := fmt.Append(nil, "key-", n)
		input = append(input, plan.Record{Key: key, Value: key, Timestamp: minute(1)})
	}
	c.produce(in, input...)
	app := c.start(built, nil)
	await.True(t, "the stores are filled", func() bool { return updates.Load() >= 3*keys })
	app.stopped()

	c.produce(in, input...)
	stores := &observedStores{Backend: memory.New()}
	app = c.start(built, func(cfg *stream.Config) {
		cfg.Stores = stores
		cfg.CheckpointInterval = time.Millisecond
	})
	await.True(t, "the stores have read each key", func() bool { return stores.lookups.Load() >= 3*keys })
	app.stopped()
	if n := stores.surprises.Load(); n > 0 {
		t.Errorf("%d lookups weren't announced", n)
	}
	if n := stores.surprisesInWindows.Load(); n > 256 { // the first batch tells the store which window to prefetch
		t.Errorf("%d lookups in windows weren't announced", n)
	}
	if stores.resumable.Load() == 0 {
		t.Error("no restore has saved its progress")
	}
}

func TestStreamJoinPrefetchesAllOfItsBuckets(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	const keys, buckets = 2000, 4
	c := newCluster(t)
	left, right := c.topic("left", 1), c.topic("right", 1)
	top := topology.New()
	var pairs atomic.Int64
	pair := func(_, _ string) string {
		pairs.Add(1)
		return ""
	}
	top.From(topology.NewTopic(left, serde.String, serde.String)).
		Join("pairs", top.From(topology.NewTopic(right, serde.String, serde.String)), topology.Within(time.Hour).Grace(time.Hour), pair).
		To(topology.NewTopic(c.topic("out", 1), serde.String, serde.String))
	built := must(top.Build())(t)
	record := func(n, minutes int) plan.Record {
		return plan.Record{Key: fmt.Append(nil, "key-", n), Value: []byte{}, Timestamp: 1000 * minute(minutes)}
	}
	var stored, partners []plan.Record
	for n := range keys {
		stored = append(stored, record(n, 30*(n*buckets/keys)))
		partners = append(partners, record(n, 59))
	}
	c.produce(left, stored...)
	c.produce(right, record(keys-1, 90))
	app := c.start(built, nil)
	await.True(t, "the last record is stored", func() bool { return pairs.Load() > 0 })
	app.stopped()

	c.produce(right, partners...)
	stores := &observedStores{Backend: memory.New()}
	c.start(built, func(cfg *stream.Config) { cfg.Stores = stores })
	await.True(t, "each record has found its partner", func() bool { return pairs.Load() > keys })
	if n := stores.surprisesInWindows.Load(); n > 256*buckets { // the first batch tells the store which buckets to prefetch
		t.Errorf("%d of %d lookups weren't announced", n, stores.lookups.Load())
	}
}

func TestInnerStreamJoinStartsWithoutReadingItsStore(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	const keys, recordBytes = 1000, 20_000
	c := newCluster(t)
	left, right := c.topic("left", 1), c.topic("right", 1)
	top := topology.New()
	var pairs atomic.Int64
	pair := func(_, _ string) string {
		pairs.Add(1)
		return ""
	}
	top.From(topology.NewTopic(left, serde.String, serde.String)).
		Join("pairs", top.From(topology.NewTopic(right, serde.String, serde.String)), topology.Within(time.Hour).Grace(time.Hour), pair).
		To(topology.NewTopic(c.topic("out", 1), serde.String, serde.String))
	built := must(top.Build())(t)
	var stored, partners []plan.Record
	for n := range keys {
		key := fmt.Append(nil, "key-", n)
		stored = append(stored, plan.Record{Key: key, Value: make([]byte, recordBytes), Timestamp: 1000 * minute(n*100/keys)})
		partners = append(partners, plan.Record{Key: key, Value: []byte{}, Timestamp: 1000 * minute(55)})
	}
	c.produce(left, stored...)
	c.produce(right, plan.Record{Key: stored[keys-1].Key, Value: []byte{}, Timestamp: 1000 * minute(100)})
	app := c.start(built, nil)
	await.True(t, "the last record is stored", func() bool { return pairs.Load() > 0 })
	app.stopped()

	c.produce(right, partners...)
	stores := &observedStores{Backend: memory.New()}
	c.start(built, func(cfg *stream.Config) { cfg.Stores = stores })
	await.True(t, "each record has found its partner", func() bool { return pairs.Load() > keys })
	if n := stores.scanned.Load(); n > keys*recordBytes/4 {
		t.Errorf("the join has scanned %d of %d bytes", n, keys*recordBytes)
	}
}

func TestStoresOfMovedTasksAreDeleted(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	job := counting{in: c.topic("words", 2), out: c.topic("out", 2)}
	dir := t.TempDir()
	inDir := func(cfg *stream.Config) {
		cfg.StateDir = dir
		sealed.Edit(cfg).KeepUnusedStores = 200 * time.Millisecond
	}
	checkpoints := func() int { return len(must(filepath.Glob(filepath.Join(dir, "*", "*", "checkpoint")))(t)) }
	r := c.reader(job.out)
	got := newCounts()
	app := c.start(job.plan(t), inDir)
	c.produce(job.in, words(2)...)
	got.reach(r, 2, tenWords...)
	app.stopped()
	before := checkpoints()

	c.start(job.plan(t), inDir).reach(stream.Running)
	other := c.start(job.plan(t), nil)
	await.True(t, "the process keeps only its own half", func() bool { return checkpoints() == before/2 })
	other.stopped()
	c.produce(job.in, words(2)...)
	got.reach(r, 4, tenWords...)
}

// waitingStores pretends that its lookups wait for the disk all the time.
type waitingStores struct {
	state.Backend
	since time.Time
}

func (b waitingStores) ReadWait() time.Duration { return time.Since(b.since) }

func TestSlowDiskReadsAreReported(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	job := counting{in: c.topic("words", 1), out: c.topic("out", 1)}
	app := c.start(job.plan(t), func(cfg *stream.Config) {
		cfg.Stores = waitingStores{memory.New(), time.Now()}
		sealed.Edit(cfg).Patience = time.Second
	})
	await.True(t, "the app reports the hint", func() bool {
		return slices.ContainsFunc(app.Health().Problems, func(p status.Problem) bool { return p.Kind == status.SlowDiskReads })
	})
}
