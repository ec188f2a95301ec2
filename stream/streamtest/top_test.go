package streamtest_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Ties go to the lesser key. Each group has its own ranking, which comes as soon as the window of the counts has closed.
func TestTopBy(t *testing.T) {
	rankings := topology.NewTopic("rankings", serde.Windowed(serde.String, 20*time.Second), serde.JSON[[]topology.KeyValue[string, int64]]())
	top := topology.New()
	top.From(lines).GroupByKey().Window(topology.Hopping(20*time.Second, 10*time.Second).Grace(0)).Count("n", topology.OnWindowClose()).
		TopBy("top", 2, func(key string) string { return key[:1] }, cmp.Compare).
		To(rankings)
	d := streamtest.New(t, top)
	in := d.Input(lines)
	out := d.Output(rankings)
	expect := func(want ...string) {
		t.Helper()
		var got []string
		for _, r := range out.Read() {
			got = append(got, fmt.Sprint(r.Key.Key, seconds(r.Key), r.Value))
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	for i, key := range strings.Fields("a3 a2 a4 a1 a4 b1") {
		in.Send(key, "", at(10+i))
	}
	expect()
	in.Send("a3", "", at(20))
	expect("a[0 20] [{a4 2} {a1 1}]", "b[0 20] [{b1 1}]")
	d.Restart()
	in.Send("c1", "", at(30))
	expect("a[10 30] [{a3 2} {a4 2}]", "b[10 30] [{b1 1}]")
}

// If the input stops, rankings and rollups follow the windows that close by the clock. They must wait for all of them, also if
// the clock jumps, as it does for a process that was suspended.
func TestOperatorsBehindIdleWindows(t *testing.T) {
	rankings := topology.NewTopic("rankings", serde.JSON[topology.Window](), serde.JSON[[]topology.KeyValue[string, int64]]())
	daily := topology.NewTopic("daily", serde.Windowed(serde.String, 24*time.Hour), serde.Int64)
	idle := []topology.WindowOption{topology.OnWindowClose(), topology.WallClock(30 * time.Second)}
	add := func(a, b int64) int64 { return a + b }
	top := topology.New()
	minutes := top.From(lines).GroupByKey().Window(topology.Tumbling(time.Minute).Grace(10*time.Second)).Count("minutes", idle...)
	minutes.Top("top", 9, cmp.Compare).To(rankings)
	minutes.Rewindow(topology.Tumbling(time.Hour)).Reduce("hours", add, idle...).Rewindow(topology.Tumbling(24*time.Hour)).Reduce("days", add, idle...).To(daily)
	for _, step := range []time.Duration{5 * time.Second, 30 * time.Second, time.Hour} {
		for _, start := range []time.Time{at(0), at(0).AddDate(0, 0, 5)} {
			d := streamtest.New(t, top, streamtest.Partitions(4), streamtest.StartAt(start))
			d.Input(lines).Send("c", "", at(0))
			d.Input(lines).Send("d", "", at(0))
			d.Input(lines).Send("e", "", at(74))
			d.Input(lines).Send("e", "", at(3629))
			for range 60 {
				d.Advance(step)
			}
			for range 5 {
				d.Advance(24 * time.Hour)
			}
			var got []string
			for _, r := range d.Output(rankings).Read() {
				got = append(got, fmt.Sprint(r.Value))
			}
			for _, r := range d.Output(daily).Read() {
				got = append(got, fmt.Sprint(r.Key.Key, r.Value))
			}
			slices.Sort(got)
			if want := []string{"[{c 1} {d 1}]", "[{e 1}]", "[{e 1}]", "c1", "d1", "e2"}; !slices.Equal(got, want) {
				t.Errorf("from %v in steps of %v: got %q, want %q", start, step, got, want)
			}
		}
	}
}
