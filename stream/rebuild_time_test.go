package stream_test

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// minute returns a time in seconds, for [row].
func minute(n int) int64 { return time.Date(2024, 3, 1, 0, n, 0, 0, time.UTC).Unix() }

// eachMinute writes a record for each minute of a range. Its key and value are the minute.
func (r *rebuilding) eachMinute(from, until int) {
	var records []plan.Record
	for m := from; m < until; m++ {
		records = append(records, row(strconv.Itoa(m), strconv.Itoa(m), minute(m)))
	}
	r.produce(r.in, records...)
}

// expire deletes the input before a minute, as retention does.
func (r *rebuilding) expire(until int) {
	starts := map[client.Partition]int64{}
	for m := range until {
		starts[client.Partition{Topic: r.in, Partition: client.PartitionOf([]byte(strconv.Itoa(m)), 2)}]++
	}
	if err := r.client.DeleteRecords(r.t.Context(), starts); err != nil {
		r.t.Fatal(err)
	}
}

// expectPlan checks that the output of --plan contains a text.
func (r *rebuilding) expectPlan(p *topology.Plan, want string) {
	r.t.Helper()
	if got := must(admin.ComparePlan(r.t.Context(), p, r.appConfig()))(r.t).String(); !strings.Contains(got, want) {
		r.t.Fatalf("the plan lacks %q:\n%s", want, got)
	}
}

func everything(string) string { return "all" }

func byStart(windows *topology.WindowedTable[string, int64]) texts {
	return windows.Stream().Map(func(k topology.WindowedKey[string], n int64) (string, string) {
		return k.StartTime().Format("15:04"), fmt.Sprint(n)
	})
}

// summing returns a program that emits the final sum of each window, in which each record has a weight.
func (r *rebuilding) summing(windows topology.Windows, weight int64, version topology.VersionOption) *topology.Plan {
	return planOf(r.t, func(from func(string) texts) {
		sums := from(r.in).GroupBy("all", everything).Window(windows).
			Sum("sums", func(string) int64 { return weight }, topology.OnWindowClose(), version)
		byStart(sums).To(textTopic(r.events))
	})
}

var hourly = topology.Tumbling(time.Hour).Grace(0)

func TestCountBecomesAggregateInAnOpenWindow(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	r.eachMinute(0, 100)
	r.run(planOf(t, func(from func(string) texts) {
		byStart(from(r.in).GroupBy("all", everything).Window(hourly).Count("hours", topology.OnWindowClose())).To(textTopic(r.events))
	}))
	r.eachMinute(100, 200)
	r.run(planOf(t, func(from func(string) texts) {
		increment := func(n int64, _ string) int64 { return n + 1 }
		byStart(from(r.in).GroupBy("all", everything).Window(hourly).Aggregate("hours", increment, topology.OnWindowClose())).To(textTopic(r.events))
	}))
	r.expect(r.events, "00:00=60 01:00=60 02:00=60")
}

func TestNewWindowsContinueAfterTheLastClosedOne(t *testing.T) {
	slow.Extra(t)
	for name, test := range map[string]struct {
		windows topology.Windows
		want    string
	}{
		"shorter": {topology.Tumbling(30 * time.Minute).Grace(0), "01:00=30 01:30=30"},
		"longer":  {topology.Tumbling(2 * time.Hour).Grace(0), "00:00=120"},
		"sliced":  {topology.Hopping(time.Hour, 30*time.Minute).Grace(0), "00:30=60 01:00=60"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRebuilding(t)
			r.eachMinute(0, 100)
			r.run(r.summing(hourly, 1, topology.Version(1)))
			r.expect(r.events, "00:00=60")
			r.eachMinute(100, 130)
			next := r.summing(test.windows, 1, topology.Version(1))
			r.expectPlan(next, "rebuild  sums  the window changed from tumbling 1h")
			r.run(next)
			r.expect(r.events, test.want)
		})
	}
}

