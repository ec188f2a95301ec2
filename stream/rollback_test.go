package stream_test

import (
	"context"
	"fmt"
	"maps"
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
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

// revenueApp sums orders, whose prices it looks up in a compacted topic. It gets an order every ten minutes. Some are
// malformed, and retention has deleted the first ones.
type revenueApp struct {
	*rebuilding
	prices, hours string
	// orders counts the orders so far, and want has the first version's results for them.
	orders int
	want   map[string]int64
}

// revenueEdit says how a version differs from the first one.
type revenueEdit struct {
	// option goes to both sums. The total then counts in cents.
	option topology.SerdeOption
	// hasReport adds stores and sinks, and hasDistinct removes duplicate orders.
	hasReport, hasDistinct bool
	// crashes makes the total panic, once it is set.
	crashes *atomic.Bool
}

const revenuePrice = 3

var toCents = topology.MigrateFrom(2, serde.JSON[int64](), func(sum int64) int64 { return 100 * sum })

func newRevenueApp(t *testing.T) *revenueApp {
	a := &revenueApp{rebuilding: newRebuilding(t), want: map[string]int64{}}
	a.prices = a.topicWith("prices", 2, map[string]string{"cleanup.policy": "compact"})
	a.hours = a.topic("hours", 1)
	for product := range 4 {
		a.produce(a.prices, row(strconv.Itoa(product), strconv.Itoa(revenuePrice), 0))
	}
	a.order(40)
	return a
}

func (a *revenueApp) order(n int) {
	var records []plan.Record
	for range n {
		r := row(strconv.Itoa(a.orders%4), strconv.Itoa(a.orders), minute(1+10*a.orders))
		if a.orders%7 == 6 {
			r.Value = []byte("malformed")
		} else {
			a.want["all"] += revenuePrice * int64(a.orders)
			a.want[fmt.Sprint(r.Timestamp/time.Hour.Milliseconds())] += revenuePrice * int64(a.orders)
		}
		records = append(records, r)
		a.orders++
	}
	a.produce(a.in, records...)
}

func (a *revenueApp) program(edit revenueEdit) *topology.Plan {
	top := topology.New()
	number := serde.JSON[int64]()
	add := func(sum, n int64) int64 { return sum + n }
	prices := top.From(topology.NewTopic(a.prices, serde.String, number)).ToTable("prices")
	orders := top.From(topology.NewTopic(a.in, serde.String, number), topology.OnError(topology.Skip()))
	if edit.hasDistinct {
		orders = orders.Distinct("seen", time.Minute)
	}
	grouped := orders.JoinTable(prices, func(n, price int64) int64 { return n * price }).GroupBy("all", func(int64) string { return "all" })

	// An earlier deploy has left this option, which must not fire again.
	option := topology.SerdeOption(topology.Version(1).FromNow())
	unit := int64(1)
	if edit.option != nil {
		option = edit.option
		unit = 100
	}
	grouped.Aggregate("total", func(sum, n int64) int64 {
		if edit.crashes != nil && edit.crashes.Load() {
			panic("broken")
		}
		return sum + unit*n
	}, option).To(topology.NewTopic(a.rows, serde.String, number))

	grouped.Window(hourly).Aggregate("hours", add, option, topology.Retention(24*time.Hour)).To(topology.NewTopic(a.hours, revenueHours, number))
	if edit.hasReport {
		grouped.Window(hourly).Count("report", topology.OnWindowClose()).ToSink("reported", &sinktest.Target[topology.WindowedKey[string], int64]{})
		grouped.Count("orders").To(topology.NewTopic(a.events, serde.String, number))
	}
	return must(top.Build())(a.t)
}

var revenueHours = serde.Windowed(serde.String, time.Hour)

// expectFirstVersion checks that the outputs are as if no other version had run.
func (a *revenueApp) expectFirstVersion() {
	a.t.Helper()
	got := map[string]int64{}
	for _, topic := range []string{a.rows, a.hours} {
		err := a.client.ReadCommitted(a.t.Context(), client.Partition{Topic: topic}, 0, client.LatestOffset, func(r *plan.Record) error {
			key := string(r.Key)
			if topic == a.hours {
				key = fmt.Sprint(must(revenueHours.Decode(r.Key))(a.t).Start / time.Hour.Milliseconds())
			}
			delete(got, key)
			if r.Value != nil {
				got[key] = must(strconv.ParseInt(string(r.Value), 10, 64))(a.t)
			}
			return nil
		})
		if err != nil {
			a.t.Fatal(err)
		}
	}
	if !maps.Equal(got, a.want) {
		a.t.Fatalf("the outputs have %v, want %v", got, a.want)
	}
}

// roll replaces a process while orders arrive.
func (a *revenueApp) roll(old *running, edit revenueEdit) *running {
	left := 20
	orderUntil := func(what string, done func() bool) {
		var last time.Time
		await.True(a.t, what, func() bool {
			if left > 0 && time.Since(last) > 100*time.Millisecond {
				left--
				last = time.Now()
				a.order(1)
			}
			return done()
		})
	}
	next := a.start(a.program(edit), nil)
	orderUntil("the next process is ready", func() bool { return next.Ready() == nil })
	left = 10
	old.stop()
	orderUntil("the next version runs", func() bool { return next.State() == stream.Running })
	a.order(8)
	return next
}

// needsDrain is a part of the note for [deploy.RollbackNeedsDrain].
const needsDrain = "with --drain before such a rollback"

func (r *rebuilding) planSays(p *topology.Plan, text string) bool {
	return strings.Contains(must(admin.ComparePlan(r.t.Context(), p, r.appConfig()))(r.t).String(), text)
}

func TestPreviousProgramStarts(t *testing.T) {
	slow.Test(t)
	for name, edit := range map[string]revenueEdit{
		"from now":       {option: topology.Version(2).FromNow()},
		"from retained":  {option: topology.Version(2).FromRetained()},
		"migration":      {option: toCents},
		"further stores": {hasReport: true, hasDistinct: true},
	} {
		t.Run(name, func(t *testing.T) {
			a := newRevenueApp(t)
			a.run(a.program(revenueEdit{}))
			a.expire(4)
			app := a.start(a.program(revenueEdit{}), nil)
			a.awaitReady(app)
			if a.planSays(a.program(edit), deploy.Irreversible) {
				t.Error("the plan says that the deploy can't be undone")
			}
			a.finish(a.roll(a.roll(app, edit), revenueEdit{}))
			a.expectFirstVersion()

			a.order(3)
			a.run(a.program(edit))
		})
	}
}

func TestPreviousProgramStartsAfterACrash(t *testing.T) {
	slow.Test(t)
	t.Run("from now", func(t *testing.T) { undoCrashingVersion(t, topology.Version(2).FromNow()) })
	t.Run("migration", func(t *testing.T) { undoCrashingVersion(t, toCents) })
}

func undoCrashingVersion(t *testing.T, option topology.SerdeOption) {
	a := newRevenueApp(t)
	first := a.program(revenueEdit{hasDistinct: true})
	a.run(first)
	a.expire(4)
	second := revenueEdit{option: option, hasDistinct: true, hasReport: true, crashes: new(atomic.Bool)}
	a.produce(a.in, row("3", "39", minute(391))) // repeats the last order
	a.order(8)
	a.run(a.program(second))

	second.crashes.Store(true)
	a.order(8)
	app := a.start(a.program(second), nil)
	await.True(t, "orders are in flight", func() bool { return a.planSays(first, "records that are left") })
	app.stoppedWithoutDrain()
	if !a.planSays(first, "join the current rows of topic") {
		t.Error("the plan doesn't mention the lookup")
	}
	a.run(first)
	a.expectFirstVersion()

	second.crashes.Store(false)
	a.written(a.events)
	a.run(a.program(second))
	a.expect(a.events, "all=") // the added count starts again
}

func (r *rebuilding) lettersIn(version topology.VersionOption) *topology.Plan {
	return planOf(r.t, func(from func(string) texts) {
		from(r.in).GroupByKey().Reduce("all", concatenate, version).To(textTopic(r.rows))
	})
}

func TestRollbackNeedsTheInputSinceTheDeploy(t *testing.T) {
	r := newRebuilding(t)
	first := r.lettersIn(topology.Version(1))
	r.eachMinute(0, 2)
	r.run(first)
	r.eachMinute(2, 4)
	r.run(r.lettersIn(topology.Version(2).FromNow()))
	r.expire(2)
	if pruned := must(admin.Prune(t.Context(), r.appConfig(), admin.PruneOptions{}))(t); len(pruned.Deleted) > 0 {
		t.Fatalf("the prune has deleted %v", pruned.Deleted)
	}
	if !r.planSays(first, "when this version last ran; reads 2 records") {
		t.Error("the store wouldn't catch up")
	}
	r.expire(3)
	r.refusal(first, "may have lost records that arrived after the deploy")
}

// The second version can't read a record that the rollback then recovers. A later rebuild must not lose it again.
func TestRecoveredRecordsCountAsHistory(t *testing.T) {
	slow.Test(t)
	r := newRebuilding(t)
	first := totaling[onlyCount](r, "old", 1, topology.Version(1))
	r.run(first)
	r.produce(r.in, row("k", "old", minute(1)))
	r.run(totaling[onlyCount](r, "new", 1, topology.Version(2)))
	r.run(first)
	r.expect(r.rows, "all=1")
	r.expectFailure(r.start(totaling[onlyCount](r, "new", 1, topology.Version(3)), nil), "1 records that the app had processed fail")
}

func TestPlanSaysIfADeployCannotBeUndone(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	program := func(version topology.VersionOption) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			from(r.in).MapValuesAsync("call", func(_ context.Context, r *topology.Record[string, string]) (string, error) { return r.Value, nil }).
				GroupByKey().Reduce("all", concatenate, version).To(textTopic(r.rows))
		})
	}
	r.eachMinute(0, 2)
	r.run(program(topology.Version(1)))
	if !r.planSays(program(topology.Version(2).FromNow()), deploy.Irreversible) {
		t.Error("the plan has no warning")
	}
}

