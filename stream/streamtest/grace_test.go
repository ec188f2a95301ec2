package streamtest_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

var (
	graceResults = topology.NewTopic("results", serde.String, serde.String)
	graceLate    = topology.NewTopic("late", serde.String, serde.String)
)

// graceCase is an operator with a grace. Its times are multiples of unit.
type graceCase struct {
	unit time.Duration
	// size and advance are set for fixed windows, in units. once is set if no result may be emitted twice.
	size, advance int
	once, late    bool
	add           func(in *topology.Stream[string, string], grace time.Duration)
}

func writeCounts(table *topology.WindowedTable[string, int64]) {
	table.Stream().Map(func(k topology.WindowedKey[string], n int64) (string, string) {
		return fmt.Sprint(k.Key, " ", k.Start, " ", k.End), fmt.Sprint(n)
	}).To(graceResults)
}

func graceCases() map[string]graceCase {
	const s, day = time.Second, 24 * time.Hour
	cases := map[string]graceCase{}
	one := func(n int64, _ string) int64 { return n + 1 }
	for name, w := range map[string]struct {
		topology.Windows
		graceCase
	}{
		"tumbling": {topology.Tumbling(10 * s), graceCase{unit: s, size: 10, advance: 10}},
		"hopping":  {topology.Hopping(10*s, 5*s), graceCase{unit: s, size: 10, advance: 5}},
		"calendar": {topology.Days(time.UTC), graceCase{unit: day / 8, size: 8, advance: 8}},
		"sliding":  {topology.Sliding(6 * s), graceCase{unit: s}},
		"sessions": {topology.Session(3 * s), graceCase{unit: s}},
	} {
		variant := func(how string, once bool, count func(*topology.WindowedGroup[string, string]) *topology.WindowedTable[string, int64]) {
			c := w.graceCase
			c.once = once
			c.late = true
			c.add = func(in *topology.Stream[string, string], grace time.Duration) {
				windows := in.GroupByKey().Window(w.Grace(grace))
				writeCounts(count(windows))
				windows.Late().To(graceLate)
			}
			cases[name+how] = c
		}
		variant("", false, func(g *topology.WindowedGroup[string, string]) *topology.WindowedTable[string, int64] {
			return g.Count("counts")
		})
		variant(" on close", true, func(g *topology.WindowedGroup[string, string]) *topology.WindowedTable[string, int64] {
			return g.Count("counts", topology.OnWindowClose()) // hopping and sliding windows have slices
		})
		if name == "hopping" || name == "sliding" {
			variant(" on close without slices", true, func(g *topology.WindowedGroup[string, string]) *topology.WindowedTable[string, int64] {
				return g.Aggregate("counts", one, topology.OnWindowClose())
			})
		}
	}
	add := func(a, b int64) int64 { return a + b }
	short := func(g *topology.Grouped[string, string], grace time.Duration) *topology.WindowedTable[string, int64] {
		return g.Window(topology.Tumbling(10*s).Grace(grace)).Count("counts", topology.OnWindowClose())
	}
	fixed := func(add func(*topology.Stream[string, string], time.Duration)) graceCase {
		return graceCase{unit: s, size: 10, advance: 10, once: true, add: add}
	}
	cases["partial aggregates"] = fixed(func(in *topology.Stream[string, string], grace time.Duration) {
		writeCounts(short(in.GroupBy("by-key", func(v string) string { return v[:1] }), grace))
	})
	cases["rewindow"] = fixed(func(in *topology.Stream[string, string], grace time.Duration) {
		writeCounts(short(in.GroupByKey(), grace).Rewindow(topology.Tumbling(20*s)).Reduce("sums", add, topology.OnWindowClose()))
	})
	cases["windows behind a repartition"] = fixed(func(in *topology.Stream[string, string], grace time.Duration) {
		all := short(in.Filter(func(v string) bool { return v[0] != 'z' }).GroupByKey(), grace).DropWindow().GroupBy("all", func(int64) string { return "all" })
		writeCounts(all.Window(topology.Tumbling(20*s)).Reduce("sums", add, topology.OnWindowClose()))
	})
	suppressed := fixed(func(in *topology.Stream[string, string], grace time.Duration) {
		writeCounts(in.GroupByKey().Window(topology.Tumbling(10*s).Grace(grace)).Count("counts").Suppress("calm", topology.UntilTimeLimit(4*s)))
	})
	suppressed.once = false
	cases["suppress"] = suppressed
	for name, within := range map[string]time.Duration{"join": 4 * s, "join whose buckets depend on the grace": 0} {
		sides := func(in *topology.Stream[string, string]) (left, right *topology.Stream[string, string]) {
			return in.Filter(func(v string) bool { return v[1] == 'l' }), in.Filter(func(v string) bool { return v[1] == 'r' })
		}
		write := func(pairs *topology.Stream[string, string]) {
			pairs.Map(func(_, pair string) (string, string) { return pair, "1" }).To(graceResults)
		}
		cases["inner "+name] = graceCase{unit: s, once: true, add: func(in *topology.Stream[string, string], grace time.Duration) {
			left, right := sides(in)
			write(left.Join("counts", right, topology.Within(within).Grace(grace), func(a, b string) string { return a + "+" + b }))
		}}
		cases["outer "+name] = graceCase{unit: s, once: true, add: func(in *topology.Stream[string, string], grace time.Duration) {
			left, right := sides(in)
			write(left.OuterJoin("counts", right, topology.Within(within).Grace(grace), func(a string, _ bool, b string, _ bool) string { return a + "+" + b }))
		}}
	}
	return cases
}

