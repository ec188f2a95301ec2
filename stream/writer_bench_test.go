package stream_test

import (
	"sync"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// BenchmarkWriter writes records of 100 bytes from several goroutines, which wait for each record, and for comparison in
// calls with many records.
func BenchmarkWriter(b *testing.B) {
	broker := brokertest.Start(b)
	cl, err := client.New(client.Config{Bootstrap: []string{broker.Addr()}})
	if err != nil {
		b.Fatal(err)
	}
	defer cl.Close()
	if err := cl.CreateTopics(b.Context(), client.NewTopic{Name: "t", Partitions: 4, Replication: 1}); err != nil {
		b.Fatal(err)
	}
	w := newWriter(b, stream.Config{Bootstrap: []string{broker.Addr()}}, topology.NewTopic("t", serde.Int64, serde.Bytes))
	value := make([]byte, 92)
	run := func(name string, goroutines int, write func(i int) error) {
		b.Run(name, func(b *testing.B) {
			var wait sync.WaitGroup
			for g := range goroutines {
				wait.Go(func() {
					for i := g; i < b.N; i += goroutines {
						if err := write(i); err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			wait.Wait()
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "records/s")
		})
	}
	one := func(i int) error { return w.Write(b.Context(), int64(i), value) }
	run("goroutines=1", 1, one)
	run("goroutines=64", 64, one)
	run("goroutines=1024", 1024, one)
	b.Run("calls-of-64", func(b *testing.B) {
		records := make([]*topology.Record[int64, []byte], 64)
		for n := 0; n < b.N; n += len(records) {
			for i := range records {
				records[i] = &topology.Record[int64, []byte]{Key: int64(n + i), Value: value}
			}
			if err := w.WriteRecords(b.Context(), records...); err != nil {
				b.Fatal(err)
			}
		}
		b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "records/s")
	})
}
