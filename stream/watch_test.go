package stream_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// errorLog keeps what Config.OnError was told.
type errorLog struct {
	mu   sync.Mutex
	list []error
	news chan struct{}
}

func newErrorLog() *errorLog { return &errorLog{news: make(chan struct{}, 1)} }

func (l *errorLog) add(err error) {
	l.mu.Lock()
	l.list = append(l.list, err)
	l.mu.Unlock()
	select {
	case l.news <- struct{}{}:
	default:
	}
}

func (l *errorLog) find(target error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.list, func(err error) bool { return errors.Is(err, target) })
}

// await waits until the App has reported target.
func (l *errorLog) await(t *testing.T, target error) {
	t.Helper()
	for !l.find(target) {
		select {
		case <-l.news:
		case <-t.Context().Done():
			t.Fatalf("never told of: %v", target)
		}
	}
}

// write puts a record on each of these partitions.
func (c *cluster) write(topic string, format string, partitions ...int32) {
	c.t.Helper()
	p, err := c.client.NewProducer(c.t.Context(), client.ProducerConfig{})
	if err != nil {
		c.t.Fatal(err)
	}
	defer p.Close()
	to, err := p.Topic(c.t.Context(), topic)
	if err != nil {
		c.t.Fatal(err)
	}
	for _, n := range partitions {
		if err := to.Append(n, 1, fmt.Appendf(nil, "k%d", n), fmt.Appendf(nil, format, n), nil); err != nil {
			c.t.Fatal(err)
		}
	}
	if err := p.Flush(c.t.Context()); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) grow(topic string, partitions int) {
	c.t.Helper()
	if err := c.client.AddPartitions(c.t.Context(), partitions, topic); err != nil {
		c.t.Fatal(err)
	}
}

// values waits until exactly these values have come, each once and in any order.
func (r *reader) values(want ...string) {
	r.t.Helper()
	left := slices.Clone(want)
	r.until(fmt.Sprintf("all of %v", want), func(rec plan.Record) bool {
		i := slices.Index(left, string(rec.Value))
		if i < 0 {
			r.t.Errorf("%q came, and is none of %v", rec.Value, left)
			return false
		}
		left = slices.Delete(left, i, i+1)
		return len(left) == 0
	})
}

// copies copies topics into another one.
func copies(t *testing.T, out string, in ...string) *topology.Plan {
	top := topology.New()
	all := top.From(topology.NewTopic(in[0], serde.Bytes, serde.Bytes))
	for _, name := range in[1:] {
		all = all.Merge(top.From(topology.NewTopic(name, serde.Bytes, serde.Bytes)))
	}
	all.To(topology.NewTopic(out, serde.Bytes, serde.Bytes))
	return build(t, top)
}

// One of two topics that the same tasks read gets more partitions, which tasks that run have to
// read, too. Then both do, and there are new tasks. Two processes notice at different times.
func TestAddedPartitionsAreRead(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := newWatchedCluster(t)
	a := c.topic("a", 1)
	b := c.topic("b", 2)
	out := c.topic("out", 1)
	p := copies(t, out, a, b)
	for range 2 {
		app := c.start(p, nil)
		app.reach(stream.Running)
	}
	r := c.reader(out)
	c.write(a, "a%d", 0)
	c.write(b, "b%d", 0, 1)
	r.values("a0", "b0", "b1")
	c.grow(a, 2)
	c.write(a, "a%d again", 0, 1)
	r.values("a0 again", "a1 again")
	c.grow(a, 5)
	c.grow(b, 4)
	c.write(a, "a%d at last", 0, 1, 2, 3, 4)
	c.write(b, "b%d at last", 0, 1, 2, 3)
	r.values("a0 at last", "a1 at last", "a2 at last", "a3 at last", "a4 at last", "b0 at last", "b1 at last", "b2 at last", "b3 at last")
}

// State behind a repartition topic keeps its partitions, while the app runs and at later starts.
func TestStateBehindARepartitionOutlivesAddedPartitions(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newWatchedCluster(t)
	in, out := c.topic("lines", 2), c.topic("counts", 1)
	p := wordCount(t, in, out)
	r := c.reader(out)
	got := newCounts()
	dir := t.TempDir()
	for round := range int64(3) {
		app := c.start(p, func(cfg *stream.Config) { cfg.StateDir = dir })
		app.reach(stream.Running)
		c.produce(in, lines("wN", 100)...)
		got.reach(r, 20*round+10, tenWords...)
		c.grow(in, 3+2*int(round)) // while it runs
		c.produce(in, lines("wN", 100)...)
		got.reach(r, 20*round+20, tenWords...)
		app.stopped()
		c.grow(in, 4+2*int(round)) // and while it does not
	}
	topics, err := c.client.Topics(t.Context(), c.prefix+"app-by-word-repartition")
	if err != nil {
		t.Fatal(err)
	}
	for name, topic := range topics {
		if len(topic.Partitions) != 2 {
			t.Errorf("%s has %d partitions", name, len(topic.Partitions))
		}
	}
}