func (c graceCase) topology(grace int) *topology.Topology {
	top := topology.New()
	everyStepCounts := topology.TimeGuards(0, 0) // the records can be hours apart, and each of them decides what is late
	c.add(top.From(lines, everyStepCounts), time.Duration(grace)*c.unit)
	return top
}

// results closes all windows, and returns the last value of each.
func (c graceCase) results(t *testing.T, d *streamtest.Driver) map[string]string {
	for _, end := range []int{400, 500} { // a guard ignores the first one if it jumps by more than a month
		d.Input(lines).Send("z", "zl", time.Unix(0, 0).Add(time.Duration(end)*c.unit))
	}
	results := map[string]string{}
	for _, r := range d.Output(graceResults).Read() {
		if _, twice := results[r.Key]; twice && c.once {
			t.Errorf("%q was emitted twice", r.Key)
		}
		results[r.Key] = r.Value
	}
	maps.DeleteFunc(results, func(key, value string) bool { return key[0] == 'z' || value == "0" || value == "" })
	return results
}

// The program is deployed with another grace after every few records. The results must be those of a program with a very long grace,
// which gets only the records that were in time. A record is not in time if any grace so far has closed its window.
func TestTheGraceChanges(t *testing.T) {
	slow.Extra(t)
	for name, c := range graceCases() {
		t.Run(name, func(t *testing.T) {
			for seed := range slow.Size[uint64](1, 3) {
				random := rand.New(rand.NewPCG(seed, 0))
				graces := []int{0, 2, 7, 25, 40}
				grace := graces[random.IntN(len(graces))]
				d, reference := streamtest.New(t, c.topology(grace)), streamtest.New(t, c.topology(200))
				now := 50
				closed := 0
				late := 0
				history := []string{fmt.Sprint("grace ", grace)}
				lacks := map[string]int{} // the hopping windows that had closed when a record came for the next one
				for n := range 80 {
					if n > 0 && random.IntN(6) == 0 {
						grace = graces[random.IntN(len(graces))]
						if err := d.Deploy(c.topology(grace)); err != nil {
							t.Fatal(err)
						}
						d.Commit()
						closed = max(closed, now-grace)
						history = append(history, fmt.Sprint("grace ", grace))
					}
					when := now + random.IntN(4)
					if n > 0 && random.IntN(2) == 0 {
						when = now - random.IntN(20)
					}
					now = max(now, when)
					closed = max(closed, now-grace)
					key := string("ab"[random.IntN(2)])
					value := fmt.Sprint(key, string("lr"[random.IntN(2)]), n)
					at := time.Unix(0, 0).Add(time.Duration(when) * c.unit)
					history = append(history, fmt.Sprint(value, "@", when))
					d.Input(lines).Send(key, value, at)
					last := when // the last moment of its last window
					if c.size > 0 {
						last = when - when%c.advance + c.size - 1
					}
					if last < closed {
						late++
						continue
					}
					reference.Input(lines).Send(key, value, at)
					if end := last + 1 - c.advance; c.advance < c.size && end <= closed {
						lacks[fmt.Sprint(key, " ", (end-c.size)*1000, " ", end*1000)]++
					}
				}
				got, want := c.results(t, d), c.results(t, reference)
				for window, records := range lacks {
					var all int
					_, _ = fmt.Sscan(want[window], &all)
					want[window] = fmt.Sprint(all - records)
					if all == records {
						delete(want, window)
					}
				}
				if !maps.Equal(got, want) || len(want) == 0 {
					t.Errorf("got  %v\nwant %v", got, want)
				}
				if dropped := d.Dropped("counts", "late") + d.Dropped("counts", "window-closed"); dropped != late {
					t.Errorf("%d records were counted as dropped, want %d", dropped, late)
				}
				if c.late && len(d.Output(graceLate).Read()) != late {
					t.Errorf("Late has not got all %d late records", late)
				}
				if t.Failed() {
					t.Fatalf("seed %d: %s", seed, strings.Join(history, ", "))
				}
			}
		})
	}
}

