package main

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type (
	textStream = topology.Stream[string, string]
	record     = topology.Record[string, string]
	counts     = topology.WindowedTable[string, int64]
)

// Records alternate between the input's two partitions. Each record's value is its sequence number.
var (
	input  = topology.NewTopic("input", serde.String, serde.String)
	rows   = topology.NewTopic("rows", serde.String, serde.String)
	output = topology.NewTopic("output", serde.String, serde.String)
)

const (
	// last is the value of a final record in each partition, whose only purpose is to advance time.
	last = "last"
	// start is the first event time, 2020-01-01.
	start = 1_577_836_800_000
	day   = 24 * time.Hour
)

// replay is a test case: a topology and the timing of its input.
type replay struct {
	name  string
	build func(*topology.Topology) *textStream
	// time returns record n's event time, relative to start. end is the time of the final records.
	time func(n int) time.Duration
	end  time.Duration
	// results returns the number of results for a number of records.
	results func(records int) int
}

func inStep(n int) time.Duration { return time.Duration(n) * time.Millisecond }

// skewed puts the second partition ten days ahead, so that all its records wait until the first one ends.
func skewed(n int) time.Duration { return inStep(n) + time.Duration(n%2)*10*day }

func oneEach(records int) int { return records }

func withoutLast(t *topology.Topology) *textStream {
	return t.From(input).Filter(func(v string) bool { return v != last })
}

// inOneTask re-keys records by value, and sends both partitions to a single task.
func inOneTask(s *textStream) *textStream {
	return s.SelectKey(func(v string) string { return v }).Repartition("by-key", topology.Partitions(1))
}

// byNumber gives each record a key of its own.
func byNumber(t *topology.Topology) *textStream { return inOneTask(withoutLast(t)) }

// fewKeys has about a thousand keys, which are the last three digits of the numbers.
func fewKeys(t *topology.Topology) *textStream {
	return inOneTask(withoutLast(t).MapValues(func(v string) string { return v[max(0, len(v)-3):] }))
}

func asText(c *counts) *textStream {
	return c.Stream().Map(func(k topology.WindowedKey[string], n int64) (string, string) {
		return k.Key, strconv.FormatInt(n, 10)
	})
}

func windows(keys func(*topology.Topology) *textStream, w topology.Windows) func(*topology.Topology) *textStream {
	return func(t *topology.Topology) *textStream {
		return asText(keys(t).GroupByKey().Window(w).Count("counts", topology.OnWindowClose()))
	}
}

// timers sets a timer ten days after each record.
func timers(t *topology.Topology) *textStream {
	out := topology.NewOutput("fired", serde.String, serde.String)
	reminders := topology.NewTimers("timers", serde.String, serde.String, func(c *topology.ProcessorContext, r *record) error {
		return out.ForwardRecord(c, r)
	})
	return t.From(input).Process(topology.Processor[string, string]{
		Stores: []topology.ProcessorStore{reminders}, Outputs: []topology.ProcessorOutput{out},
		Process: func(c *topology.ProcessorContext, r *record) error {
			return reminders.Set(c, r.Value, r.Time.Add(10*day), r.Value)
		},
	}).Output(out)
}

// burst is the maximum number of timers that the final records fire at once.
const burst = 1_000_000

var cases = []replay{
	{"large-windows", windows(byNumber, topology.Tumbling(day).Grace(0)), skewed, 20 * day, oneEach},
	{"many-windows", windows(byNumber, topology.Tumbling(time.Millisecond).Grace(0)), skewed, 20 * day, oneEach},
	{"sessions", windows(byNumber, topology.Session(100*time.Millisecond).Grace(0)), skewed, 20 * day, oneEach},
	{"sliding", windows(fewKeys, topology.Sliding(10*time.Millisecond).Grace(0)), skewed, 20 * day, oneEach},
	{"suppress", func(t *topology.Topology) *textStream {
		updates := byNumber(t).GroupByKey().Window(topology.Tumbling(day).Grace(0)).Count("counts")
		return asText(updates.Suppress("final", topology.UntilTimeLimit(day)))
	}, skewed, 20 * day, oneEach},
	{"sorter", func(t *topology.Topology) *textStream { return byNumber(t).InOrder() }, skewed, 20 * day, oneEach},
	{"waiting-join", func(t *topology.Topology) *textStream {
		table := t.From(rows).Repartition("rows-by-key", topology.Partitions(1)).ToTable("table")
		_, unmatched := inOneTask(t.From(input)).JoinTableWithin("waiting", table, 10*day, func(v, _ string) string { return v })
		return unmatched
	}, inStep, 20 * day, oneEach},
	{"ttl", func(t *topology.Topology) *textStream {
		return byNumber(t).ToTable("table", topology.TTL(10*day)).Stream()
	}, inStep, 20 * day, func(records int) int { return 2 * records }}, // each row and its removal
	{"timers", timers, inStep, 10*day + burst*time.Millisecond, func(records int) int { return min(records, burst) }},
}

func caseNamed(name string) (replay, error) {
	if i := slices.IndexFunc(cases, func(c replay) bool { return c.name == name }); i >= 0 {
		return cases[i], nil
	}
	var names []string
	for _, c := range cases {
		names = append(names, c.name)
	}
	return replay{}, fmt.Errorf("there is no case %q: use one of %v", name, names)
}