func TestWindowsAreRebuiltFromWhatRetentionHasLeft(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	r.eachMinute(0, 250)
	r.run(r.summing(hourly, 1, topology.Version(1)))
	r.written(r.events)
	r.expire(110)
	r.eachMinute(250, 330)
	fixed := r.summing(hourly, 2, topology.Version(2))
	r.expectPlan(fixed, "reads 140 records, complete from 2024-03-01")
	r.run(fixed)
	r.expect(r.events, "04:00=120")

	r.expire(310)
	r.refusal(r.summing(hourly, 3, topology.Version(3)), "topology.Version(3).FromNow()")
	r.eachMinute(330, 430)
	r.run(r.summing(hourly, 3, topology.Version(3).FromNow()))
	r.expect(r.events, "06:00=180")
}

func TestOuterJoinIsWidened(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	payments := r.topic("payments", 2)
	joining := func(within time.Duration) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			from(r.in).LeftJoin("paid", from(payments), topology.Within(within).Grace(0), func(_, _ string, paid bool) string { return fmt.Sprint(paid) }).
				To(textTopic(r.events))
		})
	}
	order := func(key string, at int) { r.produce(r.in, row(key, "order", minute(at))) }
	pay := func(key string, at int) { r.produce(payments, row(key, "payment", minute(at))) }
	order("long-unpaid", 10)
	order("paid", 80)
	pay("prepaid", 80)
	pay("paid", 85)
	order("prepaid", 95)
	order("paid-late", 96)
	order("unpaid", 100)
	r.run(joining(10 * time.Minute))
	r.expect(r.events, "long-unpaid=false paid=true")

	r.expectPlan(joining(20*time.Minute), "whose whole window the store still covers")
	pay("paid-late", 111)
	order("covered", 120)
	pay("covered", 135)
	order("last", 200)
	r.run(joining(20 * time.Minute))
	r.expect(r.events, "covered=true paid-late=false prepaid=false unpaid=false")
}

// A recently changed join is rebuilt along with the stores downstream. If the change stopped being recent during that rebuild,
// the new process used to exit, because it seemed to need a different rebuild.
func TestRebuildOutlastsTheChangeOfAJoin(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	orders, payments := r.topic("orders", 1), r.topic("payments", 1)
	joining := func(within time.Duration, version int) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			from(orders).Join("paid", from(payments), topology.Within(within).Grace(0), func(_, _ string) string { return strconv.Itoa(version) }).
				GroupByKey().Reduce("all", concatenate, topology.Version(version)).To(textTopic(r.rows))
		})
	}
	orderAndPay := func(key string, at int) {
		r.produce(orders, row(key, "order", minute(at)))
		r.produce(payments, row(key, "payment", minute(at)))
	}
	orderAndPay("early", 10)
	r.run(joining(10*time.Minute, 1))
	old := r.start(joining(20*time.Minute, 1), nil)
	old.reach(stream.Running)

	const reason = "the join has changed, and a rebuild needs its results"
	r.expectPlan(joining(20*time.Minute, 2), reason)
	next := r.start(joining(20*time.Minute, 2), nil)
	r.awaitReady(next)
	orderAndPay("late", 10_000)
	await.True(t, "a process that starts now would keep the join", func() bool {
		compared := must(admin.ComparePlan(t.Context(), joining(20*time.Minute, 2), r.appConfig()))(t)
		return !strings.Contains(compared.String(), reason)
	})
	old.stopped()
	next.reach(stream.Running)
	r.awaitRows(r.rows, map[string]string{"early": "2", "late": "2"})
}

func TestWindowedTableKeepsTheWindowsThatItsStoreHasExpired(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	program := func(size time.Duration, version int, skipped string) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			from(r.in).Filter(func(v string) bool { return v != skipped }, topology.Version(version)).
				GroupByKey().Window(topology.Tumbling(size).Grace(0)).Reduce("all", concatenate).
				To(topology.NewTopic(r.rows, serde.Windowed(serde.String, size), serde.String))
		})
	}
	r.produce(r.in, row("k", "x", minute(1)), row("k", "a", minute(61)), row("k", "x", minute(62)), row("gone", "x", minute(63)), row("same", "a", minute(64)))
	r.run(program(time.Hour, 1, ""))
	r.written(r.rows)
	r.run(program(time.Hour, 2, "x"))
	start := binary.BigEndian.AppendUint64(nil, uint64(minute(60)*1000))
	r.expect(r.rows, fmt.Sprintf("gone%s= k%[1]s=a", start))
	r.refusal(program(time.Minute, 2, "x"), "write to a new topic")
}

