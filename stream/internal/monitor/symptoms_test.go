package monitor_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/sink"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

const second, minute = time.Second, time.Minute

type (
	text     = topology.Record[string, string]
	batch    = sink.Batch[string, string]
	database = sinktest.Target[string, string]
)

var errDown = topology.Temporary(errors.New("the service is down"))

func first(v, _ string) string { return v }

func firstOfLeft(v, _ string, _ bool) string { return v }

func number(v string) int64 {
	n, _ := strconv.ParseInt(v, 10, 64)
	return n
}

// timeInValue takes the value of a record for its time in milliseconds.
var timeInValue = topology.EventTime(func(v string) time.Time { return time.UnixMilli(number(v)) })

// withTime makes records whose values are times.
func withTime(value func(i int) int64) maker {
	return func(i int) plan.Record { return record(fmt.Sprint("k", i%100), fmt.Sprint(value(i))) }
}

// call lets the app make a call for each record.
func (r *rig) call(f func(context.Context, *text) error, options ...topology.AsyncOption) {
	r.From(in).MapValuesAsync("call", func(ctx context.Context, t *text) (string, error) { return t.Value, f(ctx, t) }, options...).To(out)
}

// taking returns a function that takes some time.
func (r *rig) taking(d time.Duration) func(string) { return func(string) { r.sleep(d) } }

func (r *rig) count(windows topology.Windows, options ...topology.SourceOption) {
	r.From(in, options...).GroupByKey().Window(windows).Count("counts", topology.OnWindowClose())
}

func (r *rig) join() {
	r.From(in).JoinTable(r.From(rows).ToTable("table"), first, topology.Named("join")).To(out)
}

// retryBad lets the app send the records with the value "bad" round a loop, which takes half a minute.
func (r *rig) retryBad() {
	again := r.From(topic("failed"), topology.Feedback()).WallDelay("pause", func(*text) time.Time { return time.Now().Add(30 * second) })
	branches := r.From(in).Merge(again).Branch(func(v string) bool { return v == "bad" })
	branches[0].To(topic("failed"))
	branches[1].To(out)
}

// changed makes the records of before for half a minute, and then those of after.
func (r *rig) changed(before, after maker) maker { return r.changedAfter(30*second, before, after) }

// changedAfter is changed for another time.
func (r *rig) changedAfter(d time.Duration, before, after maker) maker {
	return func(i int) plan.Record { return map[bool]maker{false: before, true: after}[r.after(d)](i) }
}

func always(value string) maker {
	return func(i int) plan.Record { return record(fmt.Sprint("k", i%100), value) }
}

// commitEvery writes a record each second, in transactions of some length.
func (r *rig) commitEvery(topic string, d time.Duration) {
	other := r.transactional()
	r.background.Go(func() {
		for n := 0; r.ctx.Err() == nil; {
			err := other.BeginTransaction()
			for end := time.Now().Add(d); err == nil && time.Now().Before(end) && r.sleep(second); n++ {
				err = other.ProduceSync(r.ctx, &kgo.Record{Topic: topic, Partition: int32(n % 2), Key: []byte{byte(n % 2)}, Value: []byte("0")}).FirstErr()
			}
			if err = errors.Join(err, other.EndTransaction(r.ctx, kgo.TryCommit)); err != nil && r.ctx.Err() == nil {
				r.Error(err)
				return
			}
		}
	})
}

func unknownKeys(i int) plan.Record { return record(fmt.Sprint("K-", i%100), "v") }

