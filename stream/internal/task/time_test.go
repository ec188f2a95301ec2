package task_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

const ms = time.Millisecond

type stream = topology.Stream[string, string]

func topic(name string) topology.Topic[string, string] {
	return topology.NewTopic(name, serde.String, serde.String)
}

// event is a record of the topics "events" or "rows". Its value is "<key>/<id>". The key of the record is something else,
// so that every topology needs a repartition.
type event struct {
	topic      string
	partition  int32
	key, value string
	// reached is the greatest time of its partition so far.
	at, reached int64
}

func keyOf(value string) string { key, _, _ := strings.Cut(value, "/"); return key }

// endOfInput is the time of the last record of each partition, which closes all windows.
const endOfInput = 100_000

// generate returns the input in the order that ordered operators must see. Partitions have different rates, many equal
// times, and disorder. Partitions from used on get no records.
func generate(random *rand.Rand, used int32) (all []event) {
	for _, name := range []string{"rows", "events"} {
		for n := range used {
			pace, reached := 5+random.Int64N(40), int64(0)
			for now := int64(100); now < 1000; now += random.Int64N(pace) {
				key, at := fmt.Sprint("k", random.IntN(5)), now/2*2
				if random.IntN(4) == 0 {
					at -= random.Int64N(40)
				}
				reached = max(reached, at)
				all = append(all, event{name, n, key, fmt.Sprint(key, "/", len(all)), at, reached})
			}
			all = append(all, event{name, n, "", "end", endOfInput, endOfInput})
		}
	}
	slices.SortStableFunc(all, func(a, b event) int { return cmp.Compare(a.reached, b.reached) })
	return all
}

// timeCase is an operator that depends on time, and a batch computation of its results that knows nothing of tasks.
type timeCase struct {
	build func(events, rows func() *stream) *stream
	batch func(input []event) []string
}

const grace = 15

func only(input []event, topic string) []event {
	return slices.DeleteFunc(slices.Clone(input), func(e event) bool { return e.topic != topic })
}

// punctual returns the events that are not late for sessions, sliding windows and joins, by key and time.
func punctual(input []event) map[string][]event {
	byKey := map[string][]event{}
	for _, e := range input {
		if e.at+grace >= e.reached {
			byKey[e.key] = append(byKey[e.key], e)
		}
	}
	for _, list := range byKey {
		slices.SortFunc(list, func(a, b event) int { return cmp.Compare(a.at, b.at) })
	}
	return byKey
}

func describe(counts *topology.Table[topology.WindowedKey[string], int64]) *stream {
	return topology.Map(counts.Stream(), func(k topology.WindowedKey[string], n int64) (string, string) {
		return k.Key, fmt.Sprint(k.Key, " ", k.Window.Start, " ", n)
	}).WithKeySerde(serde.String).WithValueSerde(serde.String)
}

func windows(w topology.Windows) func(events, _ func() *stream) *stream {
	return func(events, _ func() *stream) *stream {
		return describe(topology.Count("n", events().GroupByKey().Window(w.Grace(grace*ms)), topology.OnWindowClose()))
	}
}

type window struct {
	key   string
	start int64
}

func countFixed(input []event, size, advance int64) map[window]int {
	counts := map[window]int{}
	for _, e := range only(input, "events") {
		for start := e.at / advance * advance; start > e.at-size; start -= advance {
			if e.reached < start+size+grace {
				counts[window{e.key, start}]++
			}
		}
	}
	return counts
}

func lines(counts map[window]int) (out []string) {
	for w, n := range counts {
		out = append(out, fmt.Sprint(w.key, " ", w.start, " ", n))
	}
	return out
}

func countSessions(input []event) map[window]int {
	counts := map[window]int{}
	for key, list := range punctual(only(input, "events")) {
		start := list[0].at
		for i, e := range list {
			if i > 0 && e.at-list[i-1].at > 20 {
				start = e.at
			}
			counts[window{key, start}]++
		}
	}
	return counts
}

func pair(a, b string) string { return a + "+" + b }

// lookUp joins each event with the last row of its key, after fold has turned that row into a value.
func lookUp(input []event, fold func(before string, row event) string) (out []string) {
	table := map[string]string{}
	for _, e := range input {
		if e.topic == "rows" {
			table[e.key] = fold(table[e.key], e)
		} else if row, found := table[e.key]; found {
			out = append(out, pair(e.value, row))
		}
	}
	return out
}