func TestRollbackOfLongerWindowsRepeatsNoResult(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	program := func(size time.Duration) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			from(r.in).GroupBy("all", everything).Window(topology.Tumbling(size).Grace(0)).Reduce("letters", concatenate, topology.OnWindowClose()).
				Stream().Map(func(_ topology.WindowedKey[string], letters string) (string, string) { return "k", letters }).
				To(textTopic(r.events))
		})
	}
	r.produce(r.in, row("k", "a", minute(61)), row("k", "b", minute(71)), row("k", "c", minute(81)))
	r.run(program(10 * time.Minute))
	r.expect(r.events, "k=a k=b")

	r.produce(r.in, row("k", "d", minute(91)))
	r.run(program(time.Hour))
	r.expect(r.events, "")

	r.run(program(10 * time.Minute))
	r.expect(r.events, "k=c")
}

func TestResizedFinalWindowsNeedKeysWithAnEnd(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	program := func(size time.Duration, topic string, keys topology.Serde[topology.WindowedKey[string]]) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			from(r.in).GroupByKey().Window(topology.Tumbling(size).Grace(0)).Reduce("all", concatenate, topology.OnWindowClose()).
				To(topology.NewTopic(topic, keys, serde.String))
		})
	}
	r.produce(r.in, row("k", "a", minute(1)), row("k", "b", minute(61)))
	r.run(program(time.Hour, r.rows, serde.Windowed(serde.String, time.Hour)))
	r.refusal(program(30*time.Minute, r.rows, serde.Windowed(serde.String, 30*time.Minute)), "write to a new topic")
	r.refusal(program(30*time.Minute, r.rows, serde.Calendar(serde.String)), "write to a new topic")

	// Follow the advice. The new topic then accepts another size too.
	bounds := serde.Calendar(serde.String)
	expectWindow := func(start, end time.Duration, value string) {
		t.Helper()
		zero := minute(0) * 1000
		window := topology.Window{Start: zero + start.Milliseconds(), End: zero + end.Milliseconds()}
		key := must(bounds.Append(nil, topology.WindowedKey[string]{Key: "k", Window: window}))(t)
		r.expect(r.events, string(key)+"="+value)
	}
	r.produce(r.in, row("k", "c", minute(91)))
	r.run(program(30*time.Minute, r.events, bounds))
	expectWindow(60*time.Minute, 90*time.Minute, "b")
	r.produce(r.in, row("k", "d", minute(101)))
	r.run(program(10*time.Minute, r.events, bounds))
	expectWindow(90*time.Minute, 100*time.Minute, "c")

	r.expectPlan(program(time.Hour, r.rows, serde.Windowed(serde.String, time.Hour)), "will lack the results")

	// The first topic keeps its size through deploys and resets, until it is emptied.
	resized := program(30*time.Minute, r.rows, serde.Windowed(serde.String, 30*time.Minute))
	r.refusal(resized, "holds keys")
	must(admin.Reset(t.Context(), r.appConfig(), admin.ResetOptions{}))(t)
	r.refusal(resized, "holds keys")
	r.run(program(10*time.Minute, r.events, bounds))
	if err := must(stream.New(resized, r.appConfig()))(t).Check(t.Context()); err == nil || !strings.Contains(err.Error(), "holds keys") {
		t.Errorf("the check before a reset returned %v, want a refusal", err)
	}
	r.recreate(r.rows)
	r.run(resized)
}