// Each app is broken from the start, or after half a minute. It must report the problem soon, and then without a break.
func TestBrokenAppsHaveAProblem(t *testing.T) {
	steady := func(r *rig) { r.feed("in", 10, 2*second, plain) }
	for i, c := range []struct {
		name, problem, detail string
		within                time.Duration
		prepare               func(*rig)
	}{
		{"all calls fail", "stuck-calls call", "the service is down", 40 * second, func(r *rig) {
			r.call(func(context.Context, *text) error { return errDown })
			r.write("in", 100, plain)
		}},
		{"a field was renamed", "stopped-operator paid", `have the field "/order/state", and no longer "/order/status"`, 80 * second, func(r *rig) {
			r.From(in).Filter(func(v string) bool { return strings.Contains(v, `"status":"paid"`) }, topology.Named("paid")).To(out)
			r.feed("in", 10, 2*second, r.changed(always(`{"ids":[1],"order":{"status":"paid"}}`), always(`{"ids":[1],"order":{"state":"paid"}}`)))
		}},
		{"seconds are read as milliseconds", "implausible-time in", "looks like seconds", 10 * second, func(r *rig) {
			r.count(topology.Tumbling(minute), timeInValue)
			r.feed("in", 10, 2*second, withTime(func(int) int64 { return time.Now().Unix() }))
		}},
		{"the call for one key fails", "stuck-calls call", "the service is down", 40 * second, func(r *rig) {
			r.call(func(_ context.Context, t *text) error { return map[bool]error{true: errDown}[t.Value == "7"] })
			steady(r)
		}},
		{"a service answers only now and then", "stuck-calls call", "the service is down", 40 * second, func(r *rig) {
			r.call(func(context.Context, *text) error {
				return map[bool]error{true: errDown}[time.Since(r.began)%minute < 50*second]
			},
				topology.OnError(topology.Retry(2, 10*time.Millisecond)))
			steady(r)
		}},
		{"a call ignores its timeout", "stuck-calls call", "ignores its timeout", 50 * second, func(r *rig) {
			r.call(func(context.Context, *text) error { <-r.ctx.Done(); return nil }, topology.CallTimeout(5*second))
			steady(r)
		}},
		{"a function does not return", "stuck-tasks", "a function does not return", 40 * second, func(r *rig) {
			r.From(in).Peek(r.taking(time.Hour)).To(out)
			r.write("in", 1, plain)
		}},
		{"a function fails on one record", "failing-tasks", "the service is down", 15 * second, func(r *rig) {
			r.From(in).PeekRecord(func(t *text) error { return map[bool]error{true: errDown}[t.Value == "7"] }).To(out)
			steady(r)
		}},
		{"a function is too slow", "falling-behind in", "have arrived", 3 * minute, func(r *rig) {
			r.From(in).Peek(r.taking(400 * time.Millisecond)).To(out)
			steady(r)
		}},
		{"a function behind a repartition is too slow", "falling-behind app-", "have arrived", 3 * minute, func(r *rig) {
			r.cfg.Workers = 4
			r.From(in).SelectKey(topology.Identity).Repartition("again").Peek(r.taking(second)).To(out)
			steady(r)
		}},
		{"a function that needs order is too slow", "falling-behind app-", "have arrived", 3 * minute, func(r *rig) {
			r.cfg.Workers = 4
			r.From(in).SelectKey(topology.Identity).Repartition("again").InOrder().Peek(r.taking(second)).To(out)
			steady(r)
		}},
		{"a join is too slow", "falling-behind in", "have arrived", 3 * minute, func(r *rig) {
			r.From(in).LeftJoinTable(r.From(rows).ToTable("table"), firstOfLeft).Peek(r.taking(400 * time.Millisecond)).To(out)
			r.feed("rows", 1, 2*second, plain)
			steady(r)
		}},
		{"a function is slightly too slow", "falling-behind in", "have arrived", 5 * minute, func(r *rig) {
			r.From(in).Peek(r.taking(250 * time.Millisecond)).To(out)
			steady(r)
		}},
		{"calls are too slow", "falling-behind in", "have arrived", 3 * minute, func(r *rig) {
			r.call(func(context.Context, *text) error { r.sleep(second); return nil }, topology.Concurrency(1))
			steady(r)
		}},
		{"bursts come faster than they are processed", "falling-behind in", "in the last 19m50s", 21 * minute, func(r *rig) {
			r.From(in).Peek(r.taking(2 * second)).To(out)
			r.feed("in", 120, 3*minute, plain)
		}},
		{"the target of a sink is down", "stuck-sink db", "connection refused", 15 * second, func(r *rig) {
			r.From(in).ToSink("db", &database{Fail: func(batch) error { return errors.New("connection refused") }})
			steady(r)
		}},
		{"the target of a sink hangs", "stuck-sink db", "has not answered", 70 * second, func(r *rig) {
			r.From(in).ToSink("db", &database{Fail: func(batch) error { <-r.ctx.Done(); return nil }})
			steady(r)
		}},
		{"a transaction blocks one input of a join", "stuck-input rows", "transaction that is open at offset", 165 * second, func(r *rig) {
			r.join()
			r.openTransaction("rows")
			steady(r)
		}},
		{"a transaction blocks one input of a merge", "stuck-input rows", "transaction that is open at offset", 165 * second, func(r *rig) {
			r.From(in).Merge(r.From(rows)).To(out)
			r.openTransaction("rows")
			steady(r)
		}},
		{"a transaction blocks a global table", "stuck-input rows", "global table", 165 * second, func(r *rig) {
			r.From(in).LeftJoinGlobal(r.Global(rows), topology.Identity, firstOfLeft).To(out)
			r.openTransaction("rows")
			r.write("rows", 100, plain)
		}},
		{"a transaction blocks a restore", "stuck-tasks", "changelog of store", 45 * second, func(r *rig) {
			r.From(in).ToTable("table")
			r.write("in", 100, plain)
			r.must(r.runFor(10 * second))
			r.openTransaction("app-table-changelog")
		}},
		{"the cluster cannot be reached", "stuck-process", "it ", 90 * second, func(r *rig) {
			r.From(in).To(out)
			r.background.Go(func() { r.cut.Store(r.sleep(30 * second)) })
		}},
		{"the target of a sink is too slow", "falling-behind db", "have arrived", 3 * minute, func(r *rig) {
			r.From(in).ToSink("db", &database{Fail: func(b batch) error { r.sleep(time.Duration(len(b.Records)) * second / 4); return nil }})
			r.feed("in", 20, 2*second, plain)
		}},
		{"a producer uses another partitioner", "misplaced-keys in", "sarama", 40 * second, func(r *rig) {
			r.join()
			r.write("rows", 100, plain)
			write := r.writer("in", func(i int) plan.Record {
				return inPartition(client.PartitionBy(plan.SaramaHash, plain(i).Key, 2), plain(i))
			})
			r.background.Go(func() {
				for r.sleep(30 * second) { // the app would refuse to start if the first ones were there already
					write(100)
				}
			})
		}},
		{"a producer chooses partitions itself", "misplaced-keys in", "OtherHash", 70 * second, func(r *rig) {
			r.From(in).LeftJoinTable(r.From(rows).ToTable("table"), firstOfLeft).To(out)
			r.feed("in", 300, 5*second, func(i int) plan.Record { return inPartition(int32(i%2), record(fmt.Sprint("key-", i), "v")) })
		}},
		{"the table of a join is empty", "stopped-operator join", "no record has found a match", 40 * second, func(r *rig) {
			r.join()
			r.write("in", 500, plain)
		}},
		{"the keys of a join have changed", "stopped-operator join", "before that, it had", 4 * minute, func(r *rig) {
			r.join()
			r.write("rows", 100, plain)
			r.feed("in", 10, 2*second, r.changedAfter(3*minute, plain, unknownKeys))
		}},
		{"the keys of a left join have changed", "stopped-matches join", "matches for", 4 * minute, func(r *rig) {
			r.From(in).LeftJoinTable(r.From(rows).ToTable("table"), firstOfLeft, topology.Named("join")).To(out)
			r.write("rows", 100, plain)
			r.feed("in", 10, 2*second, r.changedAfter(3*minute, plain, unknownKeys))
		}},
		{"one side of a left join of streams has stopped", "stopped-matches pairs", "both sides have records", 5 * minute, func(r *rig) {
			r.From(in).LeftJoin("pairs", r.From(rows), topology.Within(5*second), firstOfLeft).To(out)
			write := r.writer("rows", plain)
			r.background.Go(func() {
				for write(10); r.sleep(2*second) && !r.after(3*minute); {
					write(10)
				}
			})
			steady(r)
		}},
		{"all records have got the same id", "stopped-operator once", "duplicates", 4 * minute, func(r *rig) {
			r.From(in).Distinct("once", time.Hour).To(out)
			r.feed("in", 10, 2*second, r.changedAfter(3*minute, func(i int) plan.Record { return record(fmt.Sprint(i), "v") }, func(int) plan.Record { return record("0", "v") }))
		}},
		{"all jobs fail and are tried again for ever", "stopped-operator", "in a loop", 4 * minute, func(r *rig) {
			r.retryBad()
			r.feed("in", 10, 2*second, r.changedAfter(3*minute, plain, always("bad")))
		}},
		{"the keys of two streams never match", "stopped-operator pairs", "no record has found a match", 60 * second, func(r *rig) {
			r.From(in).Join("pairs", r.From(rows), topology.Within(10*second), first).To(out)
			r.feed("rows", 10, 2*second, unknownKeys)
			steady(r)
		}},
		{"all records are skipped", "losing-operator check", "", 90 * second, func(r *rig) {
			r.From(in).PeekRecord(func(t *text) error { return map[bool]error{true: errors.New("wrong")}[t.Value == "bad"] },
				topology.Named("check"), topology.OnError(topology.Skip())).To(out)
			r.feed("in", 10, 2*second, r.changed(plain, always("bad")))
		}},
		{"the keys are missing", "losing-operator in.group-by-key", "", 60 * second, func(r *rig) {
			r.count(topology.Tumbling(minute))
			r.feed("in", 10, 2*second, func(i int) plan.Record {
				return inPartition(int32(i%2), plan.Record{Value: []byte("v"), Timestamp: time.Now().UnixMilli()})
			})
		}},
		{"all values are null", "records-without-value", "", 90 * second, func(r *rig) {
			r.From(in).GroupBy("by-value", topology.Identity).Count("counts")
			r.feed("in", 10, 2*second, r.changed(plain, func(int) plan.Record { return plan.Record{Key: []byte("k"), Timestamp: time.Now().UnixMilli()} }))
		}},
		{"one record is from the future", "late-records counts", "offset 20 of partition 1 of topic in is from the future", 20 * second, func(r *rig) {
			r.count(topology.Tumbling(10*second), timeInValue)
			r.feed("in", 10, 2*second, func(i int) plan.Record {
				return inPartition(1, record("k", fmt.Sprint(time.Now().Add(map[bool]time.Duration{true: 50 * minute}[i == 20]).UnixMilli())))
			})
		}},
		{"the field with the time is missing", "implausible-time in", "may be missing", 45 * second, func(r *rig) {
			r.From(in, timeInValue).To(out)
			r.feed("in", 10, 2*second, r.changed(withTime(func(int) int64 { return time.Now().UnixMilli() }), withTime(func(int) int64 { return 0 })))
		}},
		{"local time is read as UTC", "implausible-time in", "time zone", 10 * second, func(r *rig) {
			r.count(topology.Tumbling(minute), timeInValue)
			r.feed("in", 10, 2*second, withTime(func(int) int64 { return time.Now().Add(2 * time.Hour).UnixMilli() }))
		}},
		{"the clock of the producer has stopped", "stuck-time in", "its event time stays at", 90 * second, func(r *rig) {
			r.count(topology.Tumbling(10*second), timeInValue)
			r.feed("in", 10, 2*second, withTime(func(int) int64 { return r.began.UnixMilli() }))
		}},
		{"an empty partition holds back the windows", "stuck-time by-value", "waits for partition 1", 90 * second, func(r *rig) {
			r.From(in, topology.IdleTimeout(time.Hour)).GroupBy("by-value", topology.Identity).Window(topology.Tumbling(10*second)).Count("counts", topology.OnWindowClose())
			r.feed("in", 10, 2*second, func(i int) plan.Record { return inPartition(0, plain(i)) })
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if i >= 3 {
				slow.Test(t)
			}
			inVirtualTime(t, func(r *rig) {
				c.prepare(r)
				r.start()
				r.within("the app reports "+c.problem, c.within, func() bool { return r.has(c.problem, c.detail) })
				r.Logf("after %v: %q", time.Since(r.began), r.problems())
				r.always("the problem stays for the delay of its alert", 2*minute+10*second, func() bool { return r.has(c.problem, "") })
			})
		})
	}
}

