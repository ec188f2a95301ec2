package timecase

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Operator is an operator that depends on time.
type Operator struct {
	// Build adds the operator to a topology. events and rows add the inputs that it needs.
	Build func(events, rows func() *stream) *stream
	// Batch computes its results from the input in the defined order. It knows nothing of tasks and watermarks.
	Batch func(input []Event) []string
}

const grace = 15

func only(input []Event, topic string) []Event {
	return slices.DeleteFunc(slices.Clone(input), func(e Event) bool { return e.Topic != topic })
}

// punctual returns the events that are not late for sessions, sliding windows and joins, by key and time.
func punctual(input []Event) map[string][]Event {
	byKey := map[string][]Event{}
	for _, e := range input {
		if e.At+grace >= e.Reached {
			byKey[e.Key] = append(byKey[e.Key], e)
		}
	}
	for _, list := range byKey {
		slices.SortFunc(list, func(a, b Event) int { return cmp.Compare(a.At, b.At) })
	}
	return byKey
}

// Describe turns each count into the text "<key> <start of its window> <count>".
func Describe(counts *topology.WindowedTable[string, int64]) *stream {
	return counts.Stream().Map(func(k topology.WindowedKey[string], n int64) (string, string) {
		return k.Key, fmt.Sprint(k.Key, " ", k.Window.Start, " ", n)
	})
}

func windows(w topology.Windows) func(events, _ func() *stream) *stream {
	return func(events, _ func() *stream) *stream {
		return Describe(events().GroupByKey().Window(w.Grace(grace*ms)).Count("n", topology.OnWindowClose()))
	}
}

type window struct {
	key   string
	start int64
}

