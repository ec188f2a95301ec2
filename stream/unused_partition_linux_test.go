package stream_test

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// BenchmarkUnusedPartition measures what it costs to keep windows for a partition that never receives a record. The input is
// a week with one record a second. Its keys rarely repeat, so each record has a row of its own, which is the worst case.
func BenchmarkUnusedPartition(b *testing.B) {
	type visits = *topology.Stream[string, string]
	for _, c := range []struct {
		name string
		add  func(visits)
	}{
		{"tumbling", func(s visits) { s.GroupByKey().Window(topology.Tumbling(time.Minute)).Count("rows") }},
		{"sessions", func(s visits) { s.GroupByKey().Window(topology.Session(time.Minute)).Count("rows") }},
		{"join", func(s visits) {
			others := s.Filter(func(v string) bool { return v == "" })
			s.Join("rows", others, topology.Within(time.Minute), func(a, _ string) string { return a })
		}},
	} {
		for _, isUnused := range []bool{false, true} {
			b.Run(fmt.Sprintf("%s/unused=%t", c.name, isUnused), func(b *testing.B) {
				top := topology.New()
				c.add(top.From(topology.NewTopic("visits", serde.String, serde.String, topology.Partitions(2))).Repartition("by-visitor"))
				for b.Loop() {
					measureWeekOfVisits(b, top, isUnused)
				}
			})
		}
	}
}

func measureWeekOfVisits(b *testing.B, top *topology.Topology, isUnused bool) {
	check := func(err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	broker := brokertest.Start(b, brokertest.Set("group.initial.rebalance.delay.ms", "0"), brokertest.Set("log.retention.ms", "-1"))
	cfg := stream.Config{AppID: "visits", Bootstrap: []string{broker.Addr()}, StateDir: b.TempDir(), IdleTimeout: time.Millisecond}
	p, err := top.Build()
	check(err)
	_, err = admin.CreateTopics(b.Context(), p, cfg, admin.CreateTopicsOptions{})
	check(err)

	const seconds = 7 * 24 * 3600
	end := time.Now()
	var records []*kgo.Record
	for n := range seconds {
		at := end.Add(time.Duration(n-seconds) * time.Second)
		records = append(records, &kgo.Record{Topic: "visits", Key: fmt.Appendf(nil, "user-%05d", n%10_000), Value: []byte("/index.html"), Timestamp: at})
	}
	if !isUnused {
		last := kgo.Record{Topic: "visits", Partition: 1, Key: []byte("last"), Value: []byte("/"), Timestamp: end}
		records = append(records, new(last), new(last))
	}
	producer, err := kgo.NewClient(kgo.SeedBrokers(broker.Addr()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	check(err)
	defer producer.Close()
	check(producer.ProduceSync(b.Context(), records...).FirstErr())

	cpu := func() time.Duration {
		var usage syscall.Rusage
		check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	began := cpu()
	app, err := stream.New(p, cfg)
	check(err)
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	done := make(chan error, 1)
	go func() { done <- app.Run(ctx) }()
	await.True(b, "the app is ready", func() bool { return app.Ready() == nil })
	check(app.EndInput(ctx))
	b.ReportMetric(float64((cpu()-began).Microseconds())/seconds, "cpu-µs/record")
	stop()
	check(<-done)

	var size int64
	check(filepath.Walk(cfg.StateDir, func(_ string, file fs.FileInfo, err error) error {
		if err == nil {
			size += file.Sys().(*syscall.Stat_t).Blocks * 512
		}
		return err
	}))
	b.ReportMetric(float64(size)/1e6, "state-MB")
}