func TestUnusualAppsHaveNoProblem(t *testing.T) {
	steady := func(r *rig) { r.feed("in", 10, 2*second, plain) }
	history := func(n int) maker { // of the last year
		return func(i int) plan.Record {
			next := plain(i)
			next.Timestamp -= int64(n-i) * (365 * 24 * time.Hour).Milliseconds() / int64(n)
			return next
		}
	}
	keep := func(r *rig, f func(n int64) bool) {
		r.From(in).Filter(func(v string) bool { return f(number(v)) }).To(out)
	}
	for i, c := range []struct {
		name    string
		prepare func(*rig)
	}{
		{"no input", func(r *rig) { r.join() }},
		{"a filter that passes one record in 500", func(r *rig) {
			keep(r, func(n int64) bool { return n%500 == 0 })
			r.feed("in", 100, 2*second, plain)
		}},
		{"input that has ended", func(r *rig) {
			r.count(topology.Tumbling(second))
			r.write("in", 500, plain)
		}},
		{"a filter that passes nothing", func(r *rig) {
			keep(r, func(int64) bool { return false })
			steady(r)
		}},
		{"a filter that passes one rare burst", func(r *rig) {
			keep(r, func(n int64) bool { return n >= 500 && n < 550 })
			steady(r)
		}},
		{"a slow replay, while new records arrive", func(r *rig) {
			r.From(in).Peek(r.taking(150 * time.Millisecond)).To(out)
			r.write("in", 1500, history(1500))
			steady(r)
		}},
		{"a replay that fills a repartition topic", func(r *rig) {
			r.cfg.Workers = 4
			r.From(in).Peek(r.taking(240 * time.Millisecond)).SelectKey(topology.Identity).Repartition("again").Peek(r.taking(600 * time.Millisecond)).To(out)
			r.write("in", 1500, history(1500))
		}},
		{"a replay for which a table waits", func(r *rig) {
			r.From(in).Peek(r.taking(160*time.Millisecond)).LeftJoinTable(r.From(rows).ToTable("table"), firstOfLeft).To(out)
			r.write("in", 1500, history(1500))
			r.feed("rows", 10, 2*second, plain)
		}},
		{"a replay in two processes for which a later task waits", func(r *rig) {
			keyed := r.From(in).Peek(r.taking(240 * time.Millisecond)).SelectKey(topology.Identity)
			keyed.Repartition("again").LeftJoinTable(r.From(rows).ToTable("table"), firstOfLeft).To(out)
			r.write("in", 1500, history(1500))
			r.feed("rows", 10, 2*second, plain)
			r.start()
		}},
		{"a nightly burst", func(r *rig) {
			r.From(in).Peek(r.taking(100 * time.Millisecond)).To(out)
			write := r.writer("in", plain)
			r.background.Go(func() {
				for i := 0; i < 10 && r.sleep(5*second); i++ {
					write(200)
				}
			})
		}},
		{"a rush of one minute at three times the capacity", func(r *rig) {
			r.call(func(context.Context, *text) error { r.sleep(200 * time.Millisecond); return nil }, topology.Concurrency(1))
			r.feed("in", 4, second, plain)
			write := r.writer("in", plain)
			r.background.Go(func() {
				for r.sleep(minute); !r.after(2*minute) && r.sleep(second); {
					write(24)
				}
			})
		}},
		{"bursts that are done just in time", func(r *rig) {
			r.From(in).Peek(r.taking(500 * time.Millisecond)).To(out)
			r.feed("in", 110, minute, plain)
		}},
		{"windows of a day over dates", func(r *rig) {
			r.count(topology.Tumbling(24*time.Hour), timeInValue)
			r.feed("in", 10, 2*second, withTime(func(int) int64 { return r.began.UnixMilli() }))
		}},
		{"short windows behind a repartition, and an empty partition", func(r *rig) {
			r.From(in).GroupBy("by-value", topology.Identity).Window(topology.Tumbling(second)).Count("counts", topology.OnWindowClose())
			r.feed("in", 10, 20*second, func(i int) plan.Record { return inPartition(0, plain(i)) })
		}},
		{"old event times in new records", func(r *rig) {
			r.count(topology.Tumbling(minute), timeInValue)
			r.feed("in", 10, 2*second, withTime(func(int) int64 { return time.Now().AddDate(-20, 0, 0).UnixMilli() }))
		}},
		{"a left join that rarely matches", func(r *rig) {
			r.From(in).LeftJoinTable(r.From(rows).ToTable("table"), firstOfLeft).To(out)
			r.write("rows", 1, plain)
			steady(r)
		}},
		{"an inner join that rarely matches", func(r *rig) {
			r.join()
			r.write("rows", 1, plain)
			steady(r)
		}},
		{"an inner join whose first match comes after a minute", func(r *rig) {
			r.join()
			r.write("rows", 1, plain)
			r.feed("in", 10, 2*second, func(i int) plan.Record { return map[bool]maker{true: plain, false: unknownKeys}[i%300 == 299](0) })
		}},
		{"calls that take 50 seconds", func(r *rig) {
			r.call(func(context.Context, *text) error { r.sleep(50 * second); return nil }, topology.CallTimeout(minute), topology.Concurrency(1))
			r.write("in", 100, plain)
		}},
		{"calls that succeed at the third attempt", func(r *rig) {
			r.call(func(_ context.Context, t *text) error {
				return map[bool]error{true: errDown}[time.Since(t.Time) < 250*time.Millisecond]
			})
			steady(r)
		}},
		{"a function that fails for a second now and then", func(r *rig) {
			r.From(in).PeekRecord(func(*text) error { return map[bool]error{true: errDown}[time.Since(r.began)%(20*second) < second] }).To(out)
			steady(r)
		}},
		{"a function that takes four seconds", func(r *rig) {
			r.From(in).Peek(r.taking(4 * second)).To(out)
			r.feed("in", 1, 5*second, plain)
		}},
		{"a slow sink", func(r *rig) {
			r.From(in).ToSink("db", &database{Fail: func(batch) error { r.sleep(45 * second); return nil }})
			steady(r)
		}},
		{"a left join with a table that stays empty", func(r *rig) {
			r.From(in).LeftJoinTable(r.From(rows).ToTable("table"), firstOfLeft).To(out)
			steady(r)
		}},
		{"a loop that half of the records never leave", func(r *rig) {
			r.retryBad()
			r.feed("in", 10, 2*second, func(i int) plan.Record { return map[bool]maker{true: always("bad"), false: plain}[i%2 == 0](i) })
		}},
		{"all records move to another branch", func(r *rig) {
			branches := r.From(in).Branch(func(v string) bool { return v == "new" })
			branches[0].To(rows)
			branches[1].To(out)
			r.feed("in", 10, 2*second, r.changedAfter(3*minute, plain, always("new")))
		}},
		{"a source that is sorted for ten minutes", func(r *rig) {
			r.From(in, topology.Disorder(10*minute)).InOrder().To(out)
			steady(r)
		}},
		{"a join with the results of long windows", func(r *rig) {
			counts := r.From(rows).GroupByKey().Window(topology.Tumbling(time.Hour)).Count("counts", topology.OnWindowClose()).DropWindow().ToTable("last")
			r.From(in).LeftJoinTable(counts, func(v string, _ int64, _ bool) string { return v }).To(out)
			r.feed("rows", 10, 2*second, plain)
			steady(r)
		}},
		{"an empty partition and a long idle time", func(r *rig) {
			r.cfg.IdleTimeout = time.Hour
			r.From(in).SelectKey(topology.Identity).Repartition("again").InOrder().To(out)
			r.feed("in", 10, 2*second, func(i int) plan.Record { return inPartition(0, plain(i)) })
		}},
		{"records that are delayed for an hour", func(r *rig) {
			r.From(in).WallDelay("later", func(t *text) time.Time { return t.Time.Add(time.Hour) }).To(out)
			steady(r)
		}},
		{"only duplicates after the first records", func(r *rig) {
			r.From(in).Distinct("once", time.Hour).To(out)
			steady(r)
		}},
		{"a commit interval of a minute", func(r *rig) {
			r.cfg.CommitInterval, r.cfg.TransactionTimeout = minute, 3*minute
			r.From(in).GroupBy("by-value", topology.Identity).Count("counts")
			steady(r)
		}},
		{"a transaction of 20 seconds that is aborted", func(r *rig) {
			r.From(in).To(out)
			end := r.openTransaction("in")
			r.background.Go(func() { r.sleep(20 * second); end(false) })
		}},
		{"a producer that commits every 45 seconds", func(r *rig) {
			r.From(in).To(out)
			r.commitEvery("in", 45*second)
		}},
		{"a producer that commits every 38 seconds", func(r *rig) { // the lag at the times of the samples grows
			r.From(in).To(out)
			r.commitEvery("in", 38*second)
		}},
		{"windows behind a merge with a producer that commits every two minutes", func(r *rig) {
			r.From(in).Merge(r.From(rows)).GroupBy("by-value", topology.Identity).Window(topology.Tumbling(second)).Count("counts", topology.OnWindowClose())
			r.commitEvery("rows", 2*minute)
			steady(r)
		}},
		{"a global table whose producer commits every 90 seconds", func(r *rig) {
			r.From(in).LeftJoinGlobal(r.Global(rows), topology.Identity, firstOfLeft).To(out)
			r.commitEvery("rows", 90*second)
			r.sleep(5 * second)
		}},
		{"an incident in the first two minutes, with a field of its own", func(r *rig) {
			r.From(in).Filter(func(v string) bool { return strings.Contains(v, "alarm") }).To(out)
			r.feed("in", 10, 2*second, r.changedAfter(2*minute, always(`{"id":1,"alarm":true}`), always(`{"id":1}`)))
		}},
		{"a join that is expected to match nothing", func(r *rig) {
			r.cfg.ExpectedProblems = []string{"stopped-operator:join"}
			r.join()
			steady(r)
		}},
		{"only deletes for a table", func(r *rig) {
			r.From(in).ToTable("table")
			r.feed("in", 10, 2*second, r.changed(plain, func(i int) plan.Record { return plan.Record{Key: plain(i).Key, Timestamp: time.Now().UnixMilli()} }))
		}},
		{"a global table that was written in a transaction", func(r *rig) {
			r.From(in).LeftJoinGlobal(r.Global(rows), topology.Identity, firstOfLeft).To(out)
			end := r.openTransaction("rows")
			r.background.Go(func() { r.sleep(10 * second); end(true) })
		}},
		{"a filter whose only matches move to another process", func(r *rig) {
			r.From(in).Filter(func(v string) bool { return v == "1" }).To(out)
			r.feed("in", 20, 2*second, func(i int) plan.Record { return inPartition(int32(i%2), record("k", fmt.Sprint(i%2))) })
			r.start()
			r.sleep(30 * second)
		}},
		{"another partitioner without a join", func(r *rig) {
			r.From(in).GroupByKey().Count("counts")
			r.feed("in", 100, 5*second, func(i int) plan.Record {
				return inPartition(client.PartitionBy(plan.SaramaHash, plain(i).Key, 2), plain(i))
			})
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if i >= 2 {
				slow.Test(t)
			}
			inVirtualTime(t, func(r *rig) {
				c.prepare(r)
				app := r.start()
				r.always("the app has no problem", 4*minute, func() bool { return len(r.problems()) == 0 })
				if app.State() != stream.Running {
					t.Errorf("the app is %v", app.State())
				}
			})
		})
	}
}

