package stream_test

import (
	"context"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/topology"
)

// stuckApp is an app whose versions can fail on the value "x". Its input is a single partition.
type stuckApp struct {
	*cluster
	in, counts, letters string
	written             int64
}

func newStuckApp(t *testing.T) *stuckApp {
	t.Parallel()
	c := newCluster(t)
	return &stuckApp{cluster: c, in: c.topic("in", 1), counts: c.topic("counts", 1), letters: c.topic("letters", 1)}
}

// release describes a version of a stuckApp. It counts all values, and concatenates them unless letters is 0.
type release struct {
	// counts and letters are the stores' versions.
	counts, letters int
	// isBroken makes the concatenation panic. hasOwnTopic gives it a separate repartition topic.
	isBroken, hasOwnTopic bool
	// emitsUpdates writes each of the concatenation's updates.
	emitsUpdates bool
}

func (a *stuckApp) program(r release) *topology.Plan {
	return planOf(a.t, func(from func(string) texts) {
		all := func(string) string { return "all" }
		in := from(a.in)
		grouped := in.GroupBy("shared", all)
		grouped.Count("counts", topology.Version(max(1, r.counts))).
			MapValues(func(n int64) string { return strconv.FormatInt(n, 10) }).To(textTopic(a.counts))
		if r.letters == 0 {
			return
		}
		if r.hasOwnTopic {
			grouped = in.GroupBy("own", all)
		}
		letters := grouped.Aggregate("letters", func(letters, v string) string {
			if r.isBroken && v == "x" {
				panic("broken")
			}
			return letters + v
		}, topology.Version(r.letters))
		if r.emitsUpdates {
			letters.Stream().To(textTopic(a.letters))
		} else {
			letters.To(textTopic(a.letters))
		}
	})
}

func (a *stuckApp) write(values string) {
	for v := range strings.SplitSeq(values, "") {
		a.written++
		a.produce(a.in, row("k", v, a.written))
	}
}

// getStuck runs a broken release, and stops it with "x" and "b" in flight.
func (a *stuckApp) getStuck(r release) {
	r.isBroken = true
	a.write("axb")
	app := a.start(a.program(r), nil)
	a.awaitOffset(a.in, a.written)
	app.stoppedWithoutDrain()
}

// deployOnly runs a release until it has read the input, and stops it without a drain.
func (a *stuckApp) deployOnly(r release) {
	recorded := len(a.manifests())
	app := a.start(a.program(r), nil)
	await.True(a.t, "the release has taken over", func() bool { return len(a.manifests()) > recorded })
	a.awaitOffset(a.in, a.written)
	app.stoppedWithoutDrain()
}

func (a *stuckApp) runToEnd(p *topology.Plan) {
	a.t.Helper()
	app := a.start(p, nil)
	app.reach(stream.Running)
	if err := app.EndInput(a.t.Context()); err != nil {
		a.t.Fatal(err)
	}
	app.stopped()
}

// finish runs a release over one more record, and checks that its stores include each record once.
func (a *stuckApp) finish(r release, letters string) {
	a.t.Helper()
	a.write("z")
	a.runToEnd(a.program(r))
	a.expectLast(a.counts, strconv.FormatInt(a.written, 10))
	if r.letters > 0 {
		a.expectLast(a.letters, letters)
	}
}

func (a *stuckApp) expectLast(topic, want string) {
	a.t.Helper()
	var got string
	for r, err := range stream.Read(a.t.Context(), a.appConfig(), textTopic(topic), stream.UntilEnd()) {
		if err != nil {
			a.t.Fatal(err)
		}
		got = r.Value
	}
	if got != want {
		a.t.Fatalf("topic %s ends with %q, want %q", topic, got, want)
	}
}

func TestRollbackOfAStuckVersion(t *testing.T) {
	slow.Test(t)
	for name, hasOwnTopic := range map[string]bool{"shared topic": false, "own topic": true} {
		t.Run(name, func(t *testing.T) {
			a := newStuckApp(t)
			second := release{letters: 1, hasOwnTopic: hasOwnTopic}
			a.getStuck(second)
			a.finish(release{}, "")
			a.finish(second, "axbzz")
		})
	}
}

