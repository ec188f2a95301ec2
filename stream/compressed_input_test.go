package stream_test

import (
	"context"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink"
)

// A few kilobytes of batches contain many times the budget. The test measures the heap, so it is not parallel.
func TestCompressedInputStaysWithinTheBudget(t *testing.T) {
	const partitions, each, size, budget = 24, 5000, 1000, 16 << 20
	c := newCluster(t)
	in := c.topic("in", partitions)
	producer, err := kgo.NewClient(kgo.SeedBrokers(c.addr), kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.ManualFlushing(),
		kgo.ProducerBatchMaxBytes(8<<20), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	value := make([]byte, size)
	for p := range int32(partitions) {
		for i := range each {
			producer.Produce(t.Context(), &kgo.Record{Topic: in, Partition: p, Key: []byte(strconv.Itoa(i)), Value: value}, nil)
		}
		if err := producer.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // pools keep their buffers for one more collection
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	before := heap()
	var seen, most atomic.Int64
	top := topology.New()
	top.From(topology.NewTopic(in, serde.String, serde.String)).Peek(func(string) {
		if seen.Add(1)%(2*each) == 1 {
			most.Store(max(most.Load(), heap()-before))
		}
	})
	app := c.start(build(t, top), func(cfg *stream.Config) { cfg.MemoryBytes, cfg.Workers = budget, 1 })
	await.True(t, "the app processes all records", func() bool { return seen.Load() >= partitions*each })
	app.stopped()
	if t.Logf("the heap has grown by %d MiB", most.Load()>>20); seen.Load() != partitions*each || most.Load() > 2*budget {
		t.Errorf("%d of %d records with a budget of %d MiB", seen.Load(), partitions*each, budget>>20)
	}
}

// slowTarget counts records, and the most bytes that it has had at the same time.
type slowTarget struct {
	mu                   sync.Mutex
	records, bytes, most int
}

func (*slowTarget) Position(context.Context, sink.Partition) (int64, error) {
	return 0, sink.ErrNoPosition
}

func (s *slowTarget) Write(_ context.Context, b sink.Batch[string, string]) error {
	bytes := 0
	for _, r := range b.Records {
		bytes += len(r.Value)
	}
	s.add(0, bytes)
	time.Sleep(100 * time.Millisecond) // the work of a database
	s.add(len(b.Records), -bytes)
	return nil
}

func (s *slowTarget) add(records, bytes int) (total int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.records, s.bytes = s.records+records, s.bytes+bytes
	s.most = max(s.most, s.bytes)
	return s.records
}

func TestMemoryOfASinkDoesNotGrowWithItsPartitions(t *testing.T) {
	t.Parallel()
	const size = 500_000
	allowed := max(4, runtime.GOMAXPROCS(0)) + 4 // the turns, and what fits into the budget
	partitions := 4 * allowed
	c := newCluster(t)
	in := c.topic("in", int32(partitions))
	for i := range 2 * partitions {
		c.produce(in, plan.Record{Timestamp: 1, Key: []byte(strconv.Itoa(i)), Value: make([]byte, size)})
	}
	var target slowTarget
	top := topology.New()
	top.From(topology.NewTopic(in, serde.String, serde.String)).ToSink("db", &target)
	app := c.start(build(t, top), func(cfg *stream.Config) { cfg.MemoryBytes = 16 << 20 })
	await.True(t, "the target has all records", func() bool { return target.add(0, 0) >= 2*partitions })
	app.stopped()
	if target.most > allowed*size {
		t.Errorf("the target had %d records at the same time, want at most %d", target.most/size, allowed)
	}
}