// The clock of the windows stands still after the grace was raised. That must neither expire windows early, nor bring any back.
func TestALongerGraceKeepsTheRetention(t *testing.T) {
	counts := func(grace, retention time.Duration) *topology.Topology {
		top := topology.New()
		top.From(lines).GroupByKey().Window(topology.Tumbling(10*time.Second).Grace(grace)).Count("counts", topology.Retention(retention))
		return top
	}
	d := streamtest.New(t, counts(0, 100*time.Second))
	for second := 0; second <= 150; second += 10 {
		d.Input(lines).Send("a", "", at(second))
	}
	store := func() []streamtest.Entry[string, int64] {
		return d.WindowStore("counts", serde.String, serde.Int64).All()
	}
	before := store()
	for _, retention := range []time.Duration{100 * time.Second, time.Hour} {
		if err := d.Deploy(counts(80*time.Second, retention)); err != nil {
			t.Fatal(err)
		}
		d.Input(lines).Send("a", "", at(60))
		if after := store(); len(before) != 10 || !slices.Equal(before, after) {
			t.Errorf("retention %v: the store has\n%v, but had\n%v", retention, after, before)
		}
	}
}

// The limit 0 is the way to empty a suppression. An update that still waits must not come after a later one of its key.
func TestSuppressionGetsTheLimitZero(t *testing.T) {
	in := topology.NewTopic("in", serde.String, serde.String)
	out := topology.NewTopic("out", serde.String, serde.String)
	version := func(limit time.Duration) *topology.Topology {
		top := topology.New()
		top.From(in).ToTable("rows").Suppress("calm", topology.UntilTimeLimit(limit)).To(out)
		return top
	}
	d := streamtest.New(t, version(time.Minute))
	d.Input(in).Send("a", "old", time.UnixMilli(1000))
	if err := d.Deploy(version(0)); err != nil {
		t.Fatal(err)
	}
	d.Input(in).Send("a", "new", time.UnixMilli(2000))
	d.Input(in).Send("b", "other", time.UnixMilli(100_000))
	var got []string
	for _, r := range d.Output(out).Read() {
		got = append(got, r.Value)
	}
	slices.Sort(got)
	if !slices.Equal(got, []string{"new", "other"}) {
		t.Errorf("the updates are %q", got)
	}
}