func TestStuckBranchResumesIfItHasMissedNothing(t *testing.T) {
	slow.Test(t)
	a := newStuckApp(t)
	second := release{letters: 1, hasOwnTopic: true}
	a.getStuck(second)
	a.deployOnly(release{})
	a.finish(second, "axbz")
}

func TestRebuildWithRecordsInFlight(t *testing.T) {
	slow.Test(t)
	for name, next := range map[string]release{
		"one of two stores": {letters: 2},
		"both stores":       {letters: 2, counts: 2},
		"another topic":     {letters: 2, hasOwnTopic: true},
	} {
		t.Run(name, func(t *testing.T) {
			a := newStuckApp(t)
			a.getStuck(release{letters: 1})
			a.finish(next, "axbz")
		})
	}
}

func TestRebuildBesideAStuckVersion(t *testing.T) {
	slow.Test(t)
	a := newStuckApp(t)
	a.write("axb")
	old := a.start(a.program(release{letters: 1, isBroken: true}), nil)
	a.awaitOffset(a.in, a.written)
	fixed := release{letters: 2}
	next := a.start(a.program(fixed), nil)
	await.True(t, "the new process is ready", func() bool { return next.Ready() == nil })
	old.stoppedWithoutDrain()
	next.reach(stream.Running)
	next.stopped()
	a.finish(fixed, "axbz")
}

// The second version is stuck on the same record as the first, so the rebuilt count stays ahead of its topic.
func TestRecordsStayInFlightThroughFurtherChanges(t *testing.T) {
	slow.Test(t)
	a := newStuckApp(t)
	a.getStuck(release{letters: 1})
	stillBroken := release{letters: 1, counts: 2, isBroken: true}
	a.write("c")
	a.deployOnly(stillBroken)

	_, err := admin.Rescale(t.Context(), a.program(stillBroken), a.appConfig(), admin.RescaleOptions{Partitions: 2})
	if err == nil || !strings.Contains(err.Error(), "hasn't finished switching") {
		t.Fatalf("a rescale, which would move the records to other offsets, has returned %v", err)
	}
	dir := filepath.Join(t.TempDir(), "savepoint")
	must(admin.Save(t.Context(), a.appConfig(), dir, admin.SaveOptions{}))(t)
	must(admin.Restore(t.Context(), a.appConfig(), dir, admin.RestoreOptions{}))(t)
	a.finish(release{letters: 2, counts: 2}, "axbcz")
}

func TestRecordsInFlightBlockARebuildThatWouldLoseTheirResults(t *testing.T) {
	slow.Test(t)
	a := newStuckApp(t)
	a.getStuck(release{letters: 1, emitsUpdates: true})
	rebuilt := release{letters: 2, emitsUpdates: true}
	a.refusal(a.program(rebuilt), "first deploy only the fixed function")
	a.finish(release{letters: 1, emitsUpdates: true}, "axbz")
	a.finish(rebuilt, "axbzz")
}

func TestWaitingCallsBlockAnAddedRepartition(t *testing.T) {
	slow.Test(t)
	a := newStuckApp(t)
	program := func(before func(texts) texts, hangsFor string) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			before(from(a.in)).MapValuesAsync("calls", func(ctx context.Context, r *topology.Record[string, string]) (string, error) {
				if r.Value == hangsFor {
					<-ctx.Done()
				}
				return r.Value, ctx.Err()
			}, topology.CallTimeout(time.Hour)).To(textTopic(a.letters))
		})
	}
	unchanged := func(s texts) texts { return s }
	repartitioned := program(func(s texts) texts { return s.Repartition("spread") }, "")
	a.write("ax")
	app := a.start(program(unchanged, "x"), nil)
	a.awaitOffset(a.in, a.written)
	app.stoppedWithoutDrain()
	a.write("z")
	a.refusal(repartitioned, "new records could overtake the waiting ones")

	if err := a.start(program(unchanged, ""), func(cfg *stream.Config) { cfg.Drain = true }).wait(); err != nil {
		t.Fatal(err)
	}
	a.expectLast(a.letters, "x")
	a.runToEnd(repartitioned)
	a.expectLast(a.letters, "z")
}

