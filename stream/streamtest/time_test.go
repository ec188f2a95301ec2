package streamtest_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Behind a repartition, a window waits for all partitions, or until they are idle.
func TestWindowsWaitForAllPartitions(t *testing.T) {
	top := topology.New()
	words := top.From(lines).GroupBy("words", func(line string) string { return line })
	words.Window(topology.Tumbling(time.Minute).Grace(0)).Count("n", topology.OnWindowClose()).To(windowCounts)
	d := streamtest.New(t, top, streamtest.Partitions(4))
	in := d.Input(lines)
	out := d.Output(windowCounts)
	in.Send("a", "word", at(1))
	in.Send("a", "word", at(61))
	in.Send("a", "word", at(2))
	d.Advance(29 * time.Second)
	if got := out.Read(); len(got) != 0 || d.Dropped("n", "late") != 1 {
		t.Errorf("results %v and %d late records, want none and 1", got, d.Dropped("n", "late"))
	}
	d.Advance(time.Second)
	if got := out.Read(); len(got) != 1 || got[0].Value != 1 {
		t.Errorf("results %v, want one count of 1", got)
	}
}

// More records wait for their turn than fit into memory, so the task reads its repartition topic several times.
func TestSortingBeyondTheMemory(t *testing.T) {
	top := topology.New()
	all := top.From(eventsTopic).SelectKey(func(string) string { return "all" }).Repartition("all")
	all.JoinTable(top.From(rowsTopic).ToTable("rows"), func(v, _ string) string { return v }).To(resultsTopic)
	s := newScenario(t, top, streamtest.Partitions(3), streamtest.ManualCommit(), streamtest.CacheBytes(0))
	s.Driver.Input(rowsTopic).Send("all", "row", atSecond(0))
	var want []string
	for n := range 500 {
		s.events.Send(fmt.Sprint(n), fmt.Sprint(n), atSecond(n))
		want = append(want, fmt.Sprint(n))
	}
	s.expect(want...)
}

// A later task must not sort the results of a processor with state into another order.
func TestSortingKeepsTheOrderOfEvents(t *testing.T) {
	top := topology.New()
	commands := top.From(eventsTopic).SelectKey(func(string) string { return "all" }).Repartition("commands")
	counter := topology.NewKeyValueStore("counter", serde.String, serde.Int64)
	commands.ProcessValues(topology.ValuesProcessor[string, string, string]{
		Stores: []topology.ProcessorStore{counter},
		Process: func(c *topology.ProcessorContext, r *topology.Record[string, string], forward func(string) error) error {
			n, _, err := counter.Get(c, r.Key)
			return errors.Join(err, counter.Put(c, r.Key, n+1), forward(fmt.Sprintf("%03d", n)))
		},
	}).Repartition("events").ToTable("last").To(resultsTopic)
	s := newScenario(t, top, streamtest.Partitions(3), streamtest.ManualCommit(), streamtest.CacheBytes(0))
	for n := range 30 {
		s.events.Send(fmt.Sprint(n), "count", atSecond(n))
	}
	s.Commit()
	var got []string
	for _, r := range s.results.Read() {
		got = append(got, r.Value)
	}
	if len(got) != 30 || !slices.IsSorted(got) {
		t.Errorf("events %v", got)
	}
}