// Only the Distinct's snapshot knows that "k" was seen, because retention deletes all records from before the deploy.
func TestRollbackDropsDuplicatesOfDeletedRecords(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	program := func(version topology.VersionOption) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			from(r.in).Distinct("seen", time.Hour).GroupByKey().Reduce("all", concatenate, version).To(textTopic(r.rows))
		})
	}
	r.produce(r.in, row("k", "a", minute(1)))
	r.run(program(topology.Version(1)))
	r.produce(r.in, row("k", "duplicate", minute(2)), row("k", "b", minute(300)))
	r.run(program(topology.Version(2).FromNow()))
	r.expire(1)
	r.written(r.rows)

	r.produce(r.in, row("k", "duplicate", minute(301)))
	r.run(program(topology.Version(1)))
	r.expect(r.rows, "k=ab")
}

func TestRollbackRestoresAKeyedStreamAfterADistinct(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	program := func(version int) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			marked := from(r.in).Distinct("seen", time.Hour).MapValues(func(v string) string { return fmt.Sprint(v, version) }, topology.Version(version))
			marked.GroupByKey().Reduce("all", concatenate).To(textTopic(r.rows))
			marked.To(topology.NewTopic(r.events, serde.String, serde.String, topology.Compacted()))
		})
	}
	for i, version := range []int{1, 2, 1} {
		r.produce(r.in, row("k", "a", minute(1+i)))
		r.run(program(version))
		r.expect(r.rows, fmt.Sprint("k=a", version))
		r.expect(r.events, fmt.Sprint("k=a", version))
	}
}

