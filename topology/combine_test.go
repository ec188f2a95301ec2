package topology_test

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

var (
	words  = topology.NewTopic("words", serde.String, serde.String)
	totals = topology.NewTopic("totals", serde.String, serde.String)
)

func initial(word string) string { return word[:1] }

// addWord changes its aggregate in place, so windows that shared one would get wrong results.
func addWord(counts map[string]int, word string) map[string]int {
	if counts == nil {
		counts = map[string]int{}
	}
	counts[word]++
	return counts
}

func addCounts(a, b map[string]int) map[string]int {
	sum := maps.Clone(a)
	for word, n := range b {
		sum[word] += n
	}
	return sum
}

// countWords counts the words of each initial, in windows unless they are nil.
func countWords(windows *topology.Windows, combined bool) *topology.Topology {
	top := topology.New()
	group := top.From(words).GroupBy("initials", initial)
	merger := topology.Merger(addCounts)
	if windows == nil {
		opts := []topology.TableOption{merger}
		if !combined {
			opts = nil
		}
		group.Aggregate("counts", addWord, opts...).Stream().MapValues(func(c map[string]int) string { return fmt.Sprint(c) }).To(totals)
		return top
	}
	opts := []topology.WindowOption{merger}
	if !combined {
		opts = nil
	}
	group.Window(*windows).Aggregate("counts", addWord, opts...).Stream().
		Map(func(k topology.WindowedKey[string], c map[string]int) (string, string) {
			return fmt.Sprint(k), fmt.Sprint(c)
		}).To(totals)
	return top
}

// The final results, their timestamps and the late records are the same with and without partial aggregates.
func TestCombiningChangesNoResult(t *testing.T) {
	slow.Extra(t)
	slow.Checks(t, 10, 100)
	rapid.Check(t, func(rt *rapid.T) {
		const hour = time.Hour
		kinds := []topology.Windows{topology.Tumbling(5 * hour), topology.Hopping(9*hour, 3*hour), topology.Hopping(7*hour, 3*hour), topology.Days(time.UTC)}
		var windows *topology.Windows
		if kind := rapid.IntRange(0, len(kinds)).Draw(rt, "windows"); kind < len(kinds) {
			windows = new(kinds[kind].Grace(time.Duration(rapid.IntRange(0, 4).Draw(rt, "grace")) * hour))
		}
		options := []streamtest.Option{streamtest.Partitions(3), streamtest.ManualCommit(), streamtest.CacheBytes(rapid.SampledFrom([]int{300, 1 << 20}).Draw(rt, "cache"))}
		steps := rapid.SliceOfN(rapid.Custom(func(rt *rapid.T) wordStep {
			return wordStep{
				key:   rapid.SampledFrom([]string{"k", "l", "m"}).Draw(rt, "key"),
				word:  rapid.SampledFrom([]string{"ax", "ay", "bx", "by"}).Draw(rt, "word"),
				hours: rapid.IntRange(-6, 2).Draw(rt, "hours"), then: rapid.IntRange(0, 15).Draw(rt, "then"),
			}
		}), 20, 60).Draw(rt, "steps")
		single := runWords(streamtest.New(t, countWords(windows, false), options...), steps)
		combined := runWords(streamtest.New(t, countWords(windows, true), options...), steps)
		if !maps.Equal(single, combined) {
			rt.Fatalf("single records give\n%v\npartial aggregates give\n%v", single, combined)
		}
	})
}

// wordStep sends a word. Its time is some hours from a clock that moves half an hour in each step.
type wordStep struct {
	key, word   string
	hours, then int
}

func runWords(d *streamtest.Driver, steps []wordStep) map[string]string {
	in := d.Input(words)
	out := d.Output(totals)
	for n, s := range steps {
		in.Send(s.key, s.word, time.UnixMilli(0).Add(max(0, time.Duration(n+2*s.hours)*30*time.Minute)))
		switch s.then {
		case 13:
			d.Commit()
		case 14:
			d.Restart()
		}
	}
	d.Commit()
	d.Commit() // commits the task downstream of the repartition
	results := map[string]string{"late": fmt.Sprint(d.Dropped("counts", "late"))}
	for _, r := range out.Read() {
		results[r.Key] = fmt.Sprint(r.Value, " at ", r.Time)
	}
	return results
}

