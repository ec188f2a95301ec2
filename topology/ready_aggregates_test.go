package topology_test

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// reading is a number with its event time. ID tells readings with the same time apart.
type reading struct {
	Sensor    string
	ID, N, At int64
}

func (r reading) sensor() string   { return r.Sensor }
func (r reading) number() int64    { return r.N }
func (r reading) quarter() float64 { return float64(r.N) / 4 }

var readings = topology.NewTopic("readings", serde.String, serde.JSON[reading]())

var readyKinds = []string{"sum", "sum of floats", "min", "max", "mean", "first", "last"}

// computeSlowly is the reference implementation of the built-in aggregates. The readings must be in the order in
// which an ordered operator would receive them.
func computeSlowly(kind string, all []reading) string {
	var numbers []int64
	sum := int64(0)
	for _, r := range all {
		numbers = append(numbers, r.N)
		sum += r.N
	}
	all = slices.SortedStableFunc(slices.Values(all), func(a, b reading) int { return int(a.At - b.At) })
	return fmt.Sprint(map[string]any{
		"sum": sum, "sum of floats": float64(sum) / 4, "min": slices.Min(numbers), "max": slices.Max(numbers),
		"mean": float64(sum) / float64(len(all)), "first": all[0], "last": all[len(all)-1],
	}[kind])
}

func sprint[V any](v V) string { return fmt.Sprint(v) }

func readyByKey(g *topology.Grouped[string, reading], kind string) *topology.Table[string, string] {
	switch kind {
	case "sum":
		return g.Sum("a", reading.number).MapValues(sprint)
	case "sum of floats":
		return g.Sum("a", reading.quarter).MapValues(sprint)
	case "min":
		return g.Min("a", reading.number).MapValues(sprint)
	case "max":
		return g.Max("a", reading.number).MapValues(sprint)
	case "mean":
		return g.Mean("a", reading.number).MapValues(sprint)
	case "first":
		return g.First("a").MapValues(sprint)
	}
	return g.Last("a").MapValues(sprint)
}

func readyByWindow(g *topology.WindowedGroup[string, reading], kind string) *topology.WindowedTable[string, string] {
	switch kind {
	case "sum":
		return g.Sum("a", reading.number).MapValues(sprint)
	case "sum of floats":
		return g.Sum("a", reading.quarter).MapValues(sprint)
	case "min":
		return g.Min("a", reading.number).MapValues(sprint)
	case "max":
		return g.Max("a", reading.number).MapValues(sprint)
	case "mean":
		return g.Mean("a", reading.number).MapValues(sprint)
	case "first":
		return g.First("a").MapValues(sprint)
	}
	return g.Last("a").MapValues(sprint)
}

// lastRows returns the table that results from applying a topic's records.
func lastRows[K any](d *streamtest.Driver, topic topology.Topic[K, string]) map[string]string {
	rows := map[string]string{}
	for _, r := range d.Output(topic).Read() {
		rows[fmt.Sprint(r.Key)] = r.Value
		if r.Value == "" {
			delete(rows, fmt.Sprint(r.Key))
		}
	}
	return rows
}

