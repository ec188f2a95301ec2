package stream_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// prices writes each order's price to one topic and a copy of the order to another. It refuses
// some orders while broken, behind a repartition topic or not.
func prices(t *testing.T, in, out, copied, dead string, repartition bool, broken *atomic.Bool) *topology.Plan {
	t.Helper()
	top := topology.New(topology.OnError(topology.DeadLetter(dead)))
	orders := top.From(topology.NewTopic(in, serde.String, serde.String))
	toPrice := orders
	if repartition {
		toPrice = orders.Repartition("spread")
	}
	priced := toPrice.MapValuesRecord(func(r *topology.Record[string, string]) (string, error) {
		if broken.Load() && strings.HasSuffix(r.Value, "7") {
			return "", errors.New("no price")
		}
		return r.Value + "$", nil
	}, topology.Named("price"))
	priced.To(topology.NewTopic(out, serde.String, serde.String))
	orders.To(topology.NewTopic(copied, serde.String, serde.String))
	orders.GroupByKey().Count("orders-of") // the app has state
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// seen are records as text, sorted, without the offsets.
type seen []string

func (s *seen) add(r plan.Record) {
	*s = append(*s, fmt.Sprintf("%s=%s @%d %s", r.Key, r.Value, r.Timestamp, plan.WithoutHandover(r.Headers)))
	slices.Sort(*s)
}

// A function fails on some records and is mended. After a redrive, each of them has come out
// once, as if nothing had failed, and the other outputs have no record twice.
func TestRedrive(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	for _, repartition := range []bool{false, true} {
		t.Run(fmt.Sprintf("repartition=%t", repartition), func(t *testing.T) { testRedrive(t, repartition) })
	}
}

func testRedrive(t *testing.T, repartition bool) {
	c := newWatchedCluster(t)
	in := c.topic("orders", 3)
	out := c.topic("prices", 2)
	copied := c.topic("copies", 1)
	dead := c.topic("dead", 2)
	id := c.prefix + "app"
	var want seen
	send := func(first int) {
		var orders []plan.Record
		for i := first; i < first+50; i++ {
			r := plan.Record{Timestamp: int64(1000 + i), Key: fmt.Appendf(nil, "k%d", i), Value: fmt.Append(nil, i), Headers: []plan.Header{{Key: "trace", Value: fmt.Append(nil, i)}}}
			orders = append(orders, r)
			r.Value = fmt.Appendf(nil, "%d$", i)
			want.add(r)
		}
		c.produce(in, orders...)
	}
	redrive := func(app string, redriven int64) {
		t.Helper()
		report, err := admin.Redrive(t.Context(), stream.Config{AppID: app, Bootstrap: []string{c.addr}}, dead, admin.RedriveOptions{})
		if err != nil || report.App != id || report.Redriven != redriven || report.Incomplete+report.Others != 0 {
			t.Fatalf("redrive: %+v, %v; want %d letters", report, err, redriven)
		}
	}
	var broken atomic.Bool
	broken.Store(true)
	letters := c.reader(dead)
	results := c.reader(out)
	copies := c.reader(copied)
	met := 0
	again := func(redrives string, total int) func(plan.Record) bool {
		return func(r plan.Record) bool {
			if _, about := plan.SplitDeadLetter(r.Headers); string(about[plan.HeaderRedrives]) == redrives {
				met++
			}
			return met == total
		}
	}
	send(0)
	app := c.start(prices(t, in, out, copied, dead, repartition, &broken), nil)
	letters.until("5 dead letters", again("0", 5))
	app.Pause()    // otherwise the letters may fail again between the two redrives
	redrive("", 5) // while it runs
	redrive(id, 0) // already redriven
	app.Resume()
	letters.until("5 dead letters that were redriven once", again("1", 10))
	app.stopped()
	broken.Store(false)
	redrive(id, 5)
	app = c.start(prices(t, in, out, copied, dead, repartition, &broken), nil)
	var got seen
	results.until("every price", func(r plan.Record) bool { got.add(r); return len(got) >= len(want) })
	app.stopped()
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}

	// Read up to a sentinel record, to check that there are no duplicates.
	c.produce(copied, plan.Record{Key: []byte("end"), Timestamp: 1})
	n := 0
	copies.until("the end of the copies", func(r plan.Record) bool { n++; return string(r.Key) == "end" })
	if n != 51 {
		t.Errorf("%d copies", n-1)
	}
}

// If a redrive fails on one dead letter, it redrives none, so that a retry causes no duplicates.
func TestRedriveThatFails(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newWatchedCluster(t)
	in, dead := c.topic("orders", 1), c.topic("dead", 1)
	cfg := stream.Config{AppID: c.prefix + "app", Bootstrap: []string{c.addr}}
	for i, partition := range []string{"0", "0", "0", "1"} {
		c.produce(dead, plan.Record{Key: fmt.Append(nil, i), Timestamp: 1, Headers: []plan.Header{
			{Key: plan.HeaderOperator, Value: []byte("price")}, {Key: plan.HeaderPartition, Value: []byte(partition)}, {Key: plan.HeaderTopic, Value: []byte(in)},
			{Key: plan.HeaderRedrives, Value: []byte("0")}, {Key: plan.HeaderApp, Value: []byte(cfg.AppID)},
		}})
	}
	if report, err := admin.Redrive(t.Context(), cfg, dead, admin.RedriveOptions{}); err == nil || !strings.Contains(err.Error(), "partition 1") {
		t.Fatalf("%+v, %v", report, err)
	}
	if err := c.client.AddPartitions(t.Context(), 2, in); err != nil {
		t.Fatal(err)
	}
	if report, err := admin.Redrive(t.Context(), cfg, dead, admin.RedriveOptions{}); err != nil || report.Redriven != 4 {
		t.Fatalf("%+v, %v", report, err)
	}
	given := plan.RedriveTopic(cfg.AppID, in)
	var keys []string
	c.reader(given).until("4 letters", func(r plan.Record) bool {
		keys = append(keys, string(r.Key))
		return len(keys) >= 4
	})
	slices.Sort(keys)
	if !slices.Equal(keys, []string{"0", "1", "2", "3"}) {
		t.Errorf("letters %q", keys)
	}
}