// A field that the serde omits is empty downstream of the repartition. A Merger must not change that.
func TestCombiningShowsNoOmittedField(t *testing.T) {
	type note struct {
		Text   string
		Secret string `json:"-"`
	}
	join := func(a, b string) string { return a + b }
	for _, options := range [][]topology.TableOption{nil, {topology.Merger(join)}} {
		top := topology.New()
		top.From(words).MapValues(func(word string) note { return note{word, "!"} }).
			GroupBy("initials", func(n note) string { return initial(n.Text) }).
			Aggregate("texts", func(all string, n note) string { return all + n.Text + n.Secret }, options...).Stream().To(totals)
		d := streamtest.New(t, top)
		d.Input(words).Send("k", "ax", time.UnixMilli(1))
		if got := d.Output(totals).Read(); len(got) != 1 || got[0].Value != "ax" {
			t.Errorf("with %d mergers, the results are %v", len(options), got)
		}
	}
}

func TestWhichRecordsAreCombined(t *testing.T) {
	type group = *topology.Grouped[string, string]
	minutes := topology.Tumbling(time.Minute)
	longer := func(a, b string) string { return max(a, b) }
	for name, c := range map[string]struct {
		aggregate func(group)
		want      int // records in the repartition topic
	}{
		"count":                {func(g group) { g.Count("n") }, 1},
		"count in windows":     {func(g group) { g.Window(minutes).Count("n") }, 1},
		"reduce with a merger": {func(g group) { g.Reduce("n", longer, topology.Merger(longer)) }, 1},
		"reduce":               {func(g group) { g.Reduce("n", longer) }, 3},
		"count that skips":     {func(g group) { g.Count("n", topology.OnError(topology.Skip())) }, 1},
		"reduce that skips":    {func(g group) { g.Reduce("n", longer, topology.Merger(longer), topology.OnError(topology.Skip())) }, 3},
		"sessions":             {func(g group) { g.Window(topology.Session(time.Minute)).Count("n") }, 3},
		"time-to-live":         {func(g group) { g.Count("n", topology.TTL(time.Minute)) }, 3},
		"two aggregations":     {func(g group) { g.Count("n"); g.Reduce("m", longer) }, 3},
		"late records":         {func(g group) { w := g.Window(minutes); w.Count("n"); w.Late() }, 3},
	} {
		top := topology.New()
		c.aggregate(top.From(words).GroupBy("initials", initial))
		if got := len(repartitioned(t, top, "ax", "ay", "az")); got != c.want {
			t.Errorf("%s: %d records pass the repartition topic, want %d", name, got, c.want)
		}
	}
}