var timeCases = map[string]timeCase{
	"hopping": {windows(topology.Hopping(60*ms, 20*ms)), func(input []event) []string { return lines(countFixed(input, 60, 20)) }},
	"session": {windows(topology.Session(20 * ms)), func(input []event) []string { return lines(countSessions(input)) }},
	"sliding": {windows(topology.Sliding(30 * ms)), func(input []event) []string {
		counts := map[window]int{}
		for key, list := range punctual(only(input, "events")) {
			for _, e := range list {
				for _, start := range []int64{e.at - 30, e.at + 1} {
					outside := func(o event) bool { return o.at < start || o.at > start+30 }
					if n := len(slices.DeleteFunc(slices.Clone(list), outside)); n > 0 {
						counts[window{key, start}] = n
					}
				}
			}
		}
		return lines(counts)
	}},
	"suppressed": {func(events, _ func() *stream) *stream {
		counts := topology.Count("n", events().GroupByKey().Window(topology.Tumbling(50*ms).Grace(grace*ms)))
		return describe(counts.Suppress("final", topology.UntilWindowCloses()))
	}, func(input []event) []string { return lines(countFixed(input, 50, 50)) }},
	"late records": {func(events, _ func() *stream) *stream {
		group := events().GroupByKey().Window(topology.Tumbling(50 * ms).Grace(grace * ms))
		return topology.Late(group, topology.Count("n", group))
	}, func(input []event) (out []string) {
		for _, e := range only(input, "events") {
			if e.reached >= e.at/50*50+50+grace {
				out = append(out, e.value)
			}
		}
		return out
	}},
	"rollup without grace": {func(events, _ func() *stream) *stream {
		all := topology.GroupBy("all", windows(topology.Tumbling(50*ms))(events, nil), serde.String, func(string) string { return "all" })
		return describe(topology.Count("windows", all.Window(topology.Tumbling(200*ms)), topology.OnWindowClose()))
	}, func(input []event) []string {
		counts := map[window]int{}
		for w := range countFixed(input, 50, 50) {
			counts[window{"all", w.start / 200 * 200}]++
		}
		return lines(counts)
	}},
	"rollup in the same task": {func(events, _ func() *stream) *stream {
		counts := topology.Count("n", events().GroupByKey().Window(topology.Tumbling(50*ms).Grace(grace*ms)))
		final := counts.Suppress("final", topology.UntilWindowCloses()).Stream()
		again := topology.Count("again", final.GroupByKey().Window(topology.Tumbling(50*ms)), topology.OnWindowClose())
		return topology.Map(again.Stream(), func(k topology.WindowedKey[topology.WindowedKey[string]], _ int64) (string, string) {
			return "", fmt.Sprint(k.Key.Key, " ", k.Start, " 1")
		}).WithKeySerde(serde.String)
	}, func(input []event) []string {
		counts := countFixed(input, 50, 50)
		for w := range counts {
			counts[w] = 1
		}
		return lines(counts)
	}},
	"state of a processor": {func(events, rows func() *stream) *stream {
		history := topology.NewKeyValueStore("history", serde.String, serde.String)
		updates := topology.ProcessValues(rows(), topology.ValuesProcessor[string, string, string]{
			Stores: []topology.ProcessorStore{history},
			Process: func(c *topology.ProcessorContext, r *topology.Record[string, string], forward func(string) error) error {
				before, _, err := history.Get(c, r.Key)
				return errors.Join(err, history.Put(c, r.Key, pair(before, r.Value)), forward(pair(before, r.Value)))
			},
		})
		return topology.JoinTable(events(), topology.ToTable("table", updates.WithValueSerde(serde.String).Repartition("updates")), pair)
	}, func(input []event) []string {
		return lookUp(input, func(before string, row event) string { return pair(before, row.value) })
	}},
	"windows behind calls": {func(events, _ func() *stream) *stream {
		return windows(topology.Tumbling(50*ms))(func() *stream {
			echo := func(_ context.Context, r *topology.Record[string, string]) (string, error) { return r.Value, nil }
			return topology.MapValuesAsync("calls", events(), echo).WithValueSerde(serde.String).Repartition("called")
		}, nil)
	}, func(input []event) []string { return lines(countFixed(input, 50, 50)) }},
	"table": {func(events, rows func() *stream) *stream {
		return topology.JoinTable(events(), topology.ToTable("table", rows()), pair)
	}, func(input []event) []string {
		return lookUp(input, func(_ string, row event) string { return row.value })
	}},
	"updates of an aggregate": {func(events, rows func() *stream) *stream {
		updates := topology.Reduce("history", rows().GroupByKey(), pair).Stream().Repartition("updates")
		return topology.JoinTable(events(), topology.ToTable("table", updates), pair)
	}, func(input []event) []string {
		return lookUp(input, func(before string, row event) string { return strings.TrimPrefix(pair(before, row.value), "+") })
	}},
	"streams": {func(events, rows func() *stream) *stream {
		return topology.LeftJoinStreams("join", events(), rows(), topology.Within(10*ms).Grace(grace*ms), func(a, b string, _ bool) string { return pair(a, b) })
	}, func(input []event) (out []string) {
		rows := punctual(only(input, "rows"))
		for key, list := range punctual(only(input, "events")) {
			for _, e := range list {
				partners := slices.DeleteFunc(slices.Clone(rows[key]), func(r event) bool { return max(r.at-e.at, e.at-r.at) > 10 })
				if len(partners) == 0 {
					partners = []event{{}}
				}
				for _, r := range partners {
					out = append(out, pair(e.value, r.value))
				}
			}
		}
		return out
	}},
	"waiting": {func(events, rows func() *stream) *stream {
		joined, unmatched := topology.JoinTableWithin("waiting", events(), topology.ToTable("table", rows()), time.Hour, pair)
		return joined.Merge(unmatched)
	}, func(input []event) (out []string) {
		table := map[string]string{}
		for _, e := range slices.Backward(only(input, "rows")) {
			table[e.key] = e.value // the first row, for the events before it
		}
		for _, e := range input {
			if e.topic == "rows" {
				table[e.key] = e.value
			} else if table[e.key] != "" {
				out = append(out, pair(e.value, table[e.key]))
			}
		}
		return out
	}},
	"distinct": {func(events, _ func() *stream) *stream { return events().Distinct("seen", 70*ms) }, func(input []event) (out []string) {
		until := map[string]int64{}
		for _, e := range only(input, "events") {
			if e.reached >= until[e.key] {
				out, until[e.key] = append(out, e.value), e.reached+70
			}
		}
		return out
	}},
	"time-to-live": {func(events, rows func() *stream) *stream {
		return topology.JoinTable(events(), topology.ToTable("table", rows(), topology.TTL(50*ms)), pair)
	}, func(input []event) (out []string) {
		table := map[string]event{}
		for _, e := range input {
			if e.topic == "rows" {
				table[e.key] = e
			} else if row, found := table[e.key]; found && e.reached < row.at+50 {
				out = append(out, pair(e.value, row.value))
			}
		}
		return out
	}},
}