// Windows close all the time, and a second aggregate needs each of them exactly once and in order.
func TestRollingRebuildOfFinalWindows(t *testing.T) {
	slow.Test(t)
	r := newRebuilding(t)
	program := func(version int) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			counts := from(r.in).GroupBy("all", everything).Window(topology.Tumbling(2*time.Minute).Grace(0)).
				Count("counts", topology.OnWindowClose(), topology.Version(version))
			starts := counts.Stream().Map(func(k topology.WindowedKey[string], n int64) (string, string) {
				return "all", fmt.Sprint(k.StartTime().Unix(), ":", n, " ")
			})
			starts.To(textTopic(r.events))
			starts.GroupBy("again", everything).Reduce("starts", concatenate).To(textTopic(r.rows))
		})
	}
	minutes := 0
	writeUntil := func(what string, done func() bool) {
		await.True(t, what, func() bool {
			r.eachMinute(minutes, minutes+1)
			minutes++
			return done()
		})
	}
	old := r.start(program(1), nil)
	writeUntil("the first version has a past", func() bool { return minutes > 20 && old.State() == stream.Running })
	next := r.start(program(2), nil)
	writeUntil("the next process is ready", func() bool { return next.Ready() == nil })
	old.stop()
	writeUntil("the second version runs", func() bool { return next.State() == stream.Running })
	r.finish(next)

	var want string
	for m := 0; m+2 < minutes; m += 2 {
		want += fmt.Sprint(minute(m), ":2 ")
	}
	if got := strings.ReplaceAll(strings.Join(r.written(r.events), ""), "all=", ""); got != want {
		t.Errorf("the windows are %q, want %q", got, want)
	}
	if got := slices.Max(r.written(r.rows)); got != "all="+want {
		t.Errorf("the second aggregate has %q, want %q", got, want)
	}
}

func TestNewOutputAsksForItsHistory(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	program := func(output string) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			sums := from(r.in).GroupBy("all", everything).Window(hourly).
				Sum("sums", func(string) int64 { return 2 }, topology.OnWindowClose(), topology.Version(2))
			byStart(sums).To(textTopic(output), topology.WithHistory())
		})
	}
	r.eachMinute(0, 200)
	r.run(r.summing(hourly, 1, topology.Version(1)))
	r.expire(10)
	r.eachMinute(200, 250)
	used := r.topic("used", 1)
	r.produce(used, row("k", "v", 1))
	r.refusal(program(used), "already has records")
	r.run(program(r.rows))
	r.run(program(r.rows))
	r.expect(r.rows, "01:00=120 02:00=120 03:00=120")
}

// The previous program stops while some records wait in its sorter, and others with greater offsets are processed.
func TestRebuildOfASortedInput(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	program := func(version int, f func(string) string) *topology.Plan {
		top := topology.New()
		top.From(textTopic(r.in), topology.Disorder(10*time.Minute)).MapValues(f, topology.Version(version)).
			GroupByKey().Reduce("all", concatenate).To(textTopic(r.rows))
		return must(top.Build())(t)
	}
	r.produce(r.in, row("k", "d", minute(9)), row("k", "a", minute(1)), row("k", "b", minute(2)), row("k", "e", minute(15)))
	old := r.start(program(1, strings.ToLower), nil)
	r.awaitRows(r.rows, map[string]string{"k": "ab"})
	next := r.start(program(2, strings.ToUpper), nil)
	r.awaitReady(next)
	old.stopped()
	r.awaitRows(r.rows, map[string]string{"k": "AB"})
	r.produce(r.in, row("k", "c", minute(7)))
	r.finish(next)
	r.awaitRows(r.rows, map[string]string{"k": "ABCDE"})
}

// The first app's hourly sums were twice too high, and the second app adds them up.
func TestFixReachesADownstreamApp(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	runTotal := func(input string, version topology.VersionOption) {
		total := planOf(t, func(from func(string) texts) {
			from(input).GroupBy("all", everything).Reduce("total", func(a, b string) string { return a + "+" + b }, version).To(textTopic(r.rows))
		})
		r.finish(r.start(total, func(cfg *stream.Config) { cfg.AppID = r.prefix + "downstream" }))
	}
	r.eachMinute(0, 130)
	r.run(r.summing(hourly, 2, topology.Version(1)))
	runTotal(r.events, topology.Version(1))
	runTotal(r.events, topology.Version(2))
	r.awaitRows(r.rows, map[string]string{"all": "120+120"})

	corrected := r.topic("corrected", 1)
	r.eachMinute(130, 190)
	r.run(planOf(t, func(from func(string) texts) {
		byStart(from(r.in).GroupBy("all", everything).Window(hourly).Count("sums", topology.OnWindowClose())).
			To(textTopic(corrected), topology.WithHistory())
	}))
	runTotal(corrected, topology.Version(3).FromNow())
	r.awaitRows(r.rows, map[string]string{"all": "60+60+60"})
}

