package schedule_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
	"github.com/leatlog/leat/topology"
)

const idleTime = 30 * time.Second

func at(ms int64, key, value string) plan.Record {
	return plan.Record{Key: []byte(key), Value: []byte(value), Timestamp: ms}
}

// inOrder returns the values of the first partition of the topic "out".
func inOrder(o *schedule.Outcome) string {
	var list []string
	for _, r := range o.Topics["out"][0] {
		list = append(list, string(r.Value))
	}
	return strings.Join(list, " ")
}

func warns(o *schedule.Outcome, text string) bool {
	return slices.ContainsFunc(o.Warnings, func(w string) bool { return strings.Contains(w, text) })
}

// start starts apps on a calm schedule.
func start(t *testing.T, partitions map[string]int32, p *plan.Physical, chain ...*plan.Physical) *schedule.World {
	t.Helper()
	w, err := schedule.NewWorld(p, partitions, 1, schedule.Options{Calm: true, Chain: chain})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		w.Close()
		if w.Err() != nil {
			t.Error(w.Err())
		}
	})
	w.Start()
	return w
}

func expect(t *testing.T, w *schedule.World, want string) {
	t.Helper()
	if got := inOrder(&w.Outcome); got != want {
		t.Fatalf("the output is %q, want %q", got, want)
	}
}

func TestVersionThatIsBehindInItsPartition(t *testing.T) {
	slow.Extra(t)
	for _, c := range []struct {
		name, key, want string
		disorder        time.Duration
		reported        bool
	}{
		{"declared", "tea", "new", 2 * time.Millisecond, false},
		{"too short", "tea", "old", time.Millisecond, true},
		{"not declared", "tea", "old", 0, true},
		{"of a key that no join has needed", "rum", "old", 0, false},
	} {
		p := build(t, func(top *topology.Topology) {
			prices := top.From(topic("prices"), topology.Disorder(c.disorder)).ToVersionedTable("price", time.Hour)
			top.From(topic("orders")).JoinTable(prices, func(_, price string) string { return price }).To(topic("out"))
		})
		in := schedule.Input{Records: map[string][][]plan.Record{
			"prices": {{at(0, "tea", "old"), at(12, "milk", "any"), at(10, c.key, "new")}}, "orders": {{at(10, "tea", "order")}},
		}}
		for seed := range uint64(30) {
			o, err := schedule.Run(p, in, seed, schedule.Options{Calm: seed == 0})
			if err != nil {
				t.Fatal(err)
			}
			reported := warns(o, "topology.Disorder") // after a crash, the table no longer knows which keys were looked up
			got := inOrder(o)
			wrongWarning := reported != c.reported && (seed == 0 || c.key == "tea")
			if got != c.want || wrongWarning {
				t.Fatalf("%s: got %q and the warnings %q, want %q (%s)", c.name, got, o.Warnings, c.want, o.Schedule)
			}
		}
	}
}

func TestRecordsWaitForTheirBoundOrForIdleness(t *testing.T) {
	w := start(t, map[string]int32{"in": 1, "out": 1}, build(t, func(top *topology.Topology) {
		top.From(topic("in"), topology.Disorder(3*time.Millisecond)).To(topic("out"))
	}))
	write := func(times ...int64) {
		for _, ms := range times {
			w.Write("in", 0, at(ms, "k", fmt.Sprint(ms)))
		}
		w.Settle(time.Second)
	}
	write(10, 14, 12)
	expect(t, w, "10")
	write(20, 18)
	expect(t, w, "10 12 14")
	if len(w.Warnings) > 0 {
		t.Fatalf("warnings: %q", w.Warnings)
	}
	write(15)
	expect(t, w, "10 12 14 15")
	if len(w.Warnings) != 1 || !warns(&w.Outcome, "a Disorder that is 2ms longer") {
		t.Fatalf("a record beyond the bound has the warnings %q", w.Warnings)
	}
	w.Settle(idleTime)
	expect(t, w, "10 12 14 15 18 20")
	write(19)
	if w.OutOfOrder != 1 {
		t.Errorf("%d records count as out of order after the partition was idle, want 1", w.OutOfOrder)
	}
	expect(t, w, "10 12 14 15 18 20 19")
}