// topologyOf puts hops repartitions in front of each input of a case. The last one groups by the key in the value.
func topologyOf(c timeCase, hops func() int) *topology.Topology {
	top := topology.New()
	input := func(name string) func() *stream {
		return func() *stream {
			s := topology.From(top, topic(name)).Filter(func(v string) bool { return v != "end" })
			for hop := range hops() - 1 {
				s = topology.SelectKey(s, func(v string) string { return fmt.Sprint(hop, v) }).Repartition(fmt.Sprint(name, hop))
			}
			return topology.SelectKey(s, keyOf).Repartition(name + "-by-key")
		}
	}
	topology.To(c.build(input("events"), input("rows")).WithValueSerde(serde.String), topic("out"))
	return top
}

func (w *world) send(e event) {
	w.write(partition{e.topic, e.partition}, plan.Record{Key: []byte("any"), Value: []byte(e.value), Timestamp: e.at})
}

func (w *world) expect(want []string) {
	w.t.Helper()
	slices.Sort(want)
	got := w.values("out")
	missing := slices.DeleteFunc(slices.Clone(want), func(s string) bool { return slices.Contains(got, s) })
	wrong := slices.DeleteFunc(slices.Clone(got), func(s string) bool { return slices.Contains(want, s) })
	if !slices.Equal(got, want) {
		w.t.Errorf("%d results, want %d\nmissing: %q\nwrong: %q", len(got), len(want), missing, wrong)
	}
}

