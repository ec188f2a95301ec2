package lifecycle_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/source"
)

func TestFailuresAndFencingNeitherLoseNorRepeatRecords(t *testing.T) {
	t.Parallel()
	c := newSourceCluster(t)
	s := newScript(emitEvent("k", "1"))
	var attempts atomic.Int32
	trouble := func(ctx context.Context, _ output) error {
		if s.confirmed.Load() > 1 {
			t.Error("a position was confirmed although its commit has failed")
		}
		switch attempts.Add(1) {
		case 1:
			panic("a bug in the source")
		case 2: // as the next owner would
			return c.client.Fence(ctx, plan.FeedTransactionalID("shop", "orders"), time.Minute)
		}
		return nil
	}
	s.add(together(emitEvent("k", "2"), trouble, emitEvent("k", "3")))
	c.must(c.runToEnd(copyStream(s)))
	s.add(emitEvent("k", "4"))
	c.must(c.runToEnd(copyStream(s)))
	c.want(c.outputValues(), "1 2 3 4")
	if attempts.Load() < 3 || s.confirmed.Load() != 3 {
		t.Errorf("position %d is confirmed after %d attempts", s.confirmed.Load(), attempts.Load())
	}
}

func TestJoinsInAllProcessesWaitForASnapshotAndSurviveAFailover(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newSourceCluster(t)
	var up atomic.Bool
	orders := newScript(emitEvent("a", "1"), emitEvent("b", "2"), emitEvent("c", "3"), emitEvent("d", "4"))
	customers := newScript(emitRow("a", "A"), downUntil(&up), emitRow("b", "B"), emitRow("c", "C"), emitRow("d", "D"))
	top := history(orders, customers, 1, topology.Partitions(2))
	processes := []process{c.startAndWait(top), c.startAndWait(top)}
	var owner int
	await.True(t, "both processes have a task, and one reports the outage", func() bool {
		owner = slices.IndexFunc(processes, func(p process) bool { return p.hasProblem(status.FailingSource) })
		return owner >= 0 && len(processes[0].Health().Tasks) == 1 && len(processes[1].Health().Tasks) == 1
	})
	c.want(c.rows(), "")
	up.Store(true)
	await.True(t, "the source recovers", func() bool { return customers.confirmed.Load() == 5 })
	c.must(processes[owner].EndInput(t.Context()))
	c.want(c.rows(), "1A 2B 3C 4D")
	c.must(processes[owner].stop())
	orders.add(emitEvent("d", "5"))
	await.True(t, "the other process takes over", func() bool { return c.rows() == "1A 2B 3C 4D+5D" })
}

func TestWindowsWaitForASourceThatIsDown(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newSourceCluster(t)
	var up atomic.Bool
	top := topology.New()
	fast := top.FromSource("fast", newScript(emitEvent("k", "1"), emit(sourceRecord{Key: "k", Time: lastYear.Add(time.Hour)})))
	slow := top.FromSource("slow", newScript(downUntil(&up), emitEvent("k", "2")))
	fast.Merge(slow).GroupByKey().Window(topology.Tumbling(time.Minute).Grace(0)).Count("counts", topology.OnWindowClose()).Stream().
		Map(func(k topology.WindowedKey[string], n int64) (string, string) { return k.Key, strconv.FormatInt(n, 10) }).To(out)
	p := c.startAndWait(top)
	await.True(t, "the outage is a problem", func() bool { return p.hasProblem(status.FailingSource) })
	up.Store(true)
	await.True(t, "the window closes", func() bool { return c.outputValues() != "" })
	c.want(c.outputValues(), "2")
}

func TestJoinsWaitForASourceThatHangsAfterCatchingUp(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newSourceCluster(t)
	orders := newScript(emitEvent("a", "1"))
	customers := newScript(emit(sourceRecord{Key: "a", Value: "A", Time: lastYear, Snapshot: true}))
	p := c.startAndWait(history(orders, customers, 1))
	await.True(t, "the first order is joined", func() bool { return c.rows() == "1A" })

	var hangs atomic.Bool
	outage, endOutage := context.WithCancel(t.Context())
	defer endOutage()
	hang := func(context.Context, output) error {
		hangs.Store(true)
		<-outage.Done()
		return nil
	}
	customers.add(hang, emit(sourceRecord{Key: "a", Value: "B", Time: lastYear.Add(time.Minute)}))
	await.True(t, "the source hangs", hangs.Load)
	orders.add(emit(sourceRecord{Key: "a", Value: "2", Time: lastYear.Add(time.Hour)}))
	isBehind := func(h report.SourceHealth) bool { return h.Source == "customers" && h.State == report.SourceBehind }
	await.True(t, "the source counts as behind", func() bool { return slices.ContainsFunc(p.Health().Sources, isBehind) })
	endOutage()
	c.must(p.EndInput(t.Context()))
	c.want(c.rows(), "1A+2B")
}

func TestInterruptedReloadKeepsTheTimeOfItsTombstones(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newSourceCluster(t)
	s := newScript(emitRow("a", "A"), emitRow("b", "B"))
	c.must(c.runToEnd(copyTable(s)))
	var failed atomic.Bool
	failOnce := func(_ context.Context, out output) error {
		if failed.Swap(true) {
			return nil
		}
		err := out.Emit(sourceRecord{Key: "b", Time: time.Unix(-1, 0), Snapshot: true})
		if !errors.Is(err, source.ErrBadRecord) {
			t.Errorf("got the error %v, want ErrBadRecord", err)
		}
		return err
	}
	s.add(truncate, emitRow("a", "C"), failOnce, truncate, emitRow("a", "C"), emitRow("b", "D"))
	c.must(c.runToEnd(copyTable(s)))
	c.want(c.rows(), "C D")
	times := map[int64]bool{}
	c.each("shop-orders-source", func(r *plan.Record) {
		if !plan.IsSnapshot(r.Headers) {
			times[r.Timestamp] = true
		}
	})
	if len(times) != 1 {
		t.Errorf("the reload has the timestamps %v, want only one", times)
	}
}