// crashingTable is an app with a table behind a repartition, and a sum that is derived from the table.
type crashingTable struct {
	*rebuilding
	crashes atomic.Bool
}

func (a *crashingTable) program(table, sum topology.SerdeOption) *topology.Plan {
	return planOf(a.t, func(from func(string) texts) {
		letters := from(a.in).GroupBy("spread", func(string) string { return "k" }).Aggregate("letters", func(all, next string) string {
			if a.crashes.Load() {
				panic("broken")
			}
			return all + next
		}, table)
		add := func(n int, letters string) int { return n + len(letters) }
		subtract := func(n int, letters string) int { return n - len(letters) }
		letters.GroupBy("together", func(string) string { return "all" }).Aggregate("length", add, subtract, sum).
			MapValues(strconv.Itoa).To(textTopic(a.rows))
	})
}

// replaceAfterCrash lets a program get stuck on a record in flight, and then runs the next one.
func (a *crashingTable) replaceAfterCrash(stuck, next *topology.Plan) {
	a.crashes.Store(true)
	a.produce(a.in, row("k", "b", minute(2)))
	app := a.start(stuck, nil)
	await.True(a.t, "the record is in flight", func() bool {
		m := must(plantopic.ReadManifest(a.t.Context(), a.client, a.appConfig().AppID))(a.t)
		return len(must(plantopic.Waiting(a.t.Context(), a.client, m.App, m.DrainablePlaces()))(a.t)) > 0
	})
	app.stoppedWithoutDrain()
	a.crashes.Store(false)
	a.run(next)
}