// The built-in aggregates receive unsorted, partly combined input. Their rows must still match those of an ordered
// Reduce.
func TestReadyAggregatesEqualAnOrderedReduce(t *testing.T) {
	slow.Extra(t)
	const ms = time.Millisecond
	kindsOfWindows := []struct {
		topology.Windows
		keys topology.Serde[topology.WindowedKey[string]]
	}{
		{topology.Tumbling(5 * ms).Grace(0), serde.Windowed(serde.String, 5*ms)}, {topology.Hopping(6*ms, 2*ms).Grace(0), serde.Windowed(serde.String, 6*ms)},
		{topology.Days(time.UTC).Grace(0), serde.Calendar(serde.String)}, {topology.Session(1 * ms).Grace(0), serde.Session(serde.String)},
		{topology.Sliding(3 * ms).Grace(0), serde.Windowed(serde.String, 3*ms)},
	}
	slow.Checks(t, 10, 100)
	rapid.Check(t, func(rt *rapid.T) {
		kind := rapid.SampledFrom(readyKinds).Draw(rt, "kind")
		top := topology.New()
		in := top.From(readings)
		if rapid.Bool().Draw(rt, "two ways") { // the copy takes longer, but comes first in the model
			in = in.MapValues(func(r reading) reading { r.ID = -r.ID; return r }).Repartition("detour").Merge(in.Filter(func(reading) bool { return true }))
		}
		ready := in.GroupBy("ready", reading.sensor)
		lists := in.MapValues(func(r reading) []reading { return []reading{r} }).GroupBy("lists", func(r []reading) string { return r[0].Sensor })
		join := func(a, b []reading) []reading { return slices.Concat(a, b) }
		compute := func(all []reading) string { return computeSlowly(kind, all) }
		var rows func(d *streamtest.Driver) (got, want map[string]string)
		if n := rapid.IntRange(0, len(kindsOfWindows)).Draw(rt, "windows"); n < len(kindsOfWindows) {
			w := kindsOfWindows[n]
			got := topology.NewTopic("got", w.keys, serde.String)
			want := topology.NewTopic("want", w.keys, serde.String)
			readyByWindow(ready.Window(w.Grace(2*ms)), kind).To(got)
			lists.Window(w.Grace(2*ms)).Reduce("b", join).MapValues(compute).To(want)
			rows = func(d *streamtest.Driver) (_, _ map[string]string) { return lastRows(d, got), lastRows(d, want) }
		} else {
			readyByKey(ready, kind).To(words)
			lists.Reduce("b", join).MapValues(compute).To(totals)
			rows = func(d *streamtest.Driver) (_, _ map[string]string) { return lastRows(d, words), lastRows(d, totals) }
		}
		d := streamtest.New(t, top, streamtest.Partitions(2), streamtest.ManualCommit())
		sendReadings(rt, d)
		if got, want := rows(d); len(want) == 0 || !maps.Equal(got, want) {
			rt.Fatalf("got  %v\nwant %v", got, want)
		}
	})
}

// sendReadings sends readings with many equal times. Their partition times, which order them, grow from one to the next.
func sendReadings(rt *rapid.T, d *streamtest.Driver) {
	for id := range int64(rapid.IntRange(10, 40).Draw(rt, "count")) {
		r := reading{Sensor: rapid.SampledFrom([]string{"a", "b"}).Draw(rt, "sensor"), ID: id + 1, N: rapid.Int64Range(-9, 9).Draw(rt, "n"), At: 100 + id/4}
		if id%2 == 1 {
			r.At -= rapid.Int64Range(0, 3).Draw(rt, "delay")
		}
		d.Input(readings).Partition(int32(id/2%2)).Send("k", r, time.UnixMilli(r.At))
		switch rapid.IntRange(0, 11).Draw(rt, "then") {
		case 10:
			d.Commit()
		case 11:
			d.Restart()
		}
	}
	for range 4 {
		d.Advance(time.Minute)
		d.Commit()
	}
}

func TestReadyAggregatesAreCombined(t *testing.T) {
	for _, kind := range readyKinds {
		top := topology.New()
		readyByKey(top.From(readings).GroupBy("ready", reading.sensor), kind).To(words)
		if text, err := top.Describe(); err != nil || !strings.Contains(text, "write partial aggregates") {
			t.Errorf("%s: %v\n%s", kind, err, text)
		}
	}
}

func TestSumDoesNotWrapAround(t *testing.T) {
	for _, sign := range []int64{1, -1} {
		top := topology.New()
		readyByKey(top.From(readings).GroupByKey(), "sum").To(words)
		in := streamtest.New(t, top).Input(readings)
		in.Send("a", reading{N: sign * math.MaxInt64}, time.Unix(1, 0))
		if err := in.TrySend("a", reading{N: sign * 2}, time.Unix(1, 0)); err == nil || !strings.Contains(err.Error(), "does not fit into int64") {
			t.Errorf("the error is %v", err)
		}
	}
}
