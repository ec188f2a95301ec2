package stream_test

import (
	"runtime"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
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