// The records that wait are in no store, so the task has to find out again which ones it has processed.
func TestSortingSurvivesCrashes(t *testing.T) {
	p := build(t, func(top *topology.Topology) {
		top.From(topic("in"), topology.Disorder(7*time.Millisecond)).To(topic("out"))
	})
	var records []plan.Record
	var want []string
	for n := range int64(64) {
		records, want = append(records, at(n^7, "k", fmt.Sprint(n^7))), append(want, fmt.Sprint(n))
	}
	for seed := range slow.Rounds[uint64](20, 100) {
		o, err := schedule.Run(p, schedule.Input{Records: map[string][][]plan.Record{"in": {records}}}, seed, schedule.Options{Pace: schedule.Pace(seed % 2)})
		if err != nil {
			t.Fatal(err)
		}
		if got := inOrder(o); got != strings.Join(want, " ") || len(o.Warnings) > 0 {
			t.Fatalf("got %s and the warnings %q (%s)", got, o.Warnings, o.Schedule)
		}
	}
}

// copies returns an app that moves all records of a topic to one key.
func copies(t *testing.T, from string, to topology.Topic[string, string]) *plan.Physical {
	return build(t, func(top *topology.Topology) {
		top.From(topic(from)).SelectKey(func(string) string { return "k" }).To(to)
	})
}

func sorts(t *testing.T) *plan.Physical {
	return build(t, func(top *topology.Topology) { top.From(topic("between")).InOrder().To(topic("out")) })
}

func TestReaderFollowsAWriterThatCatchesUp(t *testing.T) {
	slow.Extra(t)
	in := schedule.Input{Records: map[string][][]plan.Record{"in": make([][]plan.Record, 4)}}
	var want []string
	for n := range int64(90) { // one partition stays empty
		in.Records["in"][n%3] = append(in.Records["in"][n%3], at(n, "any", fmt.Sprint(n)))
		want = append(want, fmt.Sprint(n))
	}
	silent := topology.NewTopic("between", topic("").Key, topic("").Value, topology.WithoutTimeHeader())
	for seed := range uint64(40) {
		for _, between := range []topology.Topic[string, string]{topic("between"), silent} {
			o, err := schedule.Run(copies(t, "in", between), in, seed, schedule.Options{Chain: []*plan.Physical{sorts(t)}, Calm: between == silent})
			if err != nil {
				t.Fatal(err)
			}
			written := o.Topics["between"][0]
			if len(written) != len(want) || plan.HasHandover(written[0].Headers) == (between == silent) {
				t.Fatalf("the writer has written %d records, the first with the headers %q", len(written), written[0].Headers)
			}
			if got := inOrder(o); (got == strings.Join(want, " ")) == (between == silent) || o.OutOfOrder+o.BehindPromise > 0 {
				t.Fatalf("got %s, with %d records out of order and the warnings %q (%s)", got, o.OutOfOrder, o.Warnings, o.Schedule)
			}
		}
	}
}

func TestChainDoesNotWaitForTheIdleTime(t *testing.T) {
	w := start(t, map[string]int32{"in": 2, "between": 1, "out": 1}, copies(t, "in", topic("between")), sorts(t))
	w.Settle(0)
	w.Write("in", 0, at(1, "any", "a"))
	w.Settle(0)
	expect(t, w, "a")
	w.Write("in", 1, at(2, "any", "b"))
	w.Settle(0)
	expect(t, w, "a b")

	// The writer's offsets show when it has finished a backlog.
	writeBacklogs(w)
	if n := len(w.Topics["out"][0]); n != 3002 || w.OutOfOrder > 0 {
		t.Errorf("the reader has %d of 3002 records, and %d were out of order", n, w.OutOfOrder)
	}
}

func writeBacklogs(w *schedule.World) {
	for round := range int64(3) {
		for n := range int64(1000) {
			w.Write("in", int32(n%2), at(10+1000*round+n, "any", "c"))
		}
		w.Settle(0)
	}
}