func TestUndecodableInputFollowsTheErrorPolicy(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newSourceCluster(t)
	old := sourceRecord{Key: "old", Time: time.Unix(-1, 0)}
	located := sourceRecord{Time: old.Time, Origin: bytes.NewBufferString("orders.csv:19")}
	s := newScript(emitEvent("k", "1"), garbage, emit(old), emit(located), emitEvent("k", "2"))
	s.finite = true
	letters := topology.DeadLetter("letters")
	c.wantError(c.runToEnd(copyStream(s)), `source "orders": orders.csv:17: not a number`)
	c.wantError(c.runToEnd(copyStream(s, topology.OnError(letters.PauseAfter(1)))), "paused after 1 records")
	c.must(c.runToEnd(copyStream(s, topology.OnError(letters))))
	c.want(c.outputValues(), "1 2")
	var origins []string
	c.each("letters", func(r *plan.Record) {
		_, added := plan.SplitDeadLetter(r.Headers)
		origin, _, _ := strings.Cut(string(added[plan.HeaderError]), ": ")
		origins = append(origins, origin)
	})
	c.want(strings.Join(origins, ", "), "orders.csv:17, the record with key old, orders.csv:19")
}

func TestSourceCanAddAdviceToAnErrorOfItsOutput(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newSourceCluster(t)
	s := newScript(func(ctx context.Context, out output) error {
		return fmt.Errorf("%w; fix the export", garbage(ctx, out))
	})
	s.finite = true
	c.wantError(c.runToEnd(copyStream(s)), "fix the export")
}

// retaining is a source that leaves a slot behind.
type retaining struct {
	*script
	slot string
}

func (r retaining) Leftover(string) (id, advice string) { return r.slot, "drop slot " + r.slot }

func TestRemovedSourceIsReportedUntilItIsCleanedUp(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newSourceCluster(t)
	slots := map[string]string{"kept": "a", "sibling": "a", "last": "b"}
	program := func(names ...string) *topology.Topology {
		top := topology.New()
		for _, name := range names {
			top.FromSource[string, string](name, retaining{newScript(emitEvent("k", name)), slots[name]}).To(out)
		}
		return top
	}
	c.must(c.runToEnd(program("kept", "sibling", "last")))
	p := c.startAndWait(program("kept"))
	await.True(t, "the slot is reported", func() bool { return p.hasProblem(status.SourceWarning) })
	removed := slices.DeleteFunc(p.Health().Sources, func(h report.SourceHealth) bool { return h.State != report.SourceRemoved })
	if len(removed) != 1 || !strings.Contains(removed[0].Warning, "drop slot b") {
		t.Fatalf("got the removed sources %+v", removed)
	}
	_, topics, _ := strings.Cut(removed[0].Warning, "leat topic delete ")
	c.must(c.client.DeleteTopics(t.Context(), strings.Fields(topics)...))
	await.True(t, "the warning ends", func() bool { return !p.hasProblem(status.SourceWarning) })
}

func TestClearDeletesCommittedAndUncommittedRows(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newSourceCluster(t)
	s := newScript(emitRow("a", "A"))
	c.must(c.runToEnd(copyTable(s)))
	s.add(together(emitRow("b", "B"), truncate, emitRow("c", "C")), truncate, emitRow("d", "D"))
	c.must(c.runToEnd(copyTable(s)))
	c.want(c.rows(), "D")
	marked := ""
	c.each("shop-orders-source", func(r *plan.Record) {
		if plan.IsSnapshot(r.Headers) {
			marked += string(r.Key)
		}
	})
	c.want(marked, "a")
	c.each("out", func(r *plan.Record) {
		if len(plan.WithoutHandover(r.Headers)) > 0 {
			t.Errorf("the output has the headers %v", r.Headers)
		}
	})
}

func TestRetentionDeletesOnlyProcessedRecords(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newSourceCluster(t)
	s := newScript(emitEvent("k", "1"))
	var up atomic.Bool
	var attempts atomic.Int32
	top := topology.New(topology.OnError(topology.Retry(topology.Unlimited, 10*time.Millisecond)))
	top.FromSource("orders", s, topology.Retention(time.Millisecond)).MapValues(func(v string) string {
		if !up.Load() {
			attempts.Add(1)
			panic("not yet")
		}
		return v
	}).To(out)
	start := func() int64 {
		return get(c.client.ListOffset(t.Context(), client.Partition{Topic: "shop-orders-source"}, client.EarliestOffset))(t)
	}
	c.startAndWait(top)
	await.True(t, "the record has waited for much longer than its retention", func() bool { return attempts.Load() >= 6 })
	if start() != 0 {
		t.Fatal("an unprocessed record was deleted")
	}
	up.Store(true)
	await.True(t, "the processed record is deleted", func() bool { return start() > 0 })
	c.want(c.outputValues(), "1")
}

func TestLocalInputIsNeverIgnored(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newSourceCluster(t)
	top := copyStream(&script{local: true})
	processes := []process{c.startAndWait(top), c.startAndWait(top)}
	failed := func(p process) bool { return p.State() == stream.Failed }
	await.True(t, "one process fails", func() bool { return slices.ContainsFunc(processes, failed) })
	c.wantError(processes[slices.IndexFunc(processes, failed)].stop(), "run one process at a time")
}
