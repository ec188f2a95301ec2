package stream_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// The tests in this file measure with the real clock how long an app with default settings waits for partitions without
// records. They need an idle machine. TestQuietPartitionsDelayResults in package task checks the same in virtual time.

type textStream = topology.Stream[string, string]

// quietApp starts an app that reads the topic "in" through a repartition, and writes the topic "out". The topic "rows"
// stays empty. send writes a record to the first partition.
func quietApp(t *testing.T, partitions int32, build func(in *textStream, rows func() *textStream) *textStream) (c *cluster, send func(at time.Time), out *reader) {
	c, top := newCluster(t), topology.New()
	text := func(name string) topology.Topic[string, string] {
		return topology.NewTopic(c.topic(name, partitions), serde.String, serde.String)
	}
	read := func(name string) *textStream { return top.From(text(name)).Repartition(name) }
	build(read("in"), func() *textStream { return read("rows") }).To(text("out"))
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	c.start(p, func(cfg *stream.Config) { cfg.CommitInterval = 0 }).reach(stream.Running)
	producer, err := kgo.NewClient(kgo.SeedBrokers(c.addr), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(producer.Close)
	return c, func(at time.Time) {
		r := &kgo.Record{Topic: c.prefix + "in", Key: []byte("key"), Value: []byte("value"), Timestamp: at}
		if err := producer.ProduceSync(t.Context(), r).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}, c.reader(c.prefix + "out")
}

func TestLatencyOfAJoinWithQuietPartitions(t *testing.T) {
	slow.FullSizeTest(t)
	measure := func(build func(*textStream, func() *textStream) *textStream) (median, worst time.Duration) {
		_, send, out := quietApp(t, 4, build)
		var all []time.Duration
		for n := range 31 {
			time.Sleep(time.Duration(n*37%500) * time.Millisecond) // records arrive at any point between commits and snapshots
			begin := time.Now()
			send(begin)
			out.until("the result", func(plan.Record) bool { return true })
			all = append(all, time.Since(begin).Round(time.Millisecond))
		}
		slices.Sort(all)
		return all[len(all)/2], all[len(all)-1]
	}
	plain, plainWorst := measure(func(in *textStream, _ func() *textStream) *textStream { return in })
	joined, joinedWorst := measure(func(in *textStream, rows func() *textStream) *textStream {
		return in.LeftJoinTable(rows().ToTable("table"), func(v, _ string, _ bool) string { return v })
	})
	t.Logf("without the join: median %v, at most %v; with it: median %v, at most %v", plain, plainWorst, joined, joinedWorst)
	if joinedWorst-plainWorst >= 500*time.Millisecond {
		t.Error("the join adds half a second or more")
	}
}

func TestLatencyOfAWindowWithQuietPartitions(t *testing.T) {
	slow.FullSizeTest(t)
	c, send, out := quietApp(t, 64, func(in *textStream, _ func() *textStream) *textStream {
		counts := in.GroupByKey().Window(topology.Tumbling(time.Second).Grace(0)).Count("counts", topology.OnWindowClose())
		return counts.Stream().Map(func(k topology.WindowedKey[string], n int64) (string, string) { return k.Key, fmt.Sprint(n) })
	})
	begin := time.Now()
	send(begin.Add(-time.Minute))
	send(begin)
	out.until("the window", func(plan.Record) bool { return true })
	took := time.Since(begin).Round(time.Millisecond)
	t.Logf("the window has closed after %v", took)
	if took > progress.DefaultLimits.Idle+2*time.Second {
		t.Error("that is more than two seconds after the idle time")
	}

	time.Sleep(5 * time.Second) // the other tasks commit that they have passed the idle partitions
	before := c.recordsInAllTopics()
	time.Sleep(progress.DefaultLimits.Idle + 5*time.Second)
	if written := c.recordsInAllTopics() - before; written != 0 {
		t.Errorf("the idle app has written %d records", written)
	}
}

// recordsInAllTopics includes the topics for offsets and transactions.
func (c *cluster) recordsInAllTopics() (sum int64) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.addr))
	if err != nil {
		c.t.Fatal(err)
	}
	defer cl.Close()
	admin := kadm.NewClient(cl)
	topics, err := admin.ListTopicsWithInternal(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	ends, err := admin.ListEndOffsets(c.t.Context(), topics.Names()...)
	if err != nil {
		c.t.Fatal(err)
	}
	ends.Each(func(o kadm.ListedOffset) { sum += o.Offset })
	return sum
}