// countKeys counts the records of each key, whose state is partitioned by the topic itself.
func countKeys(t *testing.T, in, out string, repartition bool) *topology.Plan {
	top := topology.New()
	s := top.From(topology.NewTopic(in, serde.String, serde.String))
	if repartition {
		s = s.Repartition("spread")
	}
	s.GroupByKey().Count("n").To(topology.NewTopic(out, serde.String, serde.Int64))
	return build(t, top)
}

// State that is partitioned like its input can't adapt to added partitions. The app reports this immediately, and
// again at the next start. Adding a repartition upstream of the store preserves the state.
func TestStateOfATopicWithAddedPartitionsIsRefused(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newWatchedCluster(t)
	in, out := c.topic("in", 2), c.topic("counts", 1)
	p := countKeys(t, in, out, false)
	told := newErrorLog()
	app := c.start(p, func(cfg *stream.Config) { cfg.OnError = told.add })
	app.reach(stream.Running)
	keys := make([]string, 10)
	for i := range keys {
		keys[i] = fmt.Sprintf("k%d", i)
	}
	r := c.reader(out)
	got := newCounts()
	c.produce(in, lines("N", 10)...)
	got.reach(r, 1, keys...)
	c.grow(in, 3)
	err := app.wait()
	if !errors.Is(err, stream.ErrPartitionsAdded) || !strings.Contains(err.Error(), "leat app reset") || !strings.Contains(err.Error(), in) {
		t.Errorf("the app ended with %v", err)
	}
	if !told.find(stream.ErrPartitionsAdded) {
		t.Error("OnError was not told")
	}
	var refused *report.PlanError
	if err := c.start(p, nil).wait(); !errors.As(err, &refused) || !strings.Contains(err.Error(), "leat app reset") {
		t.Errorf("the next start: %v", err)
	}
	c.start(countKeys(t, in, out, true), nil).reach(stream.Running)
	c.produce(in, lines("N", 10)...)
	got.reach(r, 2, keys...)
}

// An app that starts at the latest offset still reads partitions added later from their beginning, even if it was
// stopped at the time and has never committed an offset.
func TestLatestIsSettledAtTheFirstStart(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newWatchedCluster(t)
	in, out := c.topic("in", 2), c.topic("out", 1)
	top := topology.New()
	top.From(topology.NewTopic(in, serde.Bytes, serde.Bytes), topology.StartLatest()).To(topology.NewTopic(out, serde.Bytes, serde.Bytes))
	p := build(t, top)
	c.write(in, "old %d", 0, 1)
	app := c.start(p, func(cfg *stream.Config) {
		cfg.InstanceID = "one"
		cfg.CommitInterval = time.Minute
		cfg.TransactionTimeout = 3 * time.Minute
	})
	app.reach(stream.Running)
	c.write(in, "new %d", 0, 1)
	app.kill() // before its first commit
	c.grow(in, 3)
	c.write(in, "newer %d", 0, 1, 2)
	again := c.start(p, func(cfg *stream.Config) { cfg.InstanceID = "one" })
	again.reach(stream.Running)
	r := c.reader(out)
	r.values("new 0", "new 1", "newer 0", "newer 1", "newer 2")
	c.grow(in, 4)
	c.write(in, "newest %d", 0, 1, 2, 3)
	r.values("newest 0", "newest 1", "newest 2", "newest 3")
}

// A topic is deleted while it is read. The app says so and goes on when it is back.
func TestDeletedTopicIsReportedAndReadAgain(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newWatchedCluster(t)
	a := c.topic("a", 2)
	b := c.topic("b", 2)
	out := c.topic("out", 1)
	told := newErrorLog()
	var started atomic.Pointer[running]
	app := c.start(copies(t, out, a, b), func(cfg *stream.Config) {
		cfg.OnError = func(err error) {
			if app := started.Load(); app != nil {
				app.Health() // must not deadlock
			}
			told.add(err)
		}
	})
	started.Store(app)
	app.reach(stream.Running)
	r := c.reader(out)
	c.write(a, "a%d", 0, 1)
	r.values("a0", "a1")
	if err := c.client.DeleteTopics(t.Context(), a); err != nil {
		t.Fatal(err)
	}
	told.await(t, stream.ErrTopicDeleted)
	if h := app.Health(); !slices.Equal(h.MissingTopics, []string{a}) {
		t.Errorf("missing topics: %v", h.MissingTopics)
	}
	c.write(b, "b%d", 0, 1)
	r.values("b0", "b1")
	c.topic("a", 2)
	c.write(a, "a%d of the new one", 0, 1)
	r.values("a0 of the new one", "a1 of the new one")
}

// A sink that gets more partitions is written to all of them.
func TestAddedPartitionsAreWritten(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newWatchedCluster(t)
	in, out := c.topic("in", 1), c.topic("out", 1)
	app := c.start(copies(t, out, in), nil)
	app.reach(stream.Running)
	c.grow(out, 4)
	r := c.reader(out)
	all := make(map[int32]bool)
	for begin := time.Now(); len(all) < 4; {
		if time.Since(begin) > await.Timeout {
			t.Fatalf("only partitions %v are written", all)
		}
		c.produce(in, lines("N", 100)...)
		n := 0
		r.until("the copies", func(plan.Record) bool { n++; return n == 100 })
		ends, err := c.client.ListOffsets(t.Context(), []client.Partition{{Topic: out, Partition: 0}, {Topic: out, Partition: 1}, {Topic: out, Partition: 2}, {Topic: out, Partition: 3}}, client.LatestOffset, false)
		if err != nil {
			t.Fatal(err)
		}
		for p, end := range ends {
			if end > 0 {
				all[p.Partition] = true
			}
		}
	}
}

