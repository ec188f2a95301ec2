package streamtest_test

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Each operator gets a record that is just within ten seconds of disorder, and one that is just beyond.
func TestTheDefaultGraceIsTenSeconds(t *testing.T) {
	type texts = *topology.Stream[string, string]
	count := func(w topology.Windows) func(texts) {
		return func(in texts) { in.GroupByKey().Window(w).Count("counts") }
	}
	join := func(w topology.JoinWindows) func(texts) {
		none := func(string) bool { return false }
		return func(in texts) { in.Join("counts", in.Filter(none), w, func(a, _ string) string { return a }) }
	}
	midnight := time.Date(2026, time.March, 2, 0, 0, 0, 0, time.UTC)
	for name, add := range map[string]func(texts){
		"tumbling": count(topology.Tumbling(time.Minute)),
		"days":     count(topology.Days(time.UTC)), "sessions": count(topology.Session(time.Hour)), "sliding": count(topology.Sliding(time.Hour)),
		"join": join(topology.Within(time.Hour)), "join with the zero value": join(topology.JoinWindows{}),
		"cogroup": func(in texts) {
			in.GroupByKey().Cogroup(func(n int64, _ string) int64 { return n + 1 }).AggregateIn("counts", topology.Tumbling(time.Minute))
		},
	} {
		top := topology.New()
		add(top.From(lines))
		d := streamtest.New(t, top)
		straggler := midnight.Add(-time.Millisecond)
		for late, disorder := range []time.Duration{10 * time.Second, 10*time.Second + time.Millisecond} {
			d.Input(lines).Send("a", "ahead", straggler.Add(disorder))
			d.Input(lines).Send("b", "behind", straggler)
			if got := len(d.Late("counts")); got != late {
				t.Errorf("%s: after a disorder of %v, %d records are late, want %d", name, disorder, got, late)
			}
		}
	}
}

// Windows that can't receive a straggler must not delay their results for one.
func TestTheDefaultGraceDependsOnTheInput(t *testing.T) {
	final := topology.OnWindowClose()
	minute, hour := topology.Tumbling(time.Minute), topology.Tumbling(time.Hour)
	first := func(a, _ string) string { return a }
	top := topology.New()
	in := top.From(lines)
	group := in.GroupByKey().Window(minute)
	minutes := group.Reduce("minutes", first, final)
	results := minutes.DropWindow()
	minutes.Rewindow(hour).Count("rewindowed")
	minutes.Rewindow(hour.Grace(time.Second)).Count("chosen")
	minutes.RepeatIn("repeated", hour)
	in.GroupByKey().Window(minute.Grace(0)).Count("prompt").RepeatIn("prompt-repeated", hour)
	results.JoinTable(in.ToTable("rows"), first).GroupBy("all", strings.ToUpper).Window(hour).Count("regrouped")
	results.Merge(in).GroupByKey().Window(hour).Count("merged")
	group.Late().GroupByKey().Window(hour).Count("stragglers")
	results.Join("results-joined", results, topology.Within(time.Hour), first)
	results.Join("input-joined", in, topology.Within(time.Hour), first).GroupByKey().Window(hour).Count("pairs")
	in.Distinct("seen", time.Hour).GroupByKey().Window(hour).Count("distinct")
	description, err := top.Describe()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for line := range strings.Lines(description) {
		if _, rest, found := strings.Cut(line, ", grace "); found {
			got[strings.Fields(line)[1]] = strings.TrimSuffix(strings.Fields(rest)[0], ",")
		}
	}
	want := map[string]string{
		"minutes": "10s", "repeated": "10s", "merged": "10s", "stragglers": "10s", "input-joined": "10s", "distinct": "10s",
		"rewindowed": "0s", "regrouped": "0s", "results-joined": "0s", "pairs": "0s",
		"chosen": "1s", "prompt": "0s", "prompt-repeated": "0s",
	}
	if !maps.Equal(got, want) {
		t.Errorf("the grace periods are\n%v, want\n%v", got, want)
	}
}