func TestDerivedTableChangesAfterACrash(t *testing.T) {
	slow.Test(t)
	a := &crashingTable{rebuilding: newRebuilding(t)}
	first := a.program(topology.Version(1), topology.Version(1))
	second := a.program(topology.Version(1), topology.Version(2))
	doubled := a.program(topology.Migrate(2, func(letters string) string { return letters + letters }), topology.Version(1))
	a.produce(a.in, row("k", "a", minute(1)))
	a.run(first)
	if a.planSays(second, needsDrain) {
		t.Errorf("the plan doubts the rollback:\n%v", must(admin.ComparePlan(t.Context(), second, a.appConfig()))(t))
	}
	a.run(second)
	a.replaceAfterCrash(second, first)
	a.expect(a.rows, "all=1 all=2")

	a.expire(1)
	a.replaceAfterCrash(first, doubled)
	a.awaitRows(a.rows, map[string]string{"all": "5"})
}

func TestPlanWarnsOfRollbacksBehindAKeptAggregation(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	program := func(version topology.VersionOption) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			updates := from(r.in).Repartition("spread").GroupByKey().Reduce("kept", concatenate).Stream()
			updates.GroupByKey().Reduce("all", concatenate, version).To(textTopic(r.rows))
		})
	}
	r.eachMinute(0, 2)
	r.run(program(topology.Version(1)))
	second := program(topology.Version(2).FromNow())
	if !r.planSays(second, needsDrain) {
		t.Error("the plan doesn't say that a rollback needs a drain")
	}
	r.expire(1)
	if !r.planSays(second, deploy.Irreversible) {
		t.Error("the plan doesn't say that a rollback needs all input")
	}
}

// joinedTotal is an app that concatenates each key's letters, and can join the result with a name for its first letter.
// Retention has deleted its first records.
type joinedTotal struct {
	*rebuilding
	names   string
	crashes atomic.Bool
}

func newJoinedTotal(t *testing.T, joins bool) *joinedTotal {
	a := &joinedTotal{rebuilding: newRebuilding(t)}
	a.names = a.topicWith("names", 2, map[string]string{"cleanup.policy": "compact"})
	a.produce(a.names, row("a", "-Ann", 0), row("b", "-Bob", 0))
	a.produce(a.in, row("0", "a", minute(1)), row("1", "b", minute(2)))
	a.run(a.program(joins))
	a.expire(2)
	return a
}

