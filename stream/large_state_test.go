package stream_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/memory"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// observedStores is a backend that notes how an app uses its engines.
type observedStores struct {
	state.Backend
	// lookups counts the reads of keys that start with "key", and surprises counts those that weren't announced.
	lookups, surprises atomic.Int64
	// resumable counts the checkpoints after which a restore went on.
	resumable atomic.Int64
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
	if strings.HasPrefix(string(key), "key") {
		if _, isAnnounced := e.announced.Load(string(key)); !isAnnounced {
			e.backend.surprises.Add(1)
		}
		e.backend.lookups.Add(1)
	}
	return e.Engine.Get(dst, key)
}

func (e *observedEngine) Load(b *state.Batch) error {
	if at, ok := e.Position(); ok && at.Offset > 0 {
		e.backend.resumable.Add(1)
	}
	return e.Engine.Load(b)
}

func TestLargeStoresArePrefetchedAndCheckpointedWhileRestoring(t *testing.T) {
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
	built, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	var input []plan.Record
	for n := range keys {
		key := fmt.Append(nil, "key-", n)
		input = append(input, plan.Record{Key: key, Value: key, Timestamp: time.Now().UnixMilli()})
	}
	c.produce(in, input...)
	app := c.start(built, nil)
	await.True(t, "both stores are filled", func() bool { return updates.Load() >= 2*keys })
	app.stopped()

	c.produce(in, input...)
	stores := &observedStores{Backend: memory.New()}
	app = c.start(built, func(cfg *stream.Config) {
		cfg.Stores = stores
		cfg.CheckpointInterval = time.Millisecond
	})
	await.True(t, "both stores have read each key", func() bool { return stores.lookups.Load() >= 2*keys })
	app.stopped()
	if n := stores.surprises.Load(); n > 0 {
		t.Errorf("%d lookups weren't announced", n)
	}
	if stores.resumable.Load() == 0 {
		t.Error("no restore has saved its progress")
	}
}
