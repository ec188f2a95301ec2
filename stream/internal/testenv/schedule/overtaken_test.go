package schedule_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
	"github.com/leatlog/leat/topology"
)

// readersOfBetween write "WINDOW:N" to the topic "out", where N grows with each record in a window of ten seconds.
func readersOfBetween(t *testing.T) map[string]*plan.Physical {
	type events = *topology.Stream[string, string]
	windows := topology.Tumbling(10 * time.Second).Grace(0)
	count := func(in events) {
		in.GroupByKey().Window(windows).Count("counts").Stream().Map(func(k topology.WindowedKey[string], n int64) (string, string) {
			return "k", fmt.Sprint(k.Start/10_000, ":", n)
		}).To(topic("out"))
	}
	return map[string]*plan.Physical{
		"count": build(t, func(top *topology.Topology) { count(top.From(topic("between"))) }),
		"after a repartition": build(t, func(top *topology.Topology) {
			count(top.From(topic("between")).SelectKey(func(string) string { return "other" }).Repartition("by-key"))
		}),
		"reduce": build(t, func(top *topology.Topology) {
			top.From(topic("between")).GroupByKey().Window(windows).Reduce("all", func(a, b string) string { return a + b }).
				Stream().Map(func(k topology.WindowedKey[string], all string) (string, string) {
				return "k", fmt.Sprint(k.Start/10_000, ":", len(all))
			}).To(topic("out"))
		}),
	}
}

// expectOvertaken lets one producer run a minute ahead, and the other one catch up. Each writes a record a second.
func expectOvertaken(t *testing.T, w *schedule.World, fast, slow func(plan.Record)) {
	t.Helper()
	want := map[string]int{}
	write := func(to func(plan.Record), from, until int64) {
		for second := from; second < until; second++ {
			to(at(second*1000, "any", "x"))
			want[fmt.Sprint(second/10)]++
			if second%10 == 9 {
				w.Settle(time.Second)
			}
		}
	}
	write(slow, 0, 15)
	write(fast, 0, 20)
	w.Settle(2 * idleTime)
	write(fast, 20, 80)
	w.Restart()
	slow(at(15_000, "any", "x"))
	want["1"]++
	write(slow, 16, 80)
	slow(at(5000, "any", "x")) // late in its own partition
	w.Settle(2 * idleTime)

	got := map[string]int{}
	for result := range strings.FieldsSeq(inOrder(&w.Outcome)) {
		window, n, _ := strings.Cut(result, ":")
		var count int
		if _, err := fmt.Sscan(n, &count); err != nil {
			t.Fatal(err)
		}
		got[window] = count
	}
	if !maps.Equal(got, want) || w.Closed+w.BehindPromise > 0 {
		t.Errorf("got %v, want %v; dropped %v, warnings %q", got, want, w.Dropped, w.Warnings)
	}
}

func TestUpdatingWindowsAcceptAnUpstreamAppsIdlePartition(t *testing.T) {
	for name, reader := range readersOfBetween(t) {
		t.Run(name, func(t *testing.T) {
			w := start(t, map[string]int32{"in": 2, "between": 1, "out": 1}, copies(t, "in", topic("between")), reader)
			expectOvertaken(t, w, func(r plan.Record) { w.Write("in", 0, r) }, func(r plan.Record) { w.Write("in", 1, r) })
		})
	}
}

func TestUpdatingWindowsAcceptASecondWriter(t *testing.T) {
	for name, reader := range readersOfBetween(t) {
		t.Run(name, func(t *testing.T) {
			partitions := map[string]int32{"east": 1, "west": 1, "between": 1, "out": 1}
			w := start(t, partitions, copies(t, "east", topic("between")), copies(t, "west", topic("between")), reader)
			expectOvertaken(t, w, func(r plan.Record) { w.Write("east", 0, r) }, func(r plan.Record) { w.Write("west", 0, r) })
		})
	}
}

func TestInnerJoinAcceptsAnUpstreamAppsIdlePartition(t *testing.T) {
	joins := build(t, func(top *topology.Topology) {
		pair := func(a, b string) string { return a + b }
		top.From(topic("between")).Join("pairs", top.From(topic("other")), topology.Within(time.Millisecond).Grace(0), pair).To(topic("out"))
	})
	w := start(t, map[string]int32{"in": 2, "between": 1, "other": 1, "out": 1}, copies(t, "in", topic("between")), joins)
	w.Write("in", 1, at(1000, "any", "a"))
	w.Write("in", 1, at(2000, "any", "b"))
	for second := range int64(10) {
		w.Write("in", 0, at(500+second*10_000, "any", "-"))
		w.Write("other", 0, at(3000+second*10_000, "k", fmt.Sprint(second)))
		w.Settle(idleTime)
	}
	w.Write("in", 1, at(3000, "any", "c"))
	w.Settle(idleTime)
	expect(t, w, "c0")
}

// The reader keeps windows only while the writer's idle partition lags.
func TestFirmLagIsHandedOverOnlyWhileAPartitionLags(t *testing.T) {
	w := start(t, map[string]int32{"in": 2, "between": 1}, copies(t, "in", topic("between")))
	lagAfter := func(pause time.Duration, partition int32, ms int64) int64 {
		w.Settle(pause)
		w.Write("in", partition, at(ms, "any", "x"))
		w.Settle(time.Second)
		written := w.Topics["between"][0]
		last := &written[len(written)-1]
		h, ok := plan.HandoverOf(last)
		if !ok || plan.WithoutHandover(last.Headers) != nil {
			t.Fatalf("the headers are %q", last.Headers)
		}
		return h.FirmLag
	}
	for _, ms := range []int64{1000, 2000} {
		lagAfter(0, 0, ms)
		lagAfter(0, 1, ms)
	}
	if lag := lagAfter(0, 0, 9000); lag != 0 {
		t.Errorf("the lag is %d although no partition is idle", lag)
	}
	if lag := lagAfter(2*idleTime, 0, 9000); lag != 7000 {
		t.Errorf("the lag is %d with an idle partition, want 7000", lag)
	}
	lagAfter(0, 1, 9000)
	if lag := lagAfter(time.Second, 0, 9000); lag != 0 {
		t.Errorf("the lag is %d after the partition has caught up", lag)
	}
}

// An app that was reset repeats its output, which must not count twice in the windows that had closed.
func TestRecordBehindTheFirmWatermarkIsLate(t *testing.T) {
	w := start(t, map[string]int32{"between": 1, "out": 1}, readersOfBetween(t)["count"])
	w.Settle(time.Second)
	for _, ms := range []int64{1000, 21_000, 1000} {
		r := at(ms, "k", "x")
		r.Headers, _ = (&plan.Handover{Time: ms, Watermark: ms}).AppendHeaders(nil, nil, ms)
		w.Write("between", 0, r)
	}
	w.Settle(2 * idleTime)
	expect(t, w, "0:1 2:1")
	if w.BehindPromise != 1 || w.Closed != 0 {
		t.Errorf("%d records are behind the promise and %d found their window closed, want 1 and 0", w.BehindPromise, w.Closed)
	}
}
