package stream_test

import (
	"context"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// The order of eve stops waiting by the clock, but only after a slow call has delivered the row for ann.
func TestWaitingEndsWithoutInput(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := newCluster(t)
	top := topology.New()
	topic := func(name string) topology.Topic[string, string] {
		return topology.NewTopic(c.topic(name, 1), serde.String, serde.String)
	}
	orders := topic("orders")
	customers := topic("customers")
	out := topic("out")
	rows := top.From(customers).MapValuesAsync("slow", func(context.Context, *topology.Record[string, string]) (string, error) {
		time.Sleep(2500 * time.Millisecond)
		return " to Oslo", nil
	})
	joined, unmatched := top.From(orders).Distinct("seen", time.Hour).JoinTableWithin("waiting",
		rows.ToTable("rows"), 100*time.Millisecond, func(a, b string) string { return a + b })
	joined.Merge(unmatched).To(out)
	ann := plan.Record{Timestamp: time.Now().UnixMilli(), Key: []byte("ann"), Value: []byte("1")}
	c.produce(customers.Name, ann)
	c.produce(orders.Name, ann, ann, plan.Record{Timestamp: ann.Timestamp, Key: []byte("eve"), Value: []byte("2")})
	c.start(must(top.Build())(t), nil)
	got := ""
	c.reader(out.Name).until("the unmatched order", func(r plan.Record) bool {
		got += string(r.Value) + ";"
		return string(r.Key) == "eve"
	})
	if want := "1 to Oslo;2;"; got != want {
		t.Errorf("results %q, want %q", got, want)
	}
}