func TestRecordsBehindAnOpenTransaction(t *testing.T) {
	inVirtualTime(t, func(r *rig) {
		source := r.From(in)
		table, counts := source.ToTable("table"), source.GroupBy("by-value", topology.Identity).Count("counts")
		app := r.start()
		r.sleep(10 * second)
		end := r.openTransaction("in")
		r.write("in", 100, plain)
		queries := func() (direct, repartitioned error) {
			_, _, direct = app.Table(table).Get(r.ctx, "k7", stream.MaxStaleness(10*second))
			_, _, repartitioned = app.Table(counts).Get(r.ctx, "7", stream.MaxStaleness(10*second))
			return direct, repartitioned
		}
		r.sleep(20 * second)
		if direct, repartitioned := queries(); !errors.Is(direct, stream.ErrStale) || !errors.Is(repartitioned, stream.ErrStale) {
			r.Errorf("the queries return %v and %v", direct, repartitioned)
		}
		if lag, behind := r.metric("lag_records"), r.metric("behind_seconds"); lag != 102 || behind < 2*19 {
			r.Errorf("the lag is %v, and the tasks are %v seconds behind in sum", lag, behind)
		}
		r.within("the problem", 140*second, func() bool { return r.has("stuck-input in", "is open at offset 0") && r.metric("problem") == 1 })
		end(false)
		r.within("the problem is ending", 10*second, func() bool { return app.Health().Problems[0].Ending })
		r.within("the queries have answers", 10*second, func() bool { return errors.Join(queries()) == nil })
		r.within("the problem has ended", minute, func() bool { return len(r.problems()) == 0 })
	})
}

