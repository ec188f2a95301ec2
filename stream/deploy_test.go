package stream_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

type texts = *topology.Stream[string, string]

func textTopic(name string) topology.Topic[string, string] {
	return topology.NewTopic(name, serde.String, serde.String)
}

// planOf builds a topology whose operators are added by a function.
func planOf(t *testing.T, add func(from func(topic string) texts)) *topology.Plan {
	t.Helper()
	top := topology.New()
	add(func(topic string) texts { return top.From(textTopic(topic)) })
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func (c *cluster) appConfig() stream.Config {
	return stream.Config{AppID: c.prefix + "app", Bootstrap: []string{c.addr}}
}

// keyed returns records with the keys and timestamps from, from+1 and so on.
func keyed(from, n int) (records []plan.Record) {
	for i := from; i < from+n; i++ {
		records = append(records, plan.Record{Timestamp: int64(i), Key: fmt.Append(nil, i), Value: []byte("v")})
	}
	return records
}

func (c *cluster) committedOffset(topic string) int64 {
	committed, _ := c.client.CommittedSoFar(c.t.Context(), c.prefix+"app", nil)
	return committed[client.Partition{Topic: topic}].Offset
}

func (c *cluster) awaitOffset(topic string, offset int64) {
	c.t.Helper()
	await.True(c.t, "the app commits "+topic, func() bool { return c.committedOffset(topic) >= offset })
}

// losses returns the operators whose removal a plan is refused for, in the order of the differences.
func (c *cluster) losses(p *topology.Plan, why string) (operators []string) {
	c.t.Helper()
	compared, err := admin.ComparePlan(c.t.Context(), p, c.appConfig())
	if err != nil {
		c.t.Fatal(err)
	}
	for line := range strings.Lines(compared.String()) {
		if strings.Contains(line, why) && !compared.Compatible() {
			operators = append(operators, strings.Split(line, `"`)[1])
		}
	}
	return operators
}

func (c *cluster) drain(p *topology.Plan) {
	c.t.Helper()
	if err := c.start(p, func(cfg *stream.Config) { cfg.Drain = true }).wait(); err != nil {
		c.t.Fatal(err)
	}
}

func TestDeployKeepsUnfinishedRecords(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	in, out := c.topic("in", 1), c.topic("out", 1)
	var works atomic.Bool
	outage := func() error {
		if works.Load() {
			return nil
		}
		return errors.New("down")
	}
	target := &sinktest.Target[string, string]{Fail: func(sink.Batch[string, string]) error { return outage() }}
	retry := topology.OnError(topology.Retry(1000, time.Millisecond))
	before := planOf(t, func(from func(string) texts) {
		s := from(in)
		s.ToSink("db", target)
		s.Repartition("spread").MapValuesRecord(func(*topology.Record[string, string]) (string, error) { return "spread", outage() }, retry).To(textTopic(out))
		s.MapValuesAsync("call", func(context.Context, *topology.Record[string, string]) (string, error) { return "call", outage() }, retry).To(textTopic(out))
	})
	after := planOf(t, func(from func(string) texts) { from(in).To(textTopic(out)) })
	all := []string{"call", "db", "spread"}

	app := c.start(before, func(cfg *stream.Config) { sealed.Edit(cfg).DrainPatience = 200 * time.Millisecond })
	app.reach(stream.Running)
	compared := must(admin.ComparePlan(t.Context(), after, c.appConfig()))(t)
	if !compared.Compatible() || strings.Count(compared.String(), "have drained") != len(all) {
		t.Errorf("while the app runs, the comparison is:\n%s", compared)
	}
	successor := c.start(after, func(cfg *stream.Config) { sealed.Edit(cfg).StopTimeout = time.Second })
	await.True(t, "the successor is ready", func() bool { return successor.Ready() == nil })
	c.produce(in, keyed(0, 10)...)
	c.awaitOffset(in, 10)
	app.stopped() // its drain makes no progress
	if err := successor.wait(); !strings.Contains(fmt.Sprint(err), "--drain") || len(c.manifests()) != 1 {
		t.Fatalf("the waiting process ended with %v, and the app has %d plans", err, len(c.manifests()))
	}
	if got := c.losses(after, "unfinished records wait"); !slices.Equal(got, all) {
		t.Errorf("after the stop, the plan is refused for %q", got)
	}
	if err := c.start(after, nil).wait(); !strings.Contains(fmt.Sprint(err), "--drain") {
		t.Fatalf("the start of the new program: %v", err)
	}

	works.Store(true)
	c.produce(in, keyed(10, 5)...)
	c.drain(before)
	c.start(after, nil)
	got := map[string]int{}
	c.reader(out).until("the results of the new program", func(r plan.Record) bool { got[string(r.Value)]++; return got["v"] == 5 })
	if got["spread"] != 10 || got["call"] != 10 || len(target.Records()) != 10 {
		t.Errorf("results: %v, and %d in the sink", got, len(target.Records()))
	}
}

func TestDeployFindsRecordsThatWaitForATime(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	in, other := c.topic("in", 1), c.topic("other", 1)
	before := planOf(t, func(from func(string) texts) {
		s, rows := from(in), from(other)
		timers := topology.NewTimers("timers", serde.String, serde.String, func(*topology.ProcessorContext, *topology.Record[string, string]) error { return nil })
		s.Process(topology.Processor[string, string]{Stores: []topology.ProcessorStore{timers}, Process: func(ctx *topology.ProcessorContext, r *topology.Record[string, string]) error {
			if r.Value == "cancel" {
				return timers.Cancel(ctx, r.Key)
			}
			return timers.Set(ctx, r.Key, time.Now().AddDate(1, 0, 0), "")
		}})
		s.Delay("delay", func(r *topology.Record[string, string]) time.Time { return r.Time.Add(time.Second) })
		s.JoinTableWithin("join", rows.ToTable("rows"), time.Second, func(a, _ string) string { return a })
		seconds := s.GroupByKey().Window(topology.Tumbling(time.Second).Grace(0))
		seconds.Count("on-close", topology.OnWindowClose())
		seconds.Count("on-update").Suppress("suppress", topology.UntilTimeLimit(time.Second))
	})
	after := planOf(t, func(from func(string) texts) { from(in) })
	c.produce(in, keyed(0, 1)...)
	app := c.start(before, nil)
	c.awaitOffset(in, 1)
	app.stopped()
	c.drain(before) // it ends although they wait
	if got := c.losses(after, "unfinished records wait"); !slices.Equal(got, []string{"delay", "join", "on-close", "suppress", "timers"}) {
		t.Errorf("the plan is refused for %q", got)
	}

	c.produce(in, plan.Record{Timestamp: 1, Key: []byte("0"), Value: []byte("cancel")})
	app = c.start(before, nil)
	c.awaitOffset(in, 2)
	app.stopped()
	if got := c.losses(after, "unfinished records wait"); !slices.Equal(got, []string{"delay", "join", "on-close", "suppress"}) {
		t.Errorf("after the timer is cancelled, the plan is refused for %q", got)
	}
}

// An order waits in a repartition topic for a price that is still unread. The drain reads the price, but no input
// later than the order.
func TestDrainReadsOnlyTheInputThatRecordsNeed(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	orders := c.topic("orders", 1)
	prices := c.topic("prices", 1)
	out := c.topic("out", 1)
	p := planOf(t, func(from func(string) texts) {
		from(orders).Repartition("spread").JoinTable(from(prices).ToTable("prices"), func(_, price string) string { return price }).To(textTopic(out))
	})
	c.produce(orders, row("tea", "order", 5))
	app := c.start(p, func(cfg *stream.Config) { cfg.OrderDelay = time.Hour })
	c.awaitOffset(orders, 1)
	app.stoppedWithoutDrain()
	c.produce(orders, row("tea", "order", 6))
	c.produce(prices, row("tea", "3", 4), row("tea", "4", 6))
	c.drain(p)
	c.awaitRows(out, map[string]string{"tea": "3"})
	c.awaitOffset(prices, 1) // the output can get its transaction marker before the offsets do
	if orders, prices := c.committedOffset(orders), c.committedOffset(prices); orders != 1 || prices != 1 {
		t.Errorf("the drain has read %d orders and %d prices", orders, prices)
	}
	if got := c.losses(planOf(t, func(from func(string) texts) { from(orders) }), "unfinished records wait"); got != nil {
		t.Errorf("records wait in %q", got)
	}
}

func TestResetReadsAgainWhatFedTheState(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	feedsState := map[string]bool{"orders": false, "called": false, "customers": true, "counted": true, "processed": true, "delayed": true}
	name := map[string]string{}
	out := c.topic("out", 1)
	for topic := range feedsState {
		name[topic] = c.topic(topic, 1)
		c.produce(name[topic], keyed(0, 3)...)
	}
	p := planOf(t, func(from func(string) texts) {
		orders := from(name["orders"]) // the first sub-topology reads the repartition topic that a later one writes
		customers := from(name["customers"]).Filter(func(string) bool { return true }).Repartition("spread").ToTable("by-id")
		orders.JoinTable(customers, func(a, _ string) string { return a }).To(textTopic(out))
		from(name["called"]).MapValuesAsync("call", func(context.Context, *topology.Record[string, string]) (string, error) { return "", nil })
		from(name["counted"]).GroupByKey().Window(topology.Tumbling(time.Minute).Grace(0)).Count("count")
		from(name["processed"]).Process(topology.Processor[string, string]{
			Stores:  []topology.ProcessorStore{topology.NewKeyValueStore("seen", serde.String, serde.String)},
			Process: func(*topology.ProcessorContext, *topology.Record[string, string]) error { return nil },
		})
		from(name["delayed"]).Delay("delay", func(r *topology.Record[string, string]) time.Time { return r.Time.Add(time.Hour) })
	})
	app := c.start(p, nil)
	for _, topic := range name {
		c.awaitOffset(topic, 3)
	}
	app.stopped()
	c.drain(p)
	if _, err := admin.Reset(t.Context(), c.appConfig(), admin.ResetOptions{Offset: 2}); err == nil || !strings.Contains(err.Error(), "leave out --to") {
		t.Errorf("a partial reset: %v", err)
	}
	accepting := c.appConfig()
	accepting.AcceptDuplicatesIn = []string{"call"}
	reset := must(admin.Reset(t.Context(), accepting, admin.ResetOptions{}))(t)
	for topic, want := range feedsState {
		in := reset.Inputs[slices.IndexFunc(reset.Inputs, func(in report.ResetInput) bool { return in.Topic == name[topic] })]
		if offset := c.committedOffset(in.Topic); offset != 0 || (len(in.Feeds) > 0) != want {
			t.Errorf("topic %s feeds %q, and the app continues it at %d", topic, in.Feeds, offset)
		}
	}
	if warnings := reset.Warnings(); len(warnings) != 2 || !strings.HasSuffix(warnings[0], "to topic "+out) || !strings.Contains(warnings[1], `"call"`) {
		t.Errorf("warnings: %q", warnings)
	}
}
