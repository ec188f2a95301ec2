package health_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
)

func TestUnusualAppsHaveNoProblem(t *testing.T) {
	slow.Extra(t)
	for i, c := range unusualApps {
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

var unusualApps = []struct {
	name    string
	prepare func(*rig)
}{
	{"no input", func(r *rig) { r.join() }},
	{"a filter that passes one record in 500", func(r *rig) {
		keep(r, func(n int64) bool { return n%500 == 0 })
		r.feed("in", 100, 2*second, plain)
	}},
	{"input that has ended", func(r *rig) {
		r.count(topology.Tumbling(second).Grace(0))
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
		r.write("rows", 100, firstRows)
		r.write("in", 1500, history(1500))
		r.feed("rows", 10, 2*second, plain)
	}},
	{"a replay in two processes for which a later task waits", func(r *rig) {
		keyed := r.From(in).Peek(r.taking(240 * time.Millisecond)).SelectKey(topology.Identity)
		keyed.Repartition("again").LeftJoinTable(r.From(rows).ToTable("table"), firstOfLeft).To(out)
		r.write("rows", 100, firstRows)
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
		r.count(topology.Tumbling(24*time.Hour).Grace(0), timeInValue)
		r.feed("in", 10, 2*second, withTime(func(int) int64 { return r.began.UnixMilli() }))
	}},
	{"short windows behind a repartition, and an empty partition", func(r *rig) {
		r.From(in).GroupBy("by-value", topology.Identity).Window(topology.Tumbling(second).Grace(0)).Count("counts", topology.OnWindowClose())
		r.feed("in", 10, 20*second, func(i int) plan.Record { return inPartition(0, plain(i)) })
	}},
	{"old event times in new records", func(r *rig) {
		r.count(topology.Tumbling(minute).Grace(0), timeInValue)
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
		counts := r.From(rows).GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0)).Count("counts", topology.OnWindowClose()).DropWindow().ToTable("last")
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
		r.From(in).Delay("later", func(t *text) time.Time { return t.Time.Add(time.Hour) }, topology.WallClock(0)).To(out)
		steady(r)
	}},
	{"only duplicates after the first records", func(r *rig) {
		r.From(in).Distinct("once", time.Hour).To(out)
		steady(r)
	}},
	{"a commit interval of a minute", func(r *rig) {
		r.cfg.CommitInterval = minute
		r.cfg.TransactionTimeout = 3 * minute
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
		r.From(in).Merge(r.From(rows)).GroupBy("by-value", topology.Identity).Window(topology.Tumbling(second).Grace(0)).Count("counts", topology.OnWindowClose())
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
	{"a field is replaced by one that the type reads too", func(r *rig) {
		r.readOrders(`{"amount":1}`, 30*second, always(`{"cents":100}`))
	}},
	{"a field that the type does not read is renamed", func(r *rig) {
		r.readOrders(`{"amount":1,"host":"a"}`, 30*second, always(`{"amount":1,"node":"a"}`))
	}},
	{"a rare field beside one that the type does not read", func(r *rig) {
		r.orders().To(out)
		r.write("in", 3000, mixed(1500, always(`{"amount":1,"cents":1,"at":1}`), always(`{"amount":1,"at":1}`)))
	}},
	{"an optional field ends", func(r *rig) {
		r.readOrders(`{"amount":1,"coupon":"SALE"}`, 170*second, always(`{"amount":1}`))
	}},
	{"another type of event joins the topic", func(r *rig) {
		r.readOrders(`{"amount":1}`, 30*second, mixed(2, always(`{"reason":"late"}`), always(`{"amount":1}`)))
	}},
	{"a join that is expected to match nothing", func(r *rig) {
		r.cfg.ExpectedProblems = []string{"unmet-expectation:join"}
		r.join(mostMatch)
		steady(r)
	}},
	{"a shop that sells out", func(r *rig) {
		r.From(in).Expect(everyHalfMinute).Filter(func(v string) bool { return v != "sold out" }).To(out)
		r.feed("in", 10, 2*second, r.changedAfter(3*minute, plain, always("sold out")))
	}},
	{"a quiet night", func(r *rig) {
		r.join(mostMatch.Over(minute), topology.RecordsEvery(12*time.Hour))
		r.write("rows", 95, firstRows)
		r.write("in", 100, plain)
	}},
	{"two processes, and only one partition at a time has records", func(r *rig) {
		r.From(in).Expect(everyHalfMinute).To(out)
		r.feed("in", 1, 20*second, func(i int) plan.Record { return inPartition(int32(i/6%2), plain(i)) })
		r.start()
	}},
	{"the expected records are at the end of a backlog", func(r *rig) {
		r.From(in).Peek(r.taking(second)).Filter(func(v string) bool { return v == "new" }).Repartition("again").Expect(everyHalfMinute).To(out)
		r.write("in", 100, plain)
		r.feed("in", 1, 10*second, always("new"))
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
		r.feed("in", 20, 2*second, func(i int) plan.Record { return inPartition(int32(i%2), sentRecord("k", fmt.Sprint(i%2))) })
		r.start()
		r.sleep(30 * second)
	}},
	{"another partitioner without a join", func(r *rig) {
		r.From(in).GroupByKey().Count("counts")
		r.feed("in", 100, 5*second, func(i int) plan.Record {
			return inPartition(client.PartitionBy(record.SaramaHash, plain(i).Key, 2), plain(i))
		})
	}},
}

// firstRows are older than any history. Without them, a join would rightly report that it has found its table empty.
func firstRows(i int) plan.Record {
	row := plain(i)
	row.Timestamp -= (366 * 24 * time.Hour).Milliseconds()
	return row
}