func countFixed(input []Event, size, advance int64) map[window]int {
	counts := map[window]int{}
	for _, e := range only(input, "events") {
		for start := e.At / advance * advance; start > e.At-size; start -= advance {
			if e.Reached < start+size+grace {
				counts[window{e.Key, start}]++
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

func countSessions(input []Event) map[window]int {
	counts := map[window]int{}
	for key, list := range punctual(only(input, "events")) {
		start := list[0].At
		for i, e := range list {
			if i > 0 && e.At-list[i-1].At > 20 {
				start = e.At
			}
			counts[window{key, start}]++
		}
	}
	return counts
}

func lengthOf(value string) string { return fmt.Sprint(len(value)) }

func pair(a, b string) string { return a + "+" + b }

// lookUp joins each event with the last row of its key, after fold has turned that row into a value.
func lookUp(input []Event, fold func(before string, row Event) string) (out []string) {
	table := map[string]string{}
	for _, e := range input {
		if e.Topic == "rows" {
			table[e.Key] = fold(table[e.Key], e)
		} else if row, found := table[e.Key]; found {
			out = append(out, pair(e.Value, row))
		}
	}
	return out
}

// Operators has the operators by name.
var Operators = map[string]Operator{
	"hopping": {windows(topology.Hopping(60*ms, 20*ms)), func(input []Event) []string { return lines(countFixed(input, 60, 20)) }},
	"combined before the repartition": {func(events, _ func() *stream) *stream {
		byLength := events().GroupBy("by-length", lengthOf).Window(topology.Hopping(100*ms, 40*ms).Grace(grace * ms))
		return Describe(byLength.Count("n", topology.OnWindowClose()))
	}, func(input []Event) []string {
		input = slices.Clone(input)
		for i := range input {
			input[i].Key = lengthOf(input[i].Value)
		}
		return lines(countFixed(input, 100, 40))
	}},
	"session": {windows(topology.Session(20 * ms)), func(input []Event) []string { return lines(countSessions(input)) }},
	"sliding": {windows(topology.Sliding(30 * ms)), func(input []Event) []string {
		counts := map[window]int{}
		for key, list := range punctual(only(input, "events")) {
			for _, e := range list {
				for _, start := range []int64{e.At - 30, e.At + 1} {
					outside := func(o Event) bool { return o.At < start || o.At > start+30 }
					if n := len(slices.DeleteFunc(slices.Clone(list), outside)); n > 0 {
						counts[window{key, start}] = n
					}
				}
			}
		}
		return lines(counts)
	}},
	"final counts": {func(events, _ func() *stream) *stream {
		return Describe(events().GroupByKey().Window(topology.Tumbling(50*ms).Grace(grace*ms)).Count("n", topology.OnWindowClose()))
	}, func(input []Event) []string { return lines(countFixed(input, 50, 50)) }},
	"late records": {func(events, _ func() *stream) *stream {
		group := events().GroupByKey().Window(topology.Tumbling(50 * ms).Grace(grace * ms))
		group.Count("n")
		return group.Late()
	}, func(input []Event) (out []string) {
		for _, e := range only(input, "events") {
			if e.Reached >= e.At/50*50+50+grace {
				out = append(out, e.Value)
			}
		}
		return out
	}},
	"second window without grace": {func(events, _ func() *stream) *stream {
		all := windows(topology.Tumbling(50*ms))(events, nil).GroupBy("all", func(string) string { return "all" })
		return Describe(all.Window(topology.Tumbling(200*ms)).Count("windows", topology.OnWindowClose()))
	}, func(input []Event) []string {
		counts := map[window]int{}
		for w := range countFixed(input, 50, 50) {
			counts[window{"all", w.start / 200 * 200}]++
		}
		return lines(counts)
	}},
	"second window in the same task": {func(events, _ func() *stream) *stream {
		counts := events().GroupByKey().Window(topology.Tumbling(50*ms).Grace(grace*ms)).Count("n", topology.OnWindowClose())
		again := counts.Stream().GroupByKey().Window(topology.Tumbling(50*ms)).Count("again", topology.OnWindowClose())
		return again.Stream().Map(func(k topology.WindowedKey[topology.WindowedKey[string]], _ int64) (string, string) {
			return "", fmt.Sprint(k.Key.Key, " ", k.Start, " 1")
		})
	}, func(input []Event) []string {
		counts := countFixed(input, 50, 50)
		for w := range counts {
			counts[w] = 1
		}
		return lines(counts)
	}},
	"second window of a table": {func(events, _ func() *stream) *stream {
		counts := events().GroupByKey().Window(topology.Tumbling(50*ms).Grace(grace*ms)).Count("n", topology.OnWindowClose())
		return Describe(counts.Rewindow(topology.Tumbling(200*ms)).Reduce("sums", func(a, b int64) int64 { return a + b }, topology.OnWindowClose()))
	}, func(input []Event) []string {
		sums := map[window]int{}
		for w, n := range countFixed(input, 50, 50) {
			sums[window{w.key, w.start / 200 * 200}] += n
		}
		return lines(sums)
	}},
	"top of hopping windows": {func(events, _ func() *stream) *stream {
		counts := events().GroupByKey().Window(topology.Hopping(100*ms, 40*ms).Grace(grace*ms)).Count("n", topology.OnWindowClose())
		return counts.Top("top", 2, cmp.Compare).FlatMap(func(w topology.Window, best []topology.KeyValue[string, int64]) (out []topology.KeyValue[string, string]) {
			for _, e := range best {
				out = append(out, topology.KeyValue[string, string]{Key: e.Key, Value: fmt.Sprint(e.Key, " ", w.Start, " ", e.Value)})
			}
			return out
		})
	}, func(input []Event) []string {
		counts, best := countFixed(input, 100, 40), map[window]int{}
		for w, n := range counts {
			better := 0
			for other, m := range counts {
				if other.start == w.start && (m > n || m == n && other.key < w.key) {
					better++
				}
			}
			if better < 2 {
				best[w] = n
			}
		}
		return lines(best)
	}},
	"state of a processor": {func(events, rows func() *stream) *stream {
		history := topology.NewKeyValueStore("history", serde.String, serde.String).SameKeys()
		updates := rows().ProcessValues(topology.ValuesProcessor[string, string, string]{
			Stores: []topology.ProcessorStore{history},
			Process: func(c *topology.ProcessorContext, r *record, forward func(string) error) error {
				before, _, err := history.Get(c, r.Key)
				return errors.Join(err, history.Put(c, r.Key, pair(before, r.Value)), forward(pair(before, r.Value)))
			},
		})
		return events().JoinTable(updates.Repartition("updates").ToTable("table"), pair)
	}, func(input []Event) []string {
		return lookUp(input, func(before string, row Event) string { return pair(before, row.Value) })
	}},
	"table": {func(events, rows func() *stream) *stream {
		return events().JoinTable(rows().ToTable("table"), pair)
	}, func(input []Event) []string {
		return lookUp(input, func(_ string, row Event) string { return row.Value })
	}},
	"updates of an aggregate": {func(events, rows func() *stream) *stream {
		updates := rows().GroupByKey().Reduce("history", pair).Stream().Repartition("updates")
		return events().JoinTable(updates.ToTable("table"), pair)
	}, func(input []Event) []string {
		return lookUp(input, func(before string, row Event) string { return strings.TrimPrefix(pair(before, row.Value), "+") })
	}},
	"streams": {func(events, rows func() *stream) *stream {
		return events().LeftJoin("join", rows(), topology.Within(10*ms).Grace(grace*ms), func(a, b string, _ bool) string { return pair(a, b) })
	}, func(input []Event) (out []string) {
		rows := punctual(only(input, "rows"))
		for key, list := range punctual(only(input, "events")) {
			for _, e := range list {
				partners := slices.DeleteFunc(slices.Clone(rows[key]), func(r Event) bool { return max(r.At-e.At, e.At-r.At) > 10 })
				if len(partners) == 0 {
					partners = []Event{{}}
				}
				for _, r := range partners {
					out = append(out, pair(e.Value, r.Value))
				}
			}
		}
		return out
	}},
	"waiting": {func(events, rows func() *stream) *stream {
		joined, unmatched := events().JoinTableWithin("waiting", rows().ToTable("table"), time.Hour, pair)
		return joined.Merge(unmatched)
	}, func(input []Event) (out []string) {
		table := map[string]string{}
		for _, e := range slices.Backward(only(input, "rows")) {
			table[e.Key] = e.Value // the first row, for the events before it
		}
		for _, e := range input {
			if e.Topic == "rows" {
				table[e.Key] = e.Value
			} else if table[e.Key] != "" {
				out = append(out, pair(e.Value, table[e.Key]))
			}
		}
		return out
	}},
	"records": {func(events, _ func() *stream) *stream { return events() }, func(input []Event) (out []string) {
		for _, e := range only(input, "events") {
			out = append(out, e.Value)
		}
		return out
	}},
	"versioned table": {func(events, rows func() *stream) *stream {
		return events().JoinTable(rows().ToVersionedTable("table", time.Hour), pair)
	}, func(input []Event) (out []string) {
		for i, e := range input {
			var version *Event
			for _, row := range only(input[:i], "rows") {
				if row.Key == e.Key && row.At <= e.At && (version == nil || row.At >= version.At) {
					version = &row
				}
			}
			if e.Topic == "events" && version != nil {
				out = append(out, pair(e.Value, version.Value))
			}
		}
		return out
	}},
	"two streams in a processor": {processPair, func(input []Event) []string {
		return lookUp(input, func(_ string, row Event) string { return row.Value })
	}},
	"timers": {reportSilence, func(input []Event) (out []string) {
		last := map[string]Event{}
		for _, e := range only(input, "events") {
			if before, found := last[e.Key]; found && before.At+silence < e.Reached {
				out = append(out, before.Value)
			}
			last[e.Key] = e
		}
		for _, e := range last {
			out = append(out, e.Value)
		}
		return out
	}},
	"time-to-live": {func(events, rows func() *stream) *stream {
		return events().JoinTable(rows().ToTable("table", topology.TTL(50*ms)), pair)
	}, func(input []Event) (out []string) {
		table := map[string]Event{}
		for _, e := range input {
			if e.Topic == "rows" {
				table[e.Key] = e
			} else if row, found := table[e.Key]; found && e.Reached < row.At+50 {
				out = append(out, pair(e.Value, row.Value))
			}
		}
		return out
	}},
}

// processPair is a join with a table, written as a processor.
func processPair(events, rows func() *stream) *stream {
	table, out := topology.NewKeyValueStore("table", serde.String, serde.String).SameKeys(), topology.NewOutput("pairs", serde.String, serde.String)
	return rows().ProcessPair(events(), topology.PairProcessor[string, string, string]{
		Stores: []topology.ProcessorStore{table}, Outputs: []topology.ProcessorOutput{out},
		First: func(c *topology.ProcessorContext, r *record) error { return table.Put(c, r.Key, r.Value) },
		Second: func(c *topology.ProcessorContext, r *record) error {
			row, found, err := table.Get(c, r.Key)
			if !found {
				return err
			}
			return out.Forward(c, r.Key, pair(r.Value, row))
		},
	}).Output(out)
}

// silence is longer than the disorder of the input, so no timer is set for the past.
const silence = maxDisorder + 10

// reportSilence emits each event that no other event of its key follows in time.
func reportSilence(events, _ func() *stream) *stream {
	out := topology.NewOutput("silent", serde.String, serde.String)
	timers := topology.NewTimers("silence", serde.String, serde.String, func(c *topology.ProcessorContext, r *record) error {
		return out.Forward(c, r.Key, r.Value)
	}).SameKeys()
	return events().Process(topology.Processor[string, string]{
		Stores: []topology.ProcessorStore{timers}, Outputs: []topology.ProcessorOutput{out},
		Process: func(c *topology.ProcessorContext, r *record) error {
			return timers.Set(c, r.Key, r.Time.Add(silence*ms), r.Value)
		},
	}).Output(out)
}