func TestLookupsInACompactedTableAreNotReplayed(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	customers := r.topicWith("customers", 2, map[string]string{"cleanup.policy": "compact"})
	program := func(version topology.VersionOption) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			known := from(r.in).JoinTable(from(customers).ToTable("customers"), concatenate)
			byStart(known.GroupByKey().Window(hourly).Count("hours", topology.OnWindowClose(), version)).To(textTopic(r.events))
		})
	}
	r.produce(customers, row("k", "Oslo", minute(0)))
	r.produce(r.in, row("k", "order", minute(1)), row("k", "order", minute(61)))
	r.run(program(topology.Version(1)))
	r.refusal(program(topology.Version(2)), "is compacted")
	r.produce(r.in, row("k", "order", minute(62)), row("k", "order", minute(121)))
	r.run(program(topology.Version(2).FromRetained()))
	r.expect(r.events, "00:00=1 01:00=2")
}

// Compaction has left only a row that is newer than the first orders. They must still find their customer.
func TestFromRetainedJoinsAgainstCurrentRows(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	customers := r.topicWith("customers", 2, map[string]string{"cleanup.policy": "compact"})
	program := func(version topology.VersionOption) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			known := from(r.in).Repartition("by-customer").JoinTable(from(customers).ToTable("customers"), concatenate)
			known.GroupByKey().Reduce("all", concatenate, version).To(textTopic(r.rows))
		})
	}
	r.produce(customers, row("k", "Oslo", minute(30)))
	r.produce(r.in, row("k", "1", minute(1)), row("k", "2", minute(2)), row("k", "3", minute(40)))
	r.run(program(topology.Version(1)))

	r.produce(customers, row("k", "Rome", minute(60)))
	r.produce(r.in, row("k", "4", minute(50)), row("k", "5", minute(70)))
	r.run(program(topology.Version(2).FromRetained()))
	r.awaitRows(r.rows, map[string]string{"k": "1Rome2Rome3Rome4Oslo5Rome"}) // order 4 is new, and joins in time order
}

// compactFirstRecord does at once what compaction would do to a replaced record. The topic's policy must be "compact,delete".
func (r *rebuilding) compactFirstRecord(p client.Partition) {
	ctx := r.t.Context()
	err := r.client.DeleteRecords(ctx, map[client.Partition]int64{p: 1})
	if err == nil {
		err = r.client.AlterConfigs(ctx, client.TopicResource(p.Topic), map[string]string{"cleanup.policy": "compact"})
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

// The table is joined again after a repartition, so the compiler copies it.
func TestFromRetainedJoinsAgainstAllRowsOfAKeptTable(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	customers := r.topic("customers", 2)
	program := func(version topology.VersionOption, options ...topology.TableOption) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			table := from(customers).ToTable("customers", options...)
			from(r.in).JoinTable(table, concatenate).Map(func(_, v string) (string, string) { return "shop", v }).Repartition("by-shop").
				JoinTable(table, concatenate).GroupByKey().Reduce("all", concatenate, version).To(textTopic(r.rows))
		})
	}
	r.produce(customers, row("k", "Oslo", minute(0)), row("shop", "!", minute(0)))
	r.produce(r.in, row("k", "1", minute(1)))
	r.run(program(topology.Version(1)))
	r.produce(customers, row("k", "Rome", minute(2)))
	r.run(program(topology.Version(1)))
	r.deleteAllRecords(customers)

	next := topology.Version(2).FromRetained()
	r.refusal(program(next, topology.TTL(time.Hour)), "its current rows can't stand in")
	r.expectPlan(program(next), `join the current rows of store "customers"`)
	r.produce(r.in, row("k", "2", minute(3)))
	r.run(program(next))
	r.awaitRows(r.rows, map[string]string{"shop": "1Rome!2Rome!"})
}