// A program that names no grace needn't allow for the default in its retention.
func TestARetentionIsExtendedForTheDefaultGrace(t *testing.T) {
	counts := func(w topology.Windows) *topology.Topology {
		top := topology.New()
		top.From(lines).GroupByKey().Window(w).Count("counts", topology.Retention(time.Minute))
		return top
	}
	d := streamtest.New(t, counts(topology.Tumbling(time.Minute)))
	for _, second := range []int{30, 69, 59} {
		d.Input(lines).Send("a", "", at(second))
	}
	if all := d.WindowStore("counts", serde.String, serde.Int64).All(); len(all) != 2 || all[0].Value != 2 {
		t.Errorf("the store has %v, want two records in the first minute and one in the second", all)
	}
	_, err := counts(topology.Tumbling(time.Minute).Grace(10 * time.Second)).Build()
	if err == nil || !strings.Contains(err.Error(), "at least size plus grace, 1m10s") {
		t.Errorf("with a chosen grace, Build returned %v", err)
	}
}

// levels counts lines by minute, and derives other windows from the counts.
func levels(minute topology.Windows, opts ...topology.WindowOption) *topology.Topology {
	top := topology.New()
	write := func(name string, table *topology.WindowedTable[string, int64]) {
		table.Stream().Map(func(k topology.WindowedKey[string], n int64) (string, string) {
			return fmt.Sprint(name, " ", k.StartTime().Sub(epoch)), fmt.Sprint(n)
		}).To(graceResults)
	}
	in := top.From(lines).GroupByKey()
	minutes := in.Window(minute).Count("minutes", opts...)
	write("minute", minutes)
	write("sum", minutes.Rewindow(topology.Tumbling(2*time.Minute)).Sum("sums", topology.Identity, opts...))
	write("repeated", minutes.RepeatIn("repeated", topology.Tumbling(2*time.Minute)))
	write("product", minutes.Join("products", in.Window(minute).Count("again", opts...), func(a, b int64) int64 { return a * b }))
	minutes.Top("top", 1, cmp.Compare).Map(func(w topology.Window, best []topology.KeyValue[string, int64]) (string, string) {
		return fmt.Sprint("top ", w.StartTime().Sub(epoch)), fmt.Sprint(best[0].Value)
	}).To(graceResults)
	return top
}

// checkLevels compares the results of [levels] with the counts of the first two minutes.
func checkLevels(t *testing.T, d *streamtest.Driver, first, second int) {
	t.Helper()
	want := []string{fmt.Sprint("sum 0s=", first+second), fmt.Sprint("repeated 0s=", first+second)}
	for start, n := range map[string]int{"0s": first, "1m0s": second} {
		want = append(want, fmt.Sprint("minute ", start, "=", n), fmt.Sprint("top ", start, "=", n), fmt.Sprint("product ", start, "=", n*n))
	}
	var got []string
	for _, r := range d.Output(graceResults).Read() {
		got = append(got, r.Key+"="+r.Value)
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

// Release 0.3 had no default grace. Its apps get one at whatever point they have reached, and may return to Grace(0).
func TestAnAppGetsAndLosesTheDefaultGrace(t *testing.T) {
	minute := topology.Tumbling(time.Minute)
	seconds := []int{10, 50, 61, 68, 71, 115, 121, 128, 131}
	for name, windows := range map[string][2]topology.Windows{"gets": {minute.Grace(0), minute}, "loses": {minute, minute.Grace(0)}} {
		for before := range seconds {
			t.Run(fmt.Sprint(name, " before ", seconds[before]), func(t *testing.T) {
				d := streamtest.New(t, levels(windows[0], topology.OnWindowClose()))
				for i, second := range seconds {
					if i == before {
						if err := d.Deploy(levels(windows[1], topology.OnWindowClose())); err != nil {
							t.Fatal(err)
						}
					}
					d.Input(lines).Send("a", "", at(second))
				}
				checkLevels(t, d, 2, 4)
			})
		}
	}
}

// The windows downstream have no grace, but the clock must not close them before the last minute's grace has passed.
func TestTheClockWaitsForTheDefaultGraceUpstream(t *testing.T) {
	top := levels(topology.Tumbling(time.Minute), topology.OnWindowClose(), topology.WallClock(5*time.Second))
	d := streamtest.New(t, top, streamtest.Partitions(2), streamtest.StartAt(at(55)))
	d.Input(lines).Send("a", "", at(55))
	d.Advance(time.Minute)
	d.Input(lines).Send("a", "", at(115))
	for range 40 {
		d.Advance(time.Second)
	}
	checkLevels(t, d, 1, 1)
}
