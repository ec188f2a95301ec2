// Package timecase generates topologies whose results depend on time, together with input and the results that a batch
// computation finds for it. docs/concepts/time.md promises that an app finds the same, however it is run. The same cases check that
// for tasks alone, in simulated clusters, and with real processes.
//
// A topology reads the topics "events" and "rows", and writes "out":
//
//	events -> repartition -> stage -> repartition -> stage -> repartition -+-> operator -> out
//	rows   -> repartition -------------------------------------------------+
//
// It has up to two stages. All keys and values are strings, and all times are a few milliseconds after the epoch.
package timecase

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

const ms = time.Millisecond

type (
	stream = topology.Stream[string, string]
	record = topology.Record[string, string]
)

// Event is a record of the topic "events" or "rows".
type Event struct {
	Topic     string
	Partition int32
	// Key is the key after the first repartition, and Value is "<key>/<id>". The key of the record does not matter.
	Key, Value string
	// At is the event time in milliseconds, and Reached the greatest event time of its partition so far.
	At, Reached int64
}

// KeyOf returns the key that is in the value of an event.
func KeyOf(value string) string { key, _, _ := strings.Cut(value, "/"); return key }

const (
	// maxDisorder is more than the grace of the operators, so some records are late.
	maxDisorder = 40
	// end is the value of the last record of each partition.
	end = "end"
	// EndOfInput is the time of that record, which closes all windows.
	EndOfInput = 100_000
)

// Case is a topology with its input.
type Case struct {
	// Stages are the names of the stages, and Operator is a key of [Operators].
	Stages   []string
	Operator string
	// Input is in the order that ordered operators must see. If a test writes each record only after the one before it, no
	// record comes after its turn, however long the pauses are.
	Input []Event
}

// Generate returns the case of a seed, with input for the first partitions of both topics. Consecutive seeds go through all
// operators.
func Generate(seed uint64, partitions int32) Case {
	random := rand.New(rand.NewPCG(seed, 32))
	operators, names := slices.Sorted(maps.Keys(Operators)), slices.Sorted(maps.Keys(stages))
	random.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return Case{Stages: names[:random.IntN(3)], Operator: operators[seed%uint64(len(operators))], Input: input(random, partitions)}
}

// input returns records for partitions that have different rates, many equal times, and disorder.
func input(random *rand.Rand, partitions int32) (all []Event) {
	for _, name := range []string{"rows", "events"} {
		for n := range partitions {
			pace, reached := 5+random.Int64N(40), int64(0)
			for now := int64(100); now < 1000; now += random.Int64N(pace) {
				key, at := fmt.Sprint("k", random.IntN(5)), now/2*2
				if random.IntN(4) == 0 {
					at -= random.Int64N(maxDisorder)
				}
				reached = max(reached, at)
				all = append(all, Event{name, n, key, fmt.Sprint(key, "/", len(all)), at, reached})
			}
			all = append(all, Event{name, n, "", end, EndOfInput, EndOfInput})
		}
	}
	return inOrder(all)
}

// inOrder sorts events by the time of their partitions, and keeps the order of those with equal times.
func inOrder(all []Event) []Event {
	slices.SortStableFunc(all, func(a, b Event) int { return cmp.Compare(a.Reached, b.Reached) })
	return all
}

// Name describes the topology.
func (c Case) Name() string { return strings.Join(append(slices.Clone(c.Stages), c.Operator), ", ") }

// Topology returns the topology. prefix is put before the names of its three topics.
func (c Case) Topology(prefix string) *topology.Topology {
	return c.TopologyWith(prefix, Operators[c.Operator].Build)
}

// TopologyWith is [Case.Topology] with another operator.
func (c Case) TopologyWith(prefix string, build func(events, rows func() *stream) *stream) *topology.Topology {
	top := topology.New()
	topic := func(name string) topology.Topic[string, string] {
		return topology.NewTopic(prefix+name, serde.String, serde.String)
	}
	read := func(name string, through ...string) func() *stream {
		return func() *stream {
			byKey := func(s *stream, hop int) *stream {
				return s.SelectKey(KeyOf).Repartition(fmt.Sprint(name, "-", hop))
			}
			s := byKey(top.From(topic(name)).Filter(func(v string) bool { return v != end }), 0)
			for i, name := range through {
				s = byKey(stages[name].build(s), i+1)
			}
			return s
		}
	}
	build(read("events", c.Stages...), read("rows")).To(topic("out"))
	return top
}

// Results returns the values that the topic "out" must have in the end, in any order.
func (c Case) Results() []string {
	all := slices.DeleteFunc(slices.Clone(c.Input), func(e Event) bool { return e.Value == end })
	events := only(all, "events")
	for _, name := range c.Stages {
		events = stages[name].batch(events)
	}
	return Operators[c.Operator].Batch(inOrder(append(only(all, "rows"), events...)))
}

// Difference describes how two lists of results differ apart from their order, or returns "".
func Difference(got, want []string) string {
	surplus := map[string]int{}
	for _, value := range got {
		surplus[value]++
	}
	for _, value := range want {
		surplus[value]--
	}
	var missing, wrong []string
	for _, value := range slices.Sorted(maps.Keys(surplus)) {
		if surplus[value] < 0 {
			missing = append(missing, value)
		} else if surplus[value] > 0 {
			wrong = append(wrong, value)
		}
	}
	if len(missing)+len(wrong) == 0 {
		return ""
	}
	const shown = 10
	return fmt.Sprintf("%d results, expected %d; %d are missing: %q; %d are wrong or repeated: %q",
		len(got), len(want), len(missing), missing[:min(len(missing), shown)], len(wrong), wrong[:min(len(wrong), shown)])
}