func TestJoinCountsTheRecordsWithoutARow(t *testing.T) {
	inVirtualTime(t, func(r *rig) {
		r.join()
		r.write("rows", 40, plain)
		r.write("in", 100, plain)
		r.start()
		r.within("60 records are counted", minute, func() bool { return r.metric("dropped_records_total") == 60 })
	})
}

func TestJoinOfStreamsCountsTheRecordsWithoutAPartner(t *testing.T) {
	inVirtualTime(t, func(r *rig) {
		r.From(in).Join("pairs", r.From(rows), topology.Within(10*second), first).To(out)
		r.write("in", 100, plain)
		r.write("rows", 5, unknownKeys)
		r.sleep(6 * second) // so that the partners are in other rows
		r.write("rows", 40, plain)
		r.write("rows", 10, plain)
		r.must(r.runFor(10 * second)) // the next process has to find in the store what has been matched
		r.start()
		r.sleep(minute)
		r.write("in", 100, plain)
		r.write("rows", 100, plain)
		r.sleep(minute)
		if n := r.metric("dropped_records_total"); n != 65 {
			r.Errorf("%v records are counted", n)
		}
	})
}

// Partial aggregates stand for many records, so the few late ones must not seem to be most of the input.
func TestSomeLateRecordsAreOnlyAWarning(t *testing.T) {
	slow.Test(t)
	inVirtualTime(t, func(r *rig) {
		r.From(in).GroupBy("all", func(string) string { return "all" }).Window(topology.Tumbling(minute)).Count("counts", topology.OnWindowClose())
		r.feed("in", 500, 2*second, func(i int) plan.Record {
			next := plain(i)
			next.Timestamp -= map[bool]int64{true: time.Hour.Milliseconds()}[i%10 == 9]
			return next
		})
		r.start()
		r.sleep(minute)
		if !r.has("late-records", "") || len(r.problems()) > 1 {
			r.Errorf("the problems are %q", r.problems())
		}
	})
}

