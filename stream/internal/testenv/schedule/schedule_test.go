package schedule_test

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func init() { slow.CollectLessOften() }

func topic(name string) topology.Topic[string, string] {
	return topology.NewTopic(name, serde.String, serde.String)
}

func build(t testing.TB, program func(*topology.Topology)) *plan.Physical {
	t.Helper()
	top := topology.New()
	program(top)
	built, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	return plan.Open(built)
}

func keyOf(value string) string { return value[:1] }

// pricesPerWindow joins orders with prices, and counts the results in windows.
func pricesPerWindow(top *topology.Topology) {
	prices := top.From(topic("prices")).SelectKey(keyOf).Repartition("prices-by-item").ToTable("prices")
	priced := top.From(topic("orders")).SelectKey(keyOf).Repartition("by-item").JoinTable(prices, func(_, price string) string { return price })
	counts := priced.GroupBy("by-price", strings.ToUpper).Window(topology.Tumbling(20*time.Millisecond).Grace(0)).Count("n", topology.OnWindowClose())
	counts.Stream().Map(func(k topology.WindowedKey[string], n int64) (string, string) {
		return k.Key, fmt.Sprint(k.Key, " ", k.Start, " ", n)
	}).To(topic("out"))
}

func orders() schedule.Input {
	in := schedule.Input{Records: map[string][][]plan.Record{"orders": make([][]plan.Record, 2), "prices": make([][]plan.Record, 2)}}
	for n := range 50 {
		partitions := in.Records[[]string{"prices", "orders", "orders"}[n%3]]
		partitions[n%2] = append(partitions[n%2], plan.Record{Key: []byte("any"), Value: fmt.Appendf(nil, "%c%d", 'a'+n%5, n/20), Timestamp: int64(3 * n)})
	}
	return in
}

func values(o *schedule.Outcome) (list []string) {
	for _, r := range slices.Concat(o.Topics["out"]...) {
		list = append(list, string(r.Value))
	}
	slices.Sort(list)
	return list
}

func run(t testing.TB, p *plan.Physical, seed uint64, opts schedule.Options) *schedule.Outcome {
	t.Helper()
	o, err := schedule.Run(p, orders(), seed, opts)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func TestOnlyPausedProducersChangeResults(t *testing.T) {
	slow.Test(t)
	p := build(t, pricesPerWindow)
	calm := run(t, p, 0, schedule.Options{Calm: true, Stores: true})
	if want := values(calm); len(want) < 10 || string(calm.Stores["prices"]["a"]) != "a2" {
		t.Fatalf("results %q, stores %q", want, calm.Stores)
	}
	counted := 0
	for seed := range uint64(150) {
		pace := schedule.Pace(seed % 3)
		switch o := run(t, p, seed, schedule.Options{Pace: pace}); {
		case pace == schedule.Paused && o.OutOfOrder+o.Closed > 0:
			counted++
		case o.OutOfOrder+o.Closed > 0 || !slices.Equal(values(o), values(calm)):
			t.Errorf("%s: %d out of order, %d behind closed windows:\n%q, want\n%q", o.Schedule, o.OutOfOrder, o.Closed, values(o), values(calm))
		}
	}
	if counted < 5 {
		t.Errorf("paused producers were noticed in only %d of 50 runs", counted)
	}
}

func TestSeedDecidesTheRun(t *testing.T) {
	slow.Extra(t)
	p := build(t, pricesPerWindow)
	schedules := map[string]bool{}
	for seed := range uint64(30) {
		opts := schedule.Options{Pace: schedule.Pace(seed % 3)}
		first, again := run(t, p, seed, opts), run(t, p, seed, opts)
		if !reflect.DeepEqual(first, again) {
			t.Errorf("two runs differ:\n%s\n%s", first.Schedule, again.Schedule)
		}
		schedules[fmt.Sprint(first.Topics)] = true
	}
	if len(schedules) < 25 {
		t.Errorf("30 seeds give only %d different runs", len(schedules))
	}
}

// Crashes and retries repeat records, but each result and each drop counts once.
func TestChainWithCallsAndFailures(t *testing.T) {
	first := build(t, func(top *topology.Topology) {
		top.From(topic("orders")).MapValuesAsync("call", func(_ context.Context, r *topology.Record[string, string]) (string, error) {
			return r.Value, nil
		}).To(topic("between"))
	})
	second := build(t, func(top *topology.Topology) {
		top.From(topic("between")).Filter(func(v string) bool {
			if keyOf(v) == "a" {
				panic("no a")
			}
			return true
		}, topology.Named("check"), topology.OnError(topology.Skip())).To(topic("out"))
	})
	for seed := range uint64(30) {
		o := run(t, first, seed, schedule.Options{Pace: schedule.Pace(seed % 3), Chain: []*plan.Physical{second}})
		if n := o.Dropped[schedule.Drop{Operator: "check", Reason: plan.DropError}]; n != 6 || len(values(o)) != 27 {
			t.Errorf("%s: %d results and %d drops, want 27 and 6", o.Schedule, len(values(o)), n)
		}
	}
}

func TestFailureEndsTheRun(t *testing.T) {
	p := build(t, func(top *topology.Topology) {
		top.From(topic("orders")).Filter(func(string) bool { panic("broken") }).To(topic("out"))
	})
	if _, err := schedule.Run(p, orders(), 1, schedule.Options{}); err == nil || !strings.Contains(err.Error(), "broken") {
		t.Errorf("error %v", err)
	}
}

func BenchmarkRun(b *testing.B) {
	p := build(b, pricesPerWindow)
	for seed := uint64(0); b.Loop(); seed++ {
		run(b, p, seed, schedule.Options{Pace: schedule.Pace(seed % 3)})
	}
}
