package topology_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// This topology computes each route's share of failed requests per minute.
func ExampleWindowedTable_LeftJoin() {
	statuses := topology.NewTopic("statuses", serde.String, serde.Int64) // by route
	errorRates := topology.NewTopic("error-rates", serde.Windowed(serde.String, time.Minute), serde.Float64)
	isError := func(status int64) bool { return status >= 500 }
	t := topology.New()

	responses := t.From(statuses)
	minutes := topology.Tumbling(time.Minute)
	requests := responses.GroupByKey().Window(minutes).Count("requests", topology.OnWindowClose())
	errors := responses.Filter(isError).GroupByKey().Window(minutes).Count("errors", topology.OnWindowClose())
	requests.LeftJoin("error-rates", errors, func(requests, errors int64, _ bool) float64 {
		return float64(errors) / float64(requests)
	}).To(errorRates)

	d := streamtest.New(new(testing.T), t)
	noon := time.Date(2026, time.March, 2, 12, 0, 0, 0, time.UTC)
	for i, status := range []int64{200, 503, 200, 200, 200, 200, 200, 200, 200, 200} {
		d.Input(statuses).Send("/cart", status, noon.Add(time.Duration(i)*15*time.Second))
	}
	for _, r := range d.Output(errorRates).Read() {
		fmt.Println(r.Key.Key, r.Key.StartTime().Format("15:04"), r.Value)
	}
	// Output:
	// /cart 12:00 0.25
	// /cart 12:01 0
}

// The model has no clock. The join must close by the clock only if both tables do, and then wait for the slower one.
func TestJoinOfIdleWindows(t *testing.T) {
	other := topology.NewTopic("other", serde.String, serde.String)
	sums := topology.NewTopic("sums", serde.Calendar(serde.String), serde.Int64)
	noon := time.Date(2026, time.March, 2, 12, 0, 0, 0, time.UTC)
	for name, c := range map[string]struct {
		windows topology.Windows
		second  []topology.WindowOption
		want    []int64
	}{
		"tumbling":      {topology.Tumbling(time.Minute).Grace(0), []topology.WindowOption{topology.OnWindowClose(), topology.WallClock(time.Minute)}, []int64{2}},
		"hopping":       {topology.Hopping(3*time.Minute, time.Minute).Grace(0), []topology.WindowOption{topology.OnWindowClose(), topology.WallClock(time.Minute)}, []int64{2, 2, 2}},
		"only one side": {topology.Tumbling(time.Minute).Grace(0), []topology.WindowOption{topology.OnWindowClose()}, nil},
	} {
		top := topology.New()
		first := top.From(in).GroupByKey().Window(c.windows).Count("first", topology.OnWindowClose(), topology.WallClock(time.Second))
		second := top.From(other).GroupByKey().Window(c.windows.Grace(2*time.Minute)).Count("second", c.second...)
		first.OuterJoin("both", second, func(a int64, _ bool, b int64, _ bool) int64 { return a + b }).To(sums)
		d := streamtest.New(t, top, streamtest.StartAt(noon))
		d.Input(in).Send("a", "", noon)
		d.Input(other).Send("a", "", noon)
		for range 60 {
			d.Advance(20 * time.Second)
		}
		var got []int64
		for _, r := range d.Output(sums).Read() {
			got = append(got, r.Value)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// The first table has long emitted its window when the second one receives a record within its grace period.
func TestJoinOfIdleWindowsWaitsForTheLongerGrace(t *testing.T) {
	other := topology.NewTopic("other", serde.String, serde.String)
	sums := topology.NewTopic("sums", serde.Windowed(serde.String, time.Minute), serde.Int64)
	noon := time.Date(2026, time.March, 2, 12, 0, 0, 0, time.UTC)
	minutes := topology.Tumbling(time.Minute).Grace(0)
	idle := []topology.WindowOption{topology.OnWindowClose(), topology.WallClock(30 * time.Second)}
	top := topology.New()
	first := top.From(in).GroupByKey().Window(minutes).Count("first", idle...)
	second := top.From(other).GroupByKey().Window(minutes.Grace(10*time.Minute)).Count("second", idle...)
	first.LeftJoin("both", second, func(a, b int64, _ bool) int64 { return a + b }).To(sums)

	d := streamtest.New(t, top, streamtest.StartAt(noon))
	d.Input(in).Send("a", "", noon)
	for minute := range 20 {
		if minute == 10 {
			d.Input(other).Send("a", "", noon)
		}
		for range 6 {
			d.Advance(10 * time.Second)
		}
	}
	if got := d.Output(sums).Read(); len(got) != 1 || got[0].Value != 2 {
		t.Errorf("got %v, want one sum of 2", got)
	}
}

func TestMistakesOfWindowJoins(t *testing.T) {
	hour := topology.Tumbling(time.Hour)
	join := func(top *topology.Topology, first, second topology.Windows, opts ...topology.WindowOption) *topology.WindowedTable[string, int64] {
		g := top.From(in).GroupByKey()
		return g.Window(first).Count("a", topology.OnWindowClose()).Join("both", g.Window(second).Count("b", opts...), plus)
	}
	final := topology.OnWindowClose()
	for want, declare := range map[string]func(*topology.Topology){
		`"b" emits updates`:      func(top *topology.Topology) { join(top, hour, hour) },
		"have different windows": func(top *topology.Topology) { join(top, hour, topology.Hopping(time.Hour, time.Minute), final) },
		"so they wouldn't match": func(top *topology.Topology) { join(top, topology.Session(ms), topology.Session(ms), final) },
		"RepeatIn repeats only":  func(top *topology.Topology) { join(top, hour, hour, final).RepeatIn("days", topology.Days(time.UTC)) },
		"belongs to another topo": func(top *topology.Topology) {
			finalCounts(top, hour).Join("both", finalCounts(topology.New(), hour), plus)
		},
		"different windows (days": func(top *topology.Topology) {
			join(top, topology.Days(time.UTC), topology.Days(time.FixedZone("IST", 5*3600+1800)), final)
		},
		"": func(top *topology.Topology) { join(top, hour, hour.Grace(time.Minute), final) },
	} {
		top := topology.New()
		declare(top)
		if _, err := top.Build(); (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