func TestAppWaitsForADeletedOutput(t *testing.T) {
	slow.Test(t)
	inVirtualTime(t, func(r *rig) {
		r.From(in).To(out)
		r.feed("in", 10, 2*second, plain)
		r.start()
		r.sleep(10 * second)
		r.must(r.client.DeleteTopics(r.ctx, "out"))
		r.within("the problem", 20*second, func() bool { return r.has("missing-topic out", "") })
		r.always("it is the only one", 5*minute, func() bool { return r.has("missing-topic out", "") && len(r.problems()) == 1 })
		r.must(r.client.CreateTopics(r.ctx, client.NewTopic{Name: "out", Partitions: 2, Replication: 1}))
		r.within("the app has caught up", minute, func() bool { return len(r.problems()) == 0 && r.metric("lag_records") < 20 })
	})
}

func TestResultsThatAreOlderThanTheRetention(t *testing.T) {
	for name, c := range map[string]struct {
		setting, value string
		newFirst       bool
		expires        bool
	}{
		"they are reported":           {setting: "cleanup.policy", value: "compact,delete", expires: true},
		"compaction keeps them":       {setting: "cleanup.policy", value: "compact"},
		"the cluster sets their time": {setting: "message.timestamp.type", value: "LogAppendTime"},
		"a new one protects them":     {setting: "cleanup.policy", value: "delete", newFirst: true},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(r *rig) {
				config := map[string]string{"retention.ms": "3600000", c.setting: c.value}
				r.must(r.client.CreateTopics(r.ctx, client.NewTopic{Name: "results", Partitions: 1, Replication: 1, Config: config}))
				r.From(in, timeInValue).To(topic("results"))
				r.write("in", 10, func(i int) plan.Record {
					age := map[bool]time.Duration{false: 2 * time.Hour}[c.newFirst && i == 0]
					return record("k", fmt.Sprint(time.Now().Add(-age).UnixMilli()))
				})
				r.start()
				r.sleep(10 * second)
				if r.has("expired-results results", "keeps records for 1h0m0s") != c.expires || r.metric("records_total") != 10 {
					r.Errorf("the problems after %v records are %q", r.metric("records_total"), r.problems())
				}
			})
		})
	}
}