// countingBy counts a table's rows by their values. The rows have the type V in the repartition topic.
func countingBy[V any](a *stuckApp, wrap func(string) V, counting func()) *topology.Plan {
	return planOf(a.t, func(from func(string) texts) {
		add := func(n int, _ V) int {
			counting()
			return n + 1
		}
		from(a.in).MapValues(wrap).ToTable("rows").GroupBy("by-nothing", func(V) string { return "all" }).
			Aggregate("counts", add, func(n int, _ V) int { return n - 1 }).MapValues(strconv.Itoa).To(textTopic(a.counts))
	})
}

func TestSupersededRecordsNeedNotBeReadable(t *testing.T) {
	slow.Extra(t)
	type (
		former  struct{ Title string }
		current struct{ Title int }
	)
	a := newStuckApp(t)
	a.write("a")
	app := a.start(countingBy(a, func(v string) former { return former{v} }, func() { panic("broken") }), nil)
	a.awaitOffset(a.in, 1)
	app.stoppedWithoutDrain()

	a.produce(a.in, row("other", "b", 2))
	a.runToEnd(countingBy(a, func(v string) current { return current{len(v)} }, func() {}))
	a.expectLast(a.counts, "2")
}

// The rebuild applies the waiting record before an earlier one that is unread. Only the broken version could prevent that.
func TestRecordsInFlightDoNotWaitForUnreadInput(t *testing.T) {
	slow.Test(t)
	a := newStuckApp(t)
	other := a.topic("other", 1)
	program := func(version int) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			updates := from(a.in).Merge(from(other)).ToTable("kept").Stream()
			updates.GroupBy("shared", func(string) string { return "all" }).Aggregate("letters", func(letters, v string) string {
				if version == 1 {
					panic("broken")
				}
				return letters + v
			}, topology.Version(version)).To(textTopic(a.letters))
		})
	}
	a.produce(a.in, row("k", "b", 50))
	app := a.start(program(1), nil)
	a.awaitOffset(a.in, 1)
	app.stoppedWithoutDrain()

	a.produce(a.in, row("k", "c", 60))
	if compared := must(admin.ComparePlan(t.Context(), program(2), a.appConfig()))(t); strings.Contains(compared.String(), "out of order") {
		t.Errorf("with only later input unread: %v", compared)
	}
	a.produce(other, row("k", "a", 4))
	if compared := must(admin.ComparePlan(t.Context(), program(2), a.appConfig()))(t); !strings.Contains(compared.String(), "out of order") {
		t.Errorf("with earlier input unread: %v", compared)
	}
	a.start(program(2), nil)
	a.awaitRows(a.letters, map[string]string{"all": "bac"})
}

// The stuck task reads no more rates, but the orders keep flowing into its repartition topic, so the rebuild includes them.
func TestRebuildLooksUpRowsThatAStuckVersionHasNotRead(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	for name, isRolling := range map[string]bool{"rolling": true, "stopped": false} {
		t.Run(name, func(t *testing.T) {
			if isRolling {
				slow.Test(t)
			}
			r := newRebuilding(t)
			orders, rates := r.topic("orders", 1), r.topic("rates", 1)
			program := func(version int) *topology.Plan {
				add := func(all, priced string) string {
					if version == 1 && priced == "x1" {
						panic("broken")
					}
					return all + priced
				}
				return planOf(t, func(from func(string) texts) {
					priced := from(orders).Repartition("spread").JoinTable(from(rates).ToTable("rates"), concatenate)
					priced.To(textTopic(r.events))
					priced.GroupByKey().Aggregate("all", add, topology.Version(version)).To(textTopic(r.rows))
				})
			}
			r.produce(rates, row("k", "1", 1000), row("k", "2", 4000), row("k", "3", 9000))
			r.produce(orders, row("k", "a", 2000), row("k", "x", 3000), row("k", "b", 5000))
			old := r.start(program(1), func(cfg *stream.Config) { cfg.RestartTask = stream.RestartFor(time.Hour) })
			r.awaitOffset(orders, 3)
			if !isRolling {
				old.stopped()
			}
			r.awaitReady(r.start(program(2), nil))
			if isRolling {
				old.stopped()
			}
			r.produce(orders, row("k", "c", 10_000))
			r.awaitRows(r.rows, map[string]string{"k": "a1x1b2c3"})
			r.expect(r.events, "k=a1 k=b2 k=c3 k=x1")
		})
	}
}