// Both sides of the join come from one table, so the compiler copies the right side. The rebuild computes both sides from the
// retained input, as it would without that copy.
func TestFromRetainedRebuildsAJoinWithACopiedTable(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	program := func(f func(string) string, version topology.VersionOption) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			left := from(r.in).GroupByKey().Reduce("left", concatenate)
			right := left.Stream().MapValues(f).ToTable("right", version)
			left.JoinForeign("joined", right, func(v string) string { return v[:1] }, concatenate, version).To(textTopic(r.rows))
		})
	}
	first := program(strings.ToLower, topology.Version(1))
	r.produce(r.in, row("old", "a", minute(0)))
	r.run(first)
	r.deleteAllRecords(r.in)
	r.produce(r.in, row("a", "b", minute(1)), row("b", "a", minute(2)))
	r.run(first)
	r.awaitRows(r.rows, map[string]string{"old": "ab", "a": "ba", "b": "ab"})

	next := program(strings.ToUpper, topology.Version(2).FromRetained())
	r.run(next)
	r.awaitRows(r.rows, map[string]string{"old": "", "a": "bA", "b": "aB"})
	r.produce(r.in, row("old", "!", minute(3)))
	r.run(next)
	r.awaitRows(r.rows, map[string]string{"old": "a!B", "a": "bA", "b": "aB"})
}

func TestKeptTableGrowsDuringARebuild(t *testing.T) {
	slow.Test(t)
	r := newRebuilding(t)
	users := r.topic("users", 2)
	program := func(version int) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			from(r.in).JoinTable(from(users).ToTable("users"), concatenate).GroupBy("by-nothing", everything).
				Sum("views", func(string) int64 { return int64(version) }, topology.Version(version).FromRetained()).
				MapValues(func(n int64) string { return fmt.Sprint(n) }).To(textTopic(r.rows))
		})
	}
	views := 0
	signUpUntil := func(what string, done func() bool) {
		await.True(t, what, func() bool {
			views++
			first := row(strconv.Itoa(views), "v", minute(views))
			r.produce(users, first)
			r.produce(r.in, first)
			return done()
		})
	}
	old := r.start(program(1), nil)
	signUpUntil("there are some users", func() bool { return views == 5 })
	r.awaitRows(r.rows, map[string]string{"all": "5"})
	r.deleteAllRecords(users)

	next := r.start(program(2), nil)
	signUpUntil("the rebuild has followed for a while", func() bool { return next.Ready() == nil && views >= 30 })
	r.awaitRows(r.rows, map[string]string{"all": strconv.Itoa(views)})
	old.stop()
	r.awaitRows(r.rows, map[string]string{"all": strconv.Itoa(2 * views)})
}

// Compaction has removed the customer's first row, and the app hasn't read the second one.
func TestFromRetainedWithAnUnreadUpdate(t *testing.T) {
	slow.Test(t)
	for _, test := range []struct {
		name         string
		tableVersion int
		// If the deploy must be refused, the app first runs with this version of the table and the unchanged aggregation.
		remedyVersion int
	}{
		{name: "kept table", tableVersion: 1},
		{name: "rebuilt table, after catching up", tableVersion: 2, remedyVersion: 1},
		{name: "rebuilt table, in two deploys", tableVersion: 2, remedyVersion: 2},
	} {
		t.Run(test.name, func(t *testing.T) {
			r := newRebuilding(t)
			customers := r.topicWith("customers", 2, map[string]string{"cleanup.policy": "compact,delete", "retention.ms": "-1"})
			program := func(tableVersion int, version topology.VersionOption) *topology.Plan {
				return planOf(t, func(from func(string) texts) {
					table := from(customers).ToTable("customers", topology.Version(tableVersion).FromRetained())
					from(r.in).JoinTable(table, concatenate).GroupByKey().Reduce("all", concatenate, version).To(textTopic(r.rows))
				})
			}
			previous := program(1, topology.Version(1))
			r.produce(customers, row("k", "Oslo", minute(0)))
			r.produce(r.in, row("k", "1", minute(1)))
			r.run(previous)
			r.produce(customers, row("k", "Rome", minute(60)))
			r.compactFirstRecord(client.Partition{Topic: customers, Partition: client.PartitionOf([]byte("k"), 2)})

			next := program(test.tableVersion, topology.Version(2).FromRetained())
			if test.remedyVersion > 0 {
				r.refusal(next, "unread updates")
				r.run(program(test.remedyVersion, topology.Version(1)))
			}
			r.run(next)
			r.awaitRows(r.rows, map[string]string{"k": "1Rome"})
		})
	}
}

