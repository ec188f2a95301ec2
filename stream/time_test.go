package stream_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Two processes replay a backlog of orders and prices through repartition topics. The values have the times, and the
// prices were written last. Each order finds the price of its time, and each window has all of its orders.
func TestReplayEqualsTheBatch(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	text := func(name string) topology.Topic[string, string] {
		return topology.NewTopic(c.topic(name, 4), serde.String, serde.String)
	}
	orders := text("orders")
	prices := text("prices")
	out := text("out")
	top := topology.New()
	byProduct := func(name string, topic topology.Topic[string, string]) *topology.Stream[string, string] {
		s := top.From(topic, topology.EventTime(func(v string) time.Time {
			var product, second int64
			_, _ = fmt.Sscan(v, &product, &second)
			return time.Unix(second, 0)
		}))
		return s.SelectKey(func(v string) string { return strings.Fields(v)[0] }).Repartition(name)
	}
	priced := byProduct("orders", orders).JoinTable(byProduct("prices", prices).ToTable("table"),
		func(order, price string) string { return fmt.Sprint(order == price) })
	minutes := priced.GroupBy("by-result", func(v string) string { return v }).Window(topology.Tumbling(time.Minute).Grace(0))
	minutes.Count("minutes", topology.OnWindowClose()).Stream().Map(func(k topology.WindowedKey[string], n int64) (string, string) {
		return fmt.Sprint(k.Key, " ", k.Start), fmt.Sprint(n)
	}).To(out)
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}

	var records []plan.Record
	want, got := map[string]string{}, map[string]string{}
	for second := range 3600 + 120 { // the last two minutes close the others
		records = append(records, plan.Record{Key: fmt.Append(nil, second), Value: fmt.Append(nil, second%7, " ", second), Timestamp: time.Now().UnixMilli()})
		if second < 3600 {
			want[fmt.Sprint("true ", second/60*60_000)] = "60"
		}
	}
	c.produce(orders.Name, records...)
	c.produce(prices.Name, records...)
	apps := []*running{c.start(p, nil), c.start(p, nil)}
	c.reader(out.Name).until("the windows of an hour", func(r plan.Record) bool {
		if string(r.Key) != "true 3600000" {
			got[string(r.Key)] = string(r.Value)
		}
		return len(got) == len(want)
	})
	if !maps.Equal(got, want) {
		t.Errorf("got %v\nwant %v", got, want)
	}
	for _, app := range apps {
		app.stopped()
	}
}

// A join waits for the open transaction of a producer, and its health shows that.
func TestJoinWaitsForAnOpenTransaction(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	text := func(name string) topology.Topic[string, string] {
		return topology.NewTopic(c.topic(name, 1), serde.String, serde.String)
	}
	orders := text("orders")
	prices := text("prices")
	out := text("out")
	top := topology.New()
	top.From(orders).LeftJoinTable(top.From(prices).ToTable("table"),
		func(_, price string, _ bool) string { return price }).To(out)
	p, err := top.Build()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(err)
	producer, err := c.client.NewProducer(t.Context(), client.ProducerConfig{TransactionalID: c.prefix + "prices", TransactionTimeout: 5 * time.Minute})
	check(err)
	defer producer.Close()
	to, err := producer.Topic(t.Context(), prices.Name)
	check(err)
	check(to.Append(0, 1, []byte("tea"), []byte("3"), nil))
	check(producer.Flush(t.Context()))
	c.produce(orders.Name, plan.Record{Key: []byte("tea"), Value: []byte("order"), Timestamp: 2})

	app := c.start(p, func(cfg *stream.Config) {
		cfg.OrderDelay = time.Nanosecond
		cfg.IdleTimeout = time.Nanosecond
	})
	await.True(t, "the task waits for the prices", func() bool {
		tasks := app.Health().Tasks
		return len(tasks) == 1 && tasks[0].WaitsFor == prices.Name
	})
	check(producer.EndTransaction(t.Context(), true))
	c.reader(out.Name).until("the order", func(r plan.Record) bool {
		if string(r.Value) != "3" {
			t.Errorf("the order has the price %q", r.Value)
		}
		return true
	})
	app.stopped()
}

// The first app has caught up with an hour, and its tasks have written their partitions one after the other. The second app still
// counts each sale, without a grace. It does not need the idle time for that, because the first one goes on with live sales.
func TestTimeCrossesApps(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	text := func(name string) topology.Topic[string, string] {
		return topology.NewTopic(c.topic(name, 4), serde.String, serde.String)
	}
	sales := text("sales")
	byShop := text("by-shop")
	counts := text("counts")
	start := func(name string, program func(*topology.Topology)) *running {
		top := topology.New()
		program(top)
		p, err := top.Build()
		if err != nil {
			t.Fatal(err)
		}
		return c.start(p, func(cfg *stream.Config) {
			cfg.AppID += name
			cfg.IdleTimeout = time.Hour
		})
	}
	const (
		begin = 1_700_000_040_000
		hour  = 3600
		shops = 20
	)
	seconds := 0
	sell := func(n int) {
		var records []plan.Record
		for ; len(records) < n; seconds++ {
			records = append(records, plan.Record{Key: fmt.Append(nil, seconds), Value: fmt.Append(nil, seconds%shops), Timestamp: begin + 1000*int64(seconds)})
		}
		c.produce(sales.Name, records...)
	}
	sell(hour)
	first := start("-key", func(top *topology.Topology) {
		top.From(sales).SelectKey(func(shop string) string { return shop }).To(byShop)
	})
	written := 0
	promised := map[string]bool{}
	between := c.reader(byShop.Name)
	for len(promised) < shops { // until the writer has told all partitions that the hour is complete
		sell(shops)
		between.until("the sales by shop", func(r plan.Record) bool {
			if h, ok := plan.HandoverOf(&r); !ok {
				t.Fatalf("a record has the headers %q", r.Headers)
			} else if h.Watermark >= begin+1000*hour {
				promised[string(r.Key)] = true
			}
			written++
			return written == seconds
		})
	}

	second := start("-count", func(top *topology.Topology) {
		minutes := top.From(byShop).GroupByKey().Window(topology.Tumbling(time.Minute).Grace(0)).Count("n", topology.OnWindowClose())
		minutes.Stream().Map(func(k topology.WindowedKey[string], n int64) (string, string) { return k.Key, fmt.Sprint(n) }).To(counts)
	})
	windows := 0
	c.reader(counts.Name).until("the windows of the hour", func(r plan.Record) bool {
		if string(r.Value) != "3" {
			t.Fatalf("shop %s has a minute with %s sales, want 3", r.Key, r.Value)
		}
		if r.Timestamp < begin+1000*hour {
			windows++
		}
		return windows == shops*hour/60
	})
	first.stopped()
	second.stopped()
}
