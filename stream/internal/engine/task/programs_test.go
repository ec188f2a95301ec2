package task_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/topology"
)

// event is a record of the topic "events" or "rows". Most values are "<key>/<id>".
type event struct {
	Topic     string
	Partition int32
	Value     string
	At        int64
}

// endOfInput is the time of the records "end", which close all windows.
const endOfInput = 100_000

func keyOf(value string) string { key, _, _ := strings.Cut(value, "/"); return key }

// randomInput returns records for the first partitions of both topics, by the times of their partitions. Some are late.
func randomInput(seed uint64, used int32) (all []event) {
	random := rand.New(rand.NewPCG(seed, 32))
	reached := map[event]int64{}
	for _, name := range []string{"rows", "events"} {
		for n := range used {
			pace, latest := 5+random.Int64N(40), int64(0)
			for now := int64(100); now < 1000; now += random.Int64N(pace) {
				e := event{name, n, fmt.Sprint("k", random.IntN(5), "/", len(all)), now / 2 * 2}
				if random.IntN(4) == 0 {
					e.At -= random.Int64N(40)
				}
				latest = max(latest, e.At)
				all = append(all, e)
				reached[e] = latest
			}
			end := event{name, n, "end", endOfInput}
			all = append(all, end, end) // the second one confirms the step
			reached[end] = endOfInput
		}
	}
	slices.SortStableFunc(all, func(a, b event) int { return cmp.Compare(reached[a], reached[b]) })
	return all
}

// undisturbed returns the results of a run in which no task is stuck. Package generate compares such runs with the model.
func undisturbed(t *testing.T, top *topology.Topology, input []event) []string {
	t.Helper()
	w := newWorld(t, top, rand.New(rand.NewPCG(1, 1)))
	for _, e := range input {
		w.send(e)
	}
	w.settle(3 * idleTime)
	if len(w.values("out")) == 0 || w.surprises > 0 {
		t.Fatalf("an undisturbed run has %d results and %d records out of order", len(w.values("out")), w.surprises)
	}
	return w.values("out")
}

// describe turns each count into the text "<key> <start of its window> <count>".
func describe(counts *topology.WindowedTable[string, int64]) *stream {
	return counts.Stream().Map(func(k topology.WindowedKey[string], n int64) (string, string) {
		return k.Key, fmt.Sprint(k.Key, " ", k.Window.Start, " ", n)
	})
}

// These are arguments of byKey.

func finalCounts(events, _ func() *stream) *stream { return describe(countWindows(events())) }

func lookUp(events, rows func() *stream) *stream {
	return events().JoinTable(rows().ToTable("table"), pair)
}

func windowsOfWindows(events, _ func() *stream) *stream {
	return describe(sumUp("second", countWindows(events()), 200*ms, topology.OnWindowClose()))
}

func delayedLookUp(events, rows func() *stream) *stream {
	delayed := events().Delay("delayed", func(r *topology.Record[string, string]) time.Time { return r.Time.Add(25 * ms) })
	return lookUp(func() *stream { return delayed.SelectKey(keyOf).Repartition("again") }, rows)
}