// Final results depend only on the input: not on the speed of tasks, their commits and crashes, the size of caches and of
// sorters, or on whether the input is a backlog.
func TestResultsEqualTheBatch(t *testing.T) {
	for name, c := range timeCases {
		for seed := range uint64(slow.Size(3, 9)) {
			pace := []string{"backlog", "live", "backlog with an empty partition"}[seed%3]
			t.Run(fmt.Sprint(name, "/", pace, "/", seed), func(t *testing.T) {
				random := rand.New(rand.NewPCG(seed, 32))
				w := newWorld(t, topologyOf(c, func() int { return 1 + random.IntN(3) }), random)
				used, wait := int32(partitions), time.Second
				if seed%3 == 2 {
					used, wait = partitions-1, 2*idleTime
					w.settle(2 * idleTime) // all partitions are idle when the backlog arrives
				}
				input := generate(random, used)
				for i, e := range input {
					for pace == "live" && i > 0 && e.reached > input[i-1].reached && random.IntN(30) > 0 {
						w.step()
					}
					w.send(e)
				}
				for range random.IntN(3000) {
					w.step()
				}
				w.settle(wait)
				want := c.batch(slices.DeleteFunc(input, func(e event) bool { return e.value == "end" }))
				if w.expect(want); len(want) == 0 && name != "late records" || w.surprises > 0 {
					t.Errorf("%d results, and %d records out of order or for closed windows", len(want), w.surprises)
				}
			})
		}
	}
}

// A task that is stuck is not idle, however long that takes, and although it was idle before.
func TestBacklogIsNeverIdleness(t *testing.T) {
	for _, name := range []string{"hopping", "table"} {
		t.Run(name, func(t *testing.T) {
			random := rand.New(rand.NewPCG(1, 32))
			w := newWorld(t, topologyOf(timeCases[name], func() int { return 2 }), random)
			w.settle(2 * idleTime)
			input := generate(random, partitions)
			for _, e := range input {
				w.send(e)
			}
			w.settle(time.Hour, w.tasks[1])
			w.expect(nil)
			w.settle(time.Second)
			w.expect(timeCases[name].batch(slices.DeleteFunc(input, func(e event) bool { return e.value == "end" })))
		})
	}
}

// If only one partition gets records, a join waits for a moment, and a window for the idle time. Then nothing is written.
func TestQuietPartitionsDelayResults(t *testing.T) {
	one := func() int { return 1 }
	join := newWorld(t, topologyOf(timeCases["table"], one), rand.New(rand.NewPCG(1, 1)))
	join.send(event{topic: "events", value: "k/order", at: 20})
	join.send(event{topic: "rows", value: "k/price", at: 10})
	join.settle(200 * ms)
	join.expect([]string{"k/order+k/price"})

	w := newWorld(t, topologyOf(timeCases["suppressed"], one), rand.New(rand.NewPCG(1, 1)))
	w.send(event{topic: "events", value: "k/1", at: 10})
	w.send(event{topic: "events", value: "k/2", at: 70})
	w.settle(0)
	w.settle(idleTime - 2*time.Second)
	w.expect(nil)
	w.settle(2 * time.Second)
	w.expect([]string{"k 0 1"})
	written := fmt.Sprint(w.log, w.committed)
	if w.settle(time.Hour); fmt.Sprint(w.log, w.committed) != written {
		t.Error("an idle app has written something")
	}
	w.send(event{topic: "events", partition: 1, value: "k/3", at: 20})
	if w.settle(time.Second); w.surprises != 1 {
		t.Errorf("%d records have found their window closed, want 1", w.surprises)
	}
}

// One record from the future does no harm, although a filter no longer keeps it from moving time. A table that changes
// seldom is still joined by the times of its rows.
func TestJumpsOfTime(t *testing.T) {
	const month = 31 * 24 * 3600_000
	w := newWorld(t, topologyOf(timeCases["suppressed"], func() int { return 1 }), rand.New(rand.NewPCG(1, 1)))
	for n := range int32(partitions) {
		for _, e := range []event{{value: "k/1", at: 10}, {value: "end", at: 100 * month}, {value: "k/2", at: 20}, {value: "end", at: 100}} {
			e.topic, e.partition = "events", n
			w.send(e)
			w.settle(0)
		}
	}
	w.expect([]string{"k 0 6"})

	top := topology.New()
	joined := topology.JoinTable(topology.From(top, topic("events")), topology.ToTable("table", topology.From(top, topic("rows"))), pair)
	topology.To(joined, topic("out"))
	w = newWorld(t, top, rand.New(rand.NewPCG(1, 1)))
	var want []string
	for n := range int64(9) {
		if n%3 == 0 {
			w.send(event{topic: "rows", value: fmt.Sprint("quarter ", n/3), at: n * month})
		}
		if n == 4 {
			w.send(event{topic: "events", value: "wrong clock", at: 100 * month})
			want = append(want, "wrong clock+quarter 1")
		}
		w.send(event{topic: "events", value: fmt.Sprint(n), at: n * month})
		want = append(want, fmt.Sprint(n, "+quarter ", n/3))
	}
	w.settle(time.Second)
	w.expect(want)
}

