//go:build unix

package client_test

import (
	"context"
	"fmt"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
)

// The benchmarks in this file compare this package with kgo. An iteration is one record with a key of 8
// and a value of 100 bytes. The broker runs in the same process and is part of the costs. Run them with
//
//	go test ./internal/kafka/client -run '^$' -bench Kgo -benchtime 2000000x -count 5
//
// docs/contributing/decisions/own-client.md contains the results.

const benchmarkTopic = "benchmark"

// startBenchmark starts a broker with an empty topic.
func startBenchmark(b *testing.B) (*client.Client, kgo.Opt) {
	address := brokertest.Start(b).Addr()
	c, err := client.New(client.Config{Bootstrap: []string{address}})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(c.Close)
	if err := c.CreateTopics(b.Context(), client.NewTopic{Name: benchmarkTopic, Partitions: 1, Replication: -1}); err != nil {
		b.Fatal(err)
	}
	return c, kgo.SeedBrokers(address)
}

// measure reports the processor time and the allocations of the whole process for each of b.N records.
func measure(b *testing.B, run func()) {
	used := func() (processor time.Duration, allocations uint64) {
		var usage syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
			b.Fatal(err)
		}
		var memory runtime.MemStats
		runtime.ReadMemStats(&memory)
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()), memory.Mallocs
	}
	runtime.GC()
	processor, allocations := used()
	b.ResetTimer()
	run()
	b.StopTimer()
	processorAfter, allocationsAfter := used()
	b.ReportMetric(float64(processorAfter-processor)/float64(b.N), "cpu-ns/record")
	b.ReportMetric(float64(allocationsAfter-allocations)/float64(b.N), "allocs/record")
}

// benchmarkKeys are prepared, because both clients accept keys that do not change.
var benchmarkKeys = func() (keys [10_000][]byte) {
	for i := range keys {
		keys[i] = fmt.Appendf(nil, "%08d", i)
	}
	return keys
}()

func produceWithClient(b *testing.B, c *client.Client) {
	ctx := context.Background()
	p, err := c.NewProducer(ctx, client.ProducerConfig{})
	if err != nil {
		b.Fatal(err)
	}
	defer p.Close()
	topic, err := p.Topic(ctx, benchmarkTopic)
	if err != nil {
		b.Fatal(err)
	}
	value := make([]byte, 100)
	for i := range b.N {
		if err := topic.Append(0, 1_700_000_000_000, benchmarkKeys[i%len(benchmarkKeys)], value, nil); err != nil {
			b.Fatal(err)
		}
	}
	if err := p.Flush(ctx); err != nil {
		b.Fatal(err)
	}
}

func produceWithKgo(b *testing.B, k *kgo.Client) {
	value := make([]byte, 100)
	failed := func(_ *kgo.Record, err error) {
		if err != nil {
			b.Error(err)
		}
	}
	for i := range b.N {
		key := benchmarkKeys[i%len(benchmarkKeys)]
		k.Produce(context.Background(), &kgo.Record{Key: key, Value: value, Timestamp: time.UnixMilli(1_700_000_000_000)}, failed)
	}
	if err := k.Flush(context.Background()); err != nil {
		b.Fatal(err)
	}
}

func consumeWithClient(b *testing.B, c *client.Client) {
	f := c.NewFetcher(client.FetcherConfig{})
	defer f.Close()
	inbox := client.NewInbox()
	f.Open(client.Partition{Topic: benchmarkTopic}, 0, client.ResetFail, inbox)
	var records client.Records
	for read := 0; read < b.N; {
		<-inbox.Ready()
		for _, fetched := range inbox.Take(nil) {
			if fetched.Err != nil {
				b.Fatal(fetched.Err)
			}
			for !fetched.Done() {
				records.Reset()
				if err := fetched.Decode(&records, 1); err != nil {
					b.Fatal(err)
				}
				read += len(records.Records)
			}
			fetched.Release()
		}
	}
}

func consumeWithKgo(b *testing.B, k *kgo.Client) {
	for read := 0; read < b.N; {
		fetches := k.PollFetches(context.Background())
		if err := fetches.Err(); err != nil {
			b.Fatal(err)
		}
		fetches.EachRecord(func(*kgo.Record) { read++ })
	}
}

func benchmarkKgo(b *testing.B, run func(b *testing.B, k *kgo.Client), fill bool, options ...kgo.Opt) {
	c, seeds := startBenchmark(b)
	if fill {
		produceWithClient(b, c)
	}
	k, err := kgo.NewClient(append(options, seeds)...)
	if err != nil {
		b.Fatal(err)
	}
	defer k.Close()
	measure(b, func() { run(b, k) })
}

func BenchmarkKgoProduce(b *testing.B) {
	b.Run("client", func(b *testing.B) {
		c, _ := startBenchmark(b)
		measure(b, func() { produceWithClient(b, c) })
	})
	b.Run("kgo", func(b *testing.B) {
		benchmarkKgo(b, produceWithKgo, false, kgo.DefaultProduceTopic(benchmarkTopic), kgo.MaxBufferedRecords(300_000), // 32 MiB, as for client
			kgo.ProducerBatchMaxBytes(512<<10), kgo.ProducerBatchCompression(kgo.NoCompression()))
	})
}

func BenchmarkKgoConsume(b *testing.B) {
	b.Run("client", func(b *testing.B) {
		c, _ := startBenchmark(b)
		produceWithClient(b, c)
		measure(b, func() { consumeWithClient(b, c) })
	})
	b.Run("kgo", func(b *testing.B) {
		benchmarkKgo(b, consumeWithKgo, true, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{benchmarkTopic: {0: kgo.NewOffset().AtStart()}}))
	})
}