func TestWindowsStartOverWithANewInput(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	r.eachMinute(0, 130)
	r.run(r.summing(hourly, 2, topology.Version(1)))
	r.written(r.events)
	r.in = r.topic("corrected", 2)
	r.eachMinute(0, 190)
	r.run(r.summing(hourly, 1, topology.Version(2).FromNow()))
	r.expect(r.events, "00:00=60 01:00=60 02:00=60")
}

// The new key's partition has never had a record, so its task has only closed empty windows.
func TestNewKeysDoNotRepeatClosedWindows(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	program := func(version int) *topology.Plan {
		key := "k"
		for client.PartitionOf([]byte(key), 2) != int32(version-1) {
			key += "k"
		}
		return planOf(t, func(from func(string) texts) {
			grouped := from(r.in).GroupBy("one", func(string) string { return key }, topology.Version(version))
			byStart(grouped.Window(hourly).Count("hours", topology.OnWindowClose())).To(textTopic(r.events))
		})
	}
	r.eachMinute(0, 100)
	old := r.start(program(1), nil)
	r.awaitRows(r.events, map[string]string{"00:00": "60"})
	next := r.start(program(2), nil)
	r.awaitReady(next)
	old.stopped()
	r.eachMinute(100, 130)
	r.finish(next)
	r.expect(r.events, "00:00=60 01:00=60")
}

func TestOpenSessionsAreNotLost(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	program := func(skipped string, filterVersion, ownVersion int, output string) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			sessions := from(r.in).Filter(func(v string) bool { return v != skipped }, topology.Version(filterVersion)).GroupBy("all", everything).
				Window(topology.Session(time.Minute).Grace(0)).Count("sessions", topology.OnWindowClose(), topology.Version(ownVersion))
			byStart(sessions).To(textTopic(output), topology.WithHistory())
		})
	}
	r.eachMinute(0, 10)
	r.run(program("", 1, 1, r.events))
	r.run(program("", 1, 2, r.events))
	r.refusal(program("3", 2, 2, r.events), "can split open sessions")
	r.eachMinute(20, 21)
	r.run(program("3", 2, 2, r.rows))
	r.expect(r.rows, "00:00=3 00:04=6")

	r.expire(1)
	r.refusal(program("3", 2, 3, r.rows), "can be of any age")
}

func TestLongerRetentionCorrectsPastWindows(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	program := func(f func(string) string, options ...topology.WindowOption) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			from(r.in).MapValues(f).GroupByKey().Window(hourly).Reduce("all", concatenate, options...).
				To(topology.NewTopic(r.rows, serde.Windowed(serde.String, time.Hour), serde.String))
		})
	}
	r.produce(r.in, row("k", "a", minute(1)), row("k", "b", minute(61)))
	r.run(program(strings.ToLower))
	r.refusal(program(strings.ToUpper, topology.Version(2), topology.OnWindowClose()), "outdated rows of open windows")
	r.run(program(strings.ToUpper, topology.Version(2), topology.Retention(24*time.Hour)))
	key := func(start int) string {
		return string(binary.BigEndian.AppendUint64([]byte("k"), uint64(minute(start)*1000)))
	}
	r.awaitRows(r.rows, map[string]string{key(0): "A", key(60): "B"})
}

func TestTurningCompactionOffDoesNotRestoreHistory(t *testing.T) {
	slow.Extra(t)
	r := newRebuilding(t)
	r.in = r.topicWith("compacted", 2, map[string]string{"cleanup.policy": "compact"})
	r.produce(r.in, row("k", "a", 1), row("k", "b", 2))
	r.run(r.concatenating(1, ""))
	if err := r.client.AlterConfigs(t.Context(), client.TopicResource(r.in), map[string]string{"cleanup.policy": "delete", "retention.ms": "-1"}); err != nil {
		t.Fatal(err)
	}
	r.run(r.concatenating(1, ""))
	r.refusal(r.concatenating(2, ""), "is compacted, or once was")
}