// A delay's records aren't in any topic, so the reader has only the busy writer's watermark to go by.
func TestChainWaitsForABusyWriterThatHoldsRecords(t *testing.T) {
	delays := build(t, func(top *topology.Topology) {
		due := func(r *topology.Record[string, string]) time.Time { return r.Time.Add(time.Millisecond) }
		top.From(topic("in")).Delay("delay", due).To(topic("between"))
	})
	w := start(t, map[string]int32{"in": 2, "between": 1, "out": 1}, delays, sorts(t))
	w.Settle(0)
	writeBacklogs(w)
	written := len(w.Topics["between"][0])
	if n := len(w.Topics["out"][0]); n < 1980 || n == written || w.OutOfOrder > 0 {
		t.Errorf("the reader has %d of %d records, and %d were out of order: want all that the writer has promised, and no more", n, written, w.OutOfOrder)
	}
}

func TestBrokenPromisesAreCounted(t *testing.T) {
	handedOver := func(ms, watermark, timestamp int64) plan.Record {
		r := at(timestamp, "k", fmt.Sprint(ms))
		r.Headers = []plan.Header{{Key: plan.HeaderHandover, Value: (&plan.Handover{Time: ms, Watermark: watermark}).Append(nil, ms)}}
		return r
	}
	for name, c := range map[string]struct {
		second plan.Record
		want   string
		// broken counts the records behind the writer's own promise.
		broken, outOfOrder int
	}{
		"one writer":                             {handedOver(30, 10, 30), "15 20 30", 0, 0},
		"an app that is reset":                   {handedOver(30, 25, 30), "20 15 30", 1, 0},
		"another producer":                       {at(30, "k", "30"), "20 30 15", 0, 1},
		"a header that is copied to a later one": {handedOver(12, 10, 30), "20 12 15", 0, 1},
	} {
		in := schedule.Input{Records: map[string][][]plan.Record{"between": {{handedOver(20, 10, 20), c.second, handedOver(15, 10, 15)}}}}
		o, err := schedule.Run(sorts(t), in, 0, schedule.Options{Calm: true})
		if err != nil {
			t.Fatal(err)
		}
		if got := inOrder(o); got != c.want || o.BehindPromise != c.broken || o.OutOfOrder != c.outOfOrder {
			t.Errorf("%s: got %q, with %d behind the promise and %d out of order, want %+v", name, got, o.BehindPromise, o.OutOfOrder, c)
		}
	}
}

// The first app hands the result of a window over with the time from which windows are still open. A lookup must not go back that far.
func TestResultOfAWindowMeetsOtherInputsAtItsTimestamp(t *testing.T) {
	second := build(t, func(top *topology.Topology) {
		prices := top.From(topic("prices")).ToTable("price")
		top.From(topic("last")).JoinTable(prices, func(sale, price string) string { return sale + ":" + price }).To(topic("out"))
	})
	in := schedule.Input{Records: map[string][][]plan.Record{
		"sales":  {{at(110, "tea", "a"), at(150, "tea", "b"), at(270, "tea", "c"), at(400, "tea", "d")}},
		"prices": {{at(0, "tea", "1"), at(140, "tea", "2"), at(160, "tea", "3"), at(260, "tea", "4"), at(280, "tea", "5")}},
	}}
	for _, throughTable := range []bool{false, true} {
		first := build(t, func(top *topology.Topology) {
			last := top.From(topic("sales")).GroupByKey().Window(topology.Tumbling(100*time.Millisecond).Grace(0)).Last("last", topology.OnWindowClose()).DropWindow()
			if throughTable {
				last = last.ToTable("latest").Stream()
			}
			last.To(topic("last"))
		})
		o, err := schedule.Run(first, in, 1, schedule.Options{Calm: true, Chain: []*plan.Physical{second}})
		switch {
		case err != nil:
			t.Fatal(err)
		case throughTable && !warns(o, "combine the inputs in that app"):
			t.Errorf("behind a table: %q, with the warnings %q", inOrder(o), o.Warnings)
		case !throughTable && (inOrder(o) != "b:2 c:4" || len(o.Warnings) > 0):
			t.Errorf("got %q, with the warnings %q", inOrder(o), o.Warnings)
		}
	}
}