// If unread input records are deleted, the app reports which ones and continues.
func TestLostInputIsReported(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	in, out := c.topic("in", 1), c.topic("out", 1)
	p := copies(t, out, in)
	app := c.start(p, nil)
	r := c.reader(out)
	c.write(in, "read", 0)
	r.until("the first", func(plan.Record) bool { return true })
	app.stopped()
	c.write(in, "lost %d", 0, 0, 0)
	c.write(in, "kept %d", 0)
	at := client.Partition{Topic: in}
	if err := c.client.DeleteRecords(t.Context(), map[client.Partition]int64{at: 4}); err != nil {
		t.Fatal(err)
	}
	told := newErrorLog()
	registry := prometheus.NewRegistry()
	app = c.start(p, func(cfg *stream.Config) {
		cfg.OnError = told.add
		cfg.Metrics = registry
	})
	r.values("kept 0")
	var lost *report.LostRecordsError
	if len(told.list) != 1 || !errors.As(told.list[0], &lost) || *lost != (report.LostRecordsError{Topic: in, From: 1, To: 4}) {
		t.Errorf("told: %v", told.list)
	}
	if n, err := testutil.GatherAndCount(registry, "leat_stream_lost_records_total"); n != 1 || err != nil {
		t.Errorf("%d metrics, %v", n, err)
	}
	app.stopped()
}

// An internal topic loses records: the app does not go on as if they had never been there.
func TestLostRecordsOfInternalTopicsEndTheApp(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	in, out := c.topic("lines", 1), c.topic("counts", 1)
	p := wordCount(t, in, out)
	app := c.start(p, nil)
	r := c.reader(out)
	got := newCounts()
	c.produce(in, lines("wN", 100)...)
	got.reach(r, 10, tenWords...)
	app.stopped()
	for _, topic := range []string{c.prefix + "app-by-word-repartition", c.prefix + "app-word-counts-changelog"} {
		at := client.Partition{Topic: topic}
		c.write(topic, "x", 0) // nobody has read it yet
		end, err := c.client.ListOffset(t.Context(), at, client.LatestOffset)
		if err != nil {
			t.Fatal(err)
		}
		policy := map[string]string{"cleanup.policy": "compact,delete"}
		if err := c.client.AlterConfigs(t.Context(), client.TopicResource(topic), policy); err != nil {
			t.Fatal(err)
		}
		if err := c.client.DeleteRecords(t.Context(), map[client.Partition]int64{at: end}); err != nil {
			t.Fatal(err)
		}
		var lost *report.LostRecordsError
		if err := c.start(p, nil).wait(); !errors.As(err, &lost) || lost.Topic != topic || lost.To != end || !strings.Contains(err.Error(), "AcceptLostRecords") {
			t.Errorf("%s: the app ended with %v", topic, err)
		}
		told := newErrorLog()
		app := c.start(p, func(cfg *stream.Config) {
			cfg.AcceptLostRecords = true
			cfg.OnError = told.add
		})
		app.reach(stream.Running)
		c.produce(in, lines("new", 1)...)
		r.until("a count", func(r plan.Record) bool { return string(r.Key) == "new" })
		if len(told.list) != 1 || !errors.As(told.list[0], &lost) {
			t.Errorf("%s: told %v", topic, told.list)
		}
		app.stopped()
	}
}

// A global table has the rows of partitions that its topic gets while the app runs.
func TestAddedPartitionsOfAGlobalTable(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newWatchedCluster(t)
	names := c.topic("names", 1)
	in := c.topic("in", 1)
	out := c.topic("out", 1)
	top := topology.New()
	table := top.Global(topology.NewTopic(names, serde.String, serde.String))
	joined := top.From(topology.NewTopic(in, serde.String, serde.String)).JoinGlobal(table,
		func(id string) string { return id }, func(_, name string) string { return name })
	joined.To(topology.NewTopic(out, serde.String, serde.String))
	c.write(names, "name %d", 0)
	c.start(build(t, top), nil).reach(stream.Running)
	c.grow(names, 2)
	c.write(names, "name %d", 1)
	r := c.reader(out)
	ask := func(id string) plan.Record { return plan.Record{Key: []byte("k"), Value: []byte(id)} }
	eventually(t, func() error { // k1 has no name until the partition is read
		c.produce(in, ask("k1"), ask("k0"))
		found := false
		r.until("the name of k0", func(rec plan.Record) bool {
			found = found || string(rec.Value) == "name 1"
			return string(rec.Value) == "name 0"
		})
		if !found {
			return errors.New("the new partition is not read")
		}
		return nil
	})
}