// A table that was imported after the events is found by all of them. Its later rows take their turn, also after a restart.
func TestLoadFirst(t *testing.T) {
	for seed := range uint64(4) {
		top := topology.New()
		byKey := func(name string, opts ...topology.SourceOption) *stream {
			s := topology.From(top, topic(name), opts...)
			if seed%2 == 0 {
				return s
			}
			return topology.SelectKey(s, keyOf).Repartition(name)
		}
		topology.To(topology.JoinTable(byKey("events"), topology.ToTable("table", byKey("rows", topology.LoadFirst())), pair), topic("out"))
		w := newWorld(t, top, rand.New(rand.NewPCG(seed, 1)))
		w.send(event{topic: "events", value: "k/1", at: 10})
		w.send(event{topic: "rows", value: "k/replaced", at: 500})
		w.send(event{topic: "rows", value: "k/imported", at: 500})
		w.settle(time.Second)
		w.send(event{topic: "rows", value: "k/changed", at: 600})
		w.send(event{topic: "events", value: "k/2", at: 20})
		w.send(event{topic: "events", value: "k/3", at: 700})
		w.look()
		for _, p := range w.tasks {
			w.start(p)
		}
		w.settle(time.Second)
		if w.expect([]string{"k/1+k/imported", "k/2+k/imported", "k/3+k/changed"}); w.surprises > 0 {
			t.Errorf("%d records were out of order", w.surprises)
		}
	}
}

// A sub-topology that feeds itself must not wait for itself, and its windows still get a watermark.
func TestSubTopologyThatFeedsItself(t *testing.T) {
	random := rand.New(rand.NewPCG(2, 32))
	top := topology.New()
	events := topology.From(top, topic("events")).Filter(func(v string) bool { return v != "end" })
	regrouped := topology.SelectKey(events, keyOf).Repartition("by-key")
	joined := topology.LeftJoinTable(regrouped, topology.ToTable("table", events), func(v, _ string, _ bool) string { return v })
	topology.To(timeCases["hopping"].build(func() *stream { return joined }, nil), topic("out"))
	w := newWorld(t, top, random)
	input := only(generate(random, partitions), "events")
	for _, e := range input {
		w.send(e)
	}
	for range 2000 {
		w.step()
	}
	w.settle(0)
	w.expect(timeCases["hopping"].batch(slices.DeleteFunc(input, func(e event) bool { return e.value == "end" })))
}

// A task whose windows will close by the clock is not idle, so the windows behind it wait for its results.
func TestResultsOfTheClockAreNotLate(t *testing.T) {
	top := topology.New()
	own := topology.From(top, topic("events")).GroupByKey().Window(topology.Tumbling(50 * ms))
	first := describe(topology.Count("n", own, topology.OnWindowCloseOrIdle(10*idleTime)))
	all := topology.GroupBy("all", first, serde.String, func(string) string { return "all" })
	topology.To(describe(topology.Count("windows", all.Window(topology.Tumbling(200*ms)), topology.OnWindowClose())), topic("out"))
	w := newWorld(t, top, rand.New(rand.NewPCG(1, 1)))
	w.send(event{topic: "events", at: 10})
	w.send(event{topic: "events", partition: 1, at: 20})
	w.send(event{topic: "events", partition: 1, at: 1000})
	w.settle(5 * idleTime)
	w.expect(nil)
	w.settle(20 * idleTime)
	w.expect([]string{"all 0 2"})
}

// Users do not see the stamps of repartition topics, and their own headers are never taken for stamps or markers.
func TestHeadersPassARepartition(t *testing.T) {
	top := topology.New()
	topology.To(topology.From(top, topic("events")).Repartition("plain").Repartition("sorted").Distinct("seen", ms).Repartition("last"), topic("out"))
	w := newWorld(t, top, rand.New(rand.NewPCG(1, 1)))
	headers := plan.Marker{Watermark: plan.Watermark{Time: 5}, Writers: 1}.Headers()
	w.write(partition{"events", 0}, plan.Record{Timestamp: 1, Headers: headers})
	w.write(partition{"events", 0}, plan.Record{Timestamp: 1})
	w.settle(time.Second)
	var got [][]plan.Header
	for n := range int32(partitions) {
		for _, r := range w.log[partition{"out", n}] {
			got = append(got, r.Headers)
		}
	}
	if want := [][]plan.Header{headers, nil}; !reflect.DeepEqual(got, want) {
		t.Errorf("headers %q, want %q", got, want)
	}
}
