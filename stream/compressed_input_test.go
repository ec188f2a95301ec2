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

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink"
)

// compressedTopic creates a topic with one zstd batch in each partition. The records have the timestamps 1, 2 and so on.
func compressedTopic(t *testing.T, c *cluster, name string, partitions int32, each int, like kgo.Record) topology.Topic[string, string] {
	like.Topic = c.topic(name, partitions)
	producer, err := kgo.NewClient(kgo.SeedBrokers(c.addr), kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.ManualFlushing(),
		kgo.ProducerBatchMaxBytes(8<<20), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	for p := range partitions {
		for i := range each {
			r := like
			r.Partition = p
			r.Timestamp = time.UnixMilli(int64(i + 1))
			producer.Produce(t.Context(), &r, nil)
		}
		if err := producer.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	return topology.NewTopic(like.Topic, serde.String, serde.String)
}

// heapBytes returns the memory that is in use, and all that was allocated so far.
func heapBytes() (live, allocated int64) {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc), int64(stats.TotalAlloc)
}

// A few kilobytes of batches contain many times the budget. The app must neither keep them all decompressed, nor decompress
// them again for each time slice. The test measures the heap, so it is not parallel.
func TestCompressedInputStaysWithinTheBudget(t *testing.T) {
	slow.Extra(t)
	if testing.Short() {
		t.Skip("with the race detector, measuring the heap takes longer than a transaction may")
	}
	const (
		partitions = 12
		each       = 2500
		size       = 2000
		budget     = 16 << 20
	)
	const decoded = partitions * each * size
	plain := kgo.Record{Value: make([]byte, size)}
	withHeaders := kgo.Record{Value: []byte("v"), Headers: make([]kgo.RecordHeader, size/record.HeaderMemory)}
	for name, input := range map[string]func(*testing.T, *cluster, *topology.Topology) *topology.Stream[string, string]{
		"commits end the time slices": func(t *testing.T, c *cluster, top *topology.Topology) *topology.Stream[string, string] {
			return top.From(compressedTopic(t, c, "in", partitions, each, plain))
		},
		"headers": func(t *testing.T, c *cluster, top *topology.Topology) *topology.Stream[string, string] {
			slow.Test(t)
			return top.From(compressedTopic(t, c, "in", partitions, each, withHeaders))
		},
		"merge": func(t *testing.T, c *cluster, top *topology.Topology) *topology.Stream[string, string] {
			slow.Test(t)
			a := compressedTopic(t, c, "a", partitions/2, each, plain)
			b := compressedTopic(t, c, "b", partitions/2, each, plain)
			return top.From(a).Merge(top.From(b))
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			top := topology.New()
			in := input(t, c, top)
			var seen, most, total atomic.Int64
			runtime.GC() // pools keep the buffers of the producer until the second collection
			liveBefore, allocatedBefore := heapBytes()
			in.Peek(func(string) {
				if n := seen.Add(1); n%each == 0 {
					live, allocated := heapBytes()
					most.Store(max(most.Load(), live-liveBefore))
					total.Store(allocated - allocatedBefore)
				} else if n%100 == 0 {
					time.Sleep(time.Millisecond) // work that lasts until the next commit
				}
			})
			app := c.start(build(t, top), func(cfg *stream.Config) {
				cfg.MemoryBytes = budget
				cfg.Workers = 1
				cfg.CommitInterval = 5 * time.Millisecond
			})
			for next := int64(each); next <= partitions*each; next += each { // hundreds of commits are slow on a busy machine
				await.True(t, "the app processes more records", func() bool { return seen.Load() >= next })
			}
			app.stopped()
			t.Logf("the heap has grown by %d MiB, and %d MiB were allocated for %d MiB of records", most.Load()>>20, total.Load()>>20, decoded>>20)
			if seen.Load() != partitions*each || most.Load() > budget {
				t.Errorf("%d of %d records with a budget of %d MiB", seen.Load(), partitions*each, budget>>20)
			}
			// Buffers of this size are not pooled, so the allocated bytes include all that was decoded.
			if total.Load() > 10*decoded {
				t.Error("the app has decoded its input many times")
			}
		})
	}
}

// Not even the last record of each task stays in memory. The test measures the heap, so it is not parallel.
func TestIdleTasksKeepNoRecords(t *testing.T) {
	slow.Extra(t)
	const partitions, size = 8, 5 << 20
	c := newCluster(t)
	top := topology.New()
	var seen atomic.Int64
	top.From(compressedTopic(t, c, "in", partitions, 1, kgo.Record{Value: make([]byte, size)})).Peek(func(string) { seen.Add(1) })
	runtime.GC()
	before, _ := heapBytes()
	app := c.start(build(t, top), nil)
	await.True(t, "the app has processed and dropped the records", func() bool {
		live, _ := heapBytes()
		return seen.Load() == partitions && live-before < partitions*size/2
	})
	app.stopped()
}

// slowTarget counts records, and tracks the peak number of bytes in flight.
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
	s.records += records
	s.bytes += bytes
	s.most = max(s.most, s.bytes)
	return s.records
}

func TestMemoryOfASinkDoesNotGrowWithItsPartitions(t *testing.T) {
	t.Parallel()
	slow.Test(t)
	const size = 500_000
	allowed := max(4, runtime.GOMAXPROCS(0)) + 4 // the permits, and what fits into the budget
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