func TestStartAfterACrashIsToldFromADeploy(t *testing.T) {
	for _, hasDir := range []bool{true, false} {
		for _, crashes := range []bool{true, false} {
			inVirtualTime(t, func(r *rig) {
				if hasDir {
					r.cfg.StateDir = t.TempDir()
				}
				r.cfg.RestartTask = func(stream.TaskFailure) bool { return false }
				r.From(in).PeekRecord(func(*text) error {
					return map[bool]error{true: errors.New("wrong")}[crashes && !r.after(10*second)]
				}).ToTable("table", topology.InMemory())
				r.write("in", 1, plain)
				if err := r.runFor(10 * second); (err != nil) != crashes {
					r.Fatalf("the first process returns %v", err)
				}
				r.sleep(10 * second)
				r.start()
				r.sleep(10 * second)
				if at := r.metric("start_after_crash_time_seconds"); (at > 0) != crashes {
					r.Errorf("state directory %v, crash %v: the metric is %v", hasDir, crashes, at)
				}
			})
		}
	}
}

func TestAppIsMeantToRunUntilItsLastProcessIsStopped(t *testing.T) {
	inVirtualTime(t, func(r *rig) {
		r.From(in).ToTable("table")
		is := func(want plantopic.Intent) bool {
			got, _, err := plantopic.ReadIntent(r.ctx, r.client, "app")
			return err == nil && got == want
		}
		if r.must(r.runFor(10 * second)); !is(plantopic.Stopped) {
			r.Error("the only process was stopped, but the app is meant to run")
		}
		r.start()
		r.must(r.runFor(20 * second))
		r.within("the process that remains has said so", 20*second, func() bool { return is(plantopic.Running) })
	})
}