// repartitioned returns what the first task of a topology writes for some words.
func repartitioned(t *testing.T, top *topology.Topology, values ...string) (written []plan.Record) {
	t.Helper()
	task := newDriver(t, top).tasks[0]
	for _, v := range values {
		if _, err := task.processor.Process(0, []plan.Record{rec("", v, 10)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := task.processor.Flush(); err != nil {
		t.Fatal(err)
	}
	for _, r := range task.internal {
		written = append(written, r.record)
	}
	return written
}

// The topic can still have partial aggregates when the program changes.
func TestPartialAggregatesOfAFormerProgram(t *testing.T) {
	program := func(aggregate func(*topology.Grouped[string, string])) *topology.Topology {
		top := topology.New()
		aggregate(top.From(words).GroupBy("initials", initial))
		return top
	}
	counts := topology.NewTopic("counts", serde.String, serde.Int64)
	join := func(a, b string) string { return a + b }
	former := program(func(g *topology.Grouped[string, string]) { g.Count("n").To(counts) })

	extended := program(func(g *topology.Grouped[string, string]) { g.Reduce("all", join).To(totals); g.Count("n").To(counts) })
	d := newDriver(t, extended)
	d.send("initials", repartitioned(t, former, "ax", "ay")...)
	d.send("words", rec("", "az", 20))
	d.commit()
	d.expect("totals: a=az @20", "counts: a=#3 @20")

	replaced := program(func(g *topology.Grouped[string, string]) {
		g.Aggregate("n", func(n int64, _ string) int64 { return n + 1 }, topology.Migrate(2, func(n int64) int64 { return n })).To(counts)
	})
	if err := newDriver(t, replaced).try("initials", repartitioned(t, former, "ax", "ay")...); !strings.Contains(fmt.Sprint(err), "an aggregate of 2 records") {
		t.Errorf("err = %v", err)
	}
}

// If a final window has closed because a partition was idle, each record of a partial aggregate counts as dropped.
func TestPartialAggregateOfAClosedWindow(t *testing.T) {
	top := topology.New()
	top.From(words).GroupBy("initials", initial).Window(topology.Tumbling(time.Minute)).Count("n", topology.OnWindowClose())
	d := streamtest.New(t, top, streamtest.Partitions(2), streamtest.ManualCommit())
	busy, idle := d.Input(words).Partition(0), d.Input(words).Partition(1)
	busy.Send("", "ax", time.Unix(3600, 0))
	d.Commit()
	d.Advance(time.Minute)
	idle.Send("", "ay", time.Unix(1, 0))
	idle.Send("", "az", time.Unix(2, 0))
	d.Commit()
	d.Commit()
	if dropped := d.Dropped("n", string(plan.DropClosed)); dropped != 2 {
		t.Errorf("%d records were dropped, want 2", dropped)
	}
}

// If the function fails on a record, that record reaches the aggregation uncombined, so that the error can identify
// it.
func TestFailingRecordIsNotCombined(t *testing.T) {
	top := topology.New()
	join := func(a, b string) string { return a + b }
	top.From(words).GroupBy("initials", initial).AggregateRecord("all", func(all string, r *topology.Record[string, string]) (string, error) {
		if r.Value == "a!" {
			return all, errors.New("bad word")
		}
		return all + r.Value, nil
	}, topology.Merger(join))
	written := repartitioned(t, top, "ax", "a!", "ay")
	if len(written) != 2 || string(written[0].Value) != "a!" || string(written[1].Value) != "axay" {
		t.Fatalf("the repartition topic has %+v", written)
	}
	if err := newDriver(t, top).try("initials", written...); !strings.Contains(fmt.Sprint(err), "bad word") {
		t.Errorf("err = %v", err)
	}
}

// A program whose policy drops records doesn't write partial aggregates, but may read some left by a previous
// version. If the merger fails on a partial aggregate, all of its records count as dropped, and a redrive merges it
// later.
func TestRedriveOfAPartialAggregate(t *testing.T) {
	broken := true
	join := func(a, b string) string { return a + b }
	program := func(policy topology.ErrorPolicy) *topology.Topology {
		top := topology.New(topology.OnError(policy))
		top.From(words).GroupBy("initials", initial).Reduce("all", join, topology.Merger(func(a, b string) string {
			if broken {
				panic("bug")
			}
			return join(a, b)
		})).To(totals)
		return top
	}
	d := newDriver(t, program(topology.DeadLetter("dead")))
	d.isolating = true
	d.restart()
	d.send("words", rec("", "ax", 1))
	d.send("initials", repartitioned(t, program(topology.Fail()), "ay", "az")...)
	broken = false
	if n, err := d.tasks[1].processor.Process(1, d.letters); n != 1 || err != nil || len(d.dropped) != 2 {
		t.Fatal(n, err, d.dropped)
	}
	d.output = nil
	d.dropped = nil
	d.commit()
	d.expect("totals: a=axayaz @10")
}

// A full cache passes results on while a partial aggregate is being merged. Those are ordinary records.
func TestLateBehindACombinedCount(t *testing.T) {
	top := topology.New()
	late := topology.NewTopic("late", serde.String, serde.Int64)
	updates := top.From(words).GroupBy("initials", initial).Count("n").Stream().GroupByKey().Window(topology.Tumbling(time.Minute))
	updates.Count("updates")
	updates.Late().To(late)
	d := streamtest.New(t, top, streamtest.CacheBytes(0))
	for range 2 { // the second record confirms the time
		d.Input(words).Send("k", "a", time.Unix(3600, 0))
	}
	d.Input(words).Send("k", "b", time.Unix(1, 0))
	if got := d.Output(late).Read(); len(got) != 1 || got[0].Key != "b" {
		t.Errorf("the late records are %+v", got)
	}
}