func (a *joinedTotal) program(joins bool, options ...topology.TableOption) *topology.Plan {
	firstLetter := func(letters string) string { return letters[:1] }
	addName := func(letters, name string) string {
		if a.crashes.Load() {
			panic("broken")
		}
		return letters + name
	}
	return planOf(a.t, func(from func(string) texts) {
		table := from(a.in).Repartition("spread").GroupByKey().Aggregate("letters", concatenate, options...)
		if joins {
			table = table.JoinForeign("named", from(a.names).ToTable("name"), firstLetter, addName)
		}
		table.To(textTopic(a.rows))
	})
}

// crashInJoin leaves an update for key "0" in the join's subscriptions topic.
func (a *joinedTotal) crashInJoin(stuck *topology.Plan, letter string) {
	a.crashes.Store(true)
	a.produce(a.in, row("0", letter, minute(3)))
	app := a.start(stuck, nil)
	id := a.appConfig().AppID
	subscriptions := []manifest.WaitingPlace{{Topic: plan.RepartitionTopic(id, "named-subscriptions")}}
	await.True(a.t, "the update is in flight", func() bool {
		return len(must(plantopic.Waiting(a.t.Context(), a.client, id, subscriptions))(a.t)) > 0
	})
	app.stoppedWithoutDrain()
	a.crashes.Store(false)
}

func TestRollbackSkipsTheRecordsInARemovedJoin(t *testing.T) {
	slow.Test(t)
	a := newJoinedTotal(t, false)
	plain := a.program(false)
	joined := a.program(true)
	if a.planSays(joined, needsDrain) {
		t.Error("the plan doubts the rollback")
	}
	a.run(joined)
	a.crashInJoin(joined, "x")
	if !a.planSays(plain, "named-subscriptions-repartition will be skipped") {
		t.Error("the plan doesn't mention the join's records")
	}
	a.run(plain)
	a.awaitRows(a.rows, map[string]string{"0": "ax", "1": "b"})

	// When the join returns, the update that was left in its topic must not overwrite a later one.
	a.produce(a.in, row("0", "y", minute(4)))
	a.run(plain)
	a.run(joined)
	a.awaitRows(a.rows, map[string]string{"0": "axy-Ann", "1": "b-Bob"})
}

func TestRollbackRefillsAJoinFromATotalThatCatchesUp(t *testing.T) {
	slow.Test(t)
	doubles := topology.Migrate(2, func(letters string) string { return letters + letters })
	t.Run("without new input", func(t *testing.T) {
		a := newJoinedTotal(t, true)
		if a.planSays(a.program(true, doubles), deploy.Irreversible) {
			t.Error("the plan says that the deploy can't be undone")
		}
		a.run(a.program(true, doubles))
		a.awaitRows(a.rows, map[string]string{"0": "aa-Ann", "1": "bb-Bob"})
		a.run(a.program(true))
		a.awaitRows(a.rows, map[string]string{"0": "a-Ann", "1": "b-Bob"})
	})
	t.Run("after a crash", func(t *testing.T) {
		a := newJoinedTotal(t, true)
		migrated := a.program(true, doubles)
		a.produce(a.names, row("a", "-Amy", minute(2)))
		a.run(migrated)
		a.crashInJoin(migrated, "x")
		a.run(a.program(true))
		a.awaitRows(a.rows, map[string]string{"0": "ax-Amy", "1": "b-Bob"})

		// Only the copied rows have subscribed key "1" to its name.
		a.produce(a.names, row("b", "-Ben", minute(4)))
		a.run(a.program(true))
		a.awaitRows(a.rows, map[string]string{"0": "ax-Amy", "1": "b-Ben"})
		a.run(migrated)
		a.awaitRows(a.rows, map[string]string{"0": "axax-Amy", "1": "bb-Ben"})
	})
}
