package health_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology"
)

// Each app is broken from the start, or after half a minute. It must report the problem soon, and then without a break.
// The console, both commands and the alert rules must agree with it.
func TestBrokenAppsHaveAProblem(t *testing.T) {
	alerts := newAlertCheck(t)
	for i, c := range brokenApps {
		t.Run(c.name, func(t *testing.T) {
			if i >= 3 {
				slow.Test(t)
			}
			inVirtualTime(t, func(r *rig) {
				c.prepare(r)
				r.start()
				scraped := alerts.scrape(r)
				r.within("the app reports "+c.problem, c.within, func() bool { return r.has(c.problem, c.detail) })
				r.Logf("after %v: %q", time.Since(r.began), r.problems())
				r.within("the app reports more than a hint", minute, func() bool { return len(r.ownView().alerting()) > 0 })
				r.always("the problem stays for the delay of its alert", alertDelay, func() bool { return r.has(c.problem, "") })
				r.checkAgreement()
				synctest.Wait() // so that no problem begins between the last view and the last scrape
				scraped.expect(r.ownView().alerting())
			})
		})
	}
}

var brokenApps = []struct {
	name, problem, detail string
	within                time.Duration
	prepare               func(*rig)
}{
	{"all calls fail", "stuck-calls call", "the service is down", 40 * second, func(r *rig) {
		r.call(func(context.Context, *text) error { return errDown })
		r.write("in", 100, plain)
	}},
	{"a field was renamed", "unmet-expectation paid", "expected RecordsEvery(30s), but the last record was", 80 * second, func(r *rig) {
		r.From(in).Filter(func(v string) bool { return strings.Contains(v, `"status":"paid"`) }, topology.Named("paid")).Expect(everyHalfMinute).To(out)
		r.feed("in", 10, 2*second, r.changed(always(`{"ids":[1],"order":{"status":"paid"}}`), always(`{"ids":[1],"order":{"state":"paid"}}`)))
	}},
	{"seconds are read as milliseconds", "implausible-time in", "looks like seconds", 10 * second, func(r *rig) {
		r.count(topology.Tumbling(minute).Grace(0), timeInValue)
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
	{"a function does not return", "stuck-tasks geocode", `"geocode" has been stuck on topic in, partition`, 40 * second, func(r *rig) {
		r.From(in).Peek(r.taking(time.Hour), topology.Named("geocode")).To(out)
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
	{"a producer uses another partitioner", "misplaced-keys in", "the hash murmur2", 40 * second, func(r *rig) {
		r.join()
		r.write("rows", 100, plain)
		write := r.writer("in", func(i int) plan.Record {
			return inPartition(client.PartitionBy(record.SaramaHash, plain(i).Key, 2), plain(i))
		})
		r.background.Go(func() {
			for r.sleep(30 * second) { // the app would refuse to start if the first ones were there already
				write(100)
			}
		})
	}},
	{"the producer for a count of 20 keys changes its partitioner", "misplaced-keys in", "between two tasks", 40 * second, func(r *rig) {
		r.From(in).GroupByKey().Count("counts")
		r.feed("in", 10, 2*second, r.changed(func(i int) plan.Record { return plain(i % 20) }, func(i int) plan.Record {
			return inPartition(client.PartitionBy(record.LibrdkafkaHash, plain(i%20).Key, 2), plain(i%20))
		}))
	}},
	{"a producer chooses partitions itself", "misplaced-keys in", "OtherHash", 70 * second, func(r *rig) {
		r.From(in).LeftJoinTable(r.From(rows).ToTable("table"), firstOfLeft).To(out)
		r.write("rows", 100, plain)
		r.feed("in", 300, 5*second, r.changed(plain, func(i int) plan.Record { return inPartition(int32(i%2), sentRecord(fmt.Sprint("key-", i), "v")) }))
	}},
	{"the producer has died", "unmet-expectation in", "the last record was", 50 * second, func(r *rig) {
		r.From(in).Expect(everyHalfMinute).To(out)
		r.write("in", 100, plain)
	}},
	{"the producer writes to another topic", "unmet-expectation rows", "no record since", 50 * second, func(r *rig) {
		r.From(rows).Expect(everyHalfMinute).To(out)
		r.write("in", 100, plain)
	}},
	{"a field is misspelled", "missing-field in", `"ammount" instead`, 20 * second, func(r *rig) {
		r.orders().To(out)
		r.write("in", 2000, always(`{"ammount":1}`))
	}},
	{"a nested field of a global table was renamed", "missing-field rows", `"Buyer.town" instead`, 20 * second, func(r *rig) {
		r.From(in).JoinGlobal(r.Global(ordersIn("rows")), topology.Identity, func(_ string, o order) string { return o.Buyer.City }).To(out)
		r.write("rows", 30, always(`{"buyer":{"id":"7","city":"Ulm"}}`))
		r.write("rows", 1000, always(`{"buyer":{"id":"7","town":"Ulm"}}`))
	}},
	{"one record is late", "late-records counts", "more grace would have kept it", 20 * second, func(r *rig) {
		r.count(topology.Tumbling(minute))
		r.write("in", 3, thirdIsLate)
	}},
	{"one record is late for its session", "late-records counts", "more grace would have kept it", 20 * second, func(r *rig) {
		r.count(topology.Session(minute))
		r.write("in", 3, thirdIsLate)
	}},
	{"one record is late for a join", "late-records pairs", "more grace would have kept it", 20 * second, func(r *rig) {
		r.From(in).Join("pairs", r.From(rows), topology.Within(minute), first).To(out)
		r.write("in", 3, thirdIsLate)
	}},
	{"too many records are late", "unmet-expectation counts", "50 of the last 500 records were late (10%)", 30 * second, func(r *rig) {
		r.From(in).GroupBy("all", func(string) string { return "all" }).Window(topology.Tumbling(minute).Grace(0)).Count("counts").Expect(topology.LateAtMost(0.01))
		r.write("in", 500, oneInTenIsLate)
	}},
	{"the table of a join is empty", "unmet-expectation join", "0 of the last 500 records matched", 40 * second, func(r *rig) {
		r.join(mostMatch)
		r.write("in", 500, plain)
	}},
	{"the keys of a join have changed", "unmet-expectation join", "expected MatchedAtLeast(0.9)", minute, func(r *rig) {
		r.join(mostMatch)
		r.write("rows", 100, plain)
		r.feed("in", 10, 2*second, r.changed(plain, unknownKeys))
	}},
	{"the keys of a left join have changed", "unmet-expectation join", "records matched", minute, func(r *rig) {
		r.From(in).LeftJoinTable(r.From(rows).ToTable("table"), firstOfLeft, topology.Named("join")).Expect(mostMatch).To(out)
		r.write("rows", 100, plain)
		r.feed("in", 10, 2*second, r.changed(plain, unknownKeys))
	}},
	{"one of three producers has changed its keys", "unmet-expectation join", "records matched", 90 * second, func(r *rig) {
		r.join(mostMatch)
		r.write("rows", 100, plain)
		r.feed("in", 10, 2*second, r.changed(plain, mixed(3, unknownKeys, plain)))
	}},
	{"a field that is added up was renamed", "missing-field in", `"amount", but none of 100 recent records has it; they have "total"`, 90 * second, func(r *rig) {
		r.readOrders(`{"amount":1}`, 30*second, always(`{"total":1}`))
	}},
	{"one of two producers has died", "unmet-expectation from-eu", "the last record was", 80 * second, func(r *rig) {
		records := r.From(in).Expect(everyHalfMinute)
		records.Filter(func(v string) bool { return v == "eu" }, topology.Named("from-eu")).Expect(everyHalfMinute)
		records.To(out)
		r.feed("in", 10, 2*second, r.changed(mixed(2, always("eu"), always("us")), always("us")))
	}},
	{"the keys of a join with a long window have changed", "unmet-expectation pairs", "expected RecordsEvery", 80 * second, func(r *rig) {
		r.From(in).Join("pairs", r.From(rows), topology.Within(time.Hour).Grace(0), first).Expect(everyHalfMinute).To(out)
		r.write("rows", 100, plain)
		r.feed("in", 10, 2*second, r.changed(plain, unknownKeys))
	}},
	{"an object has become null", "unmet-expectation has-buyer", "records passed", minute, func(r *rig) {
		r.orders().Filter(func(id string) bool { return id != "" }, topology.Named("has-buyer")).Expect(mostPass)
		r.feed("in", 10, 2*second, r.changed(always(`{"amount":1,"buyer":{"id":"7"}}`), always(`{"amount":1,"buyer":null}`)))
	}},
	{"a processor gets only one value", "unmet-expectation detector", "records passed", 90 * second, func(r *rig) {
		r.emitChanges()
		r.feed("in", 10, 2*second, r.changed(plain, always("0")))
	}},
	{"one side of a left join of streams has stopped", "unmet-expectation pairs", "records matched", 2 * minute, func(r *rig) {
		r.From(in).LeftJoin("pairs", r.From(rows), topology.Within(5*second).Grace(0), firstOfLeft).Expect(mostMatch).To(out)
		write := r.writer("rows", plain)
		r.background.Go(func() {
			for write(10); r.sleep(2*second) && !r.after(30*second); {
				write(10)
			}
		})
		steady(r)
	}},
	{"all records have got the same id", "unmet-expectation once", "records passed", minute, func(r *rig) {
		r.From(in).Distinct("once", time.Hour).Expect(mostPass).To(out)
		r.feed("in", 10, 2*second, r.changed(func(i int) plan.Record { return sentRecord(fmt.Sprint(i), "v") }, func(int) plan.Record { return sentRecord("0", "v") }))
	}},
	{"all jobs fail and are tried again for ever", "unmet-expectation in.merge.split.1", "records passed", minute, func(r *rig) {
		r.retryBad(mostPass)
		r.feed("in", 10, 2*second, r.changed(plain, always("bad")))
	}},
	{"the keys of two streams never match", "unmet-expectation pairs", "records matched (0%)", minute, func(r *rig) {
		r.From(in).Join("pairs", r.From(rows), topology.Within(10*second).Grace(0), first).Expect(mostMatch).To(out)
		r.feed("rows", 10, 2*second, unknownKeys)
		steady(r)
	}},
	{"all records are skipped", "losing-operator check", "", 90 * second, func(r *rig) {
		r.From(in).PeekRecord(func(t *text) error { return map[bool]error{true: errors.New("wrong")}[t.Value == "bad"] },
			topology.Named("check"), topology.OnError(topology.Skip())).To(out)
		r.feed("in", 10, 2*second, r.changed(plain, always("bad")))
	}},
	{"the keys are missing", "losing-operator in.group-by-key", "", 60 * second, func(r *rig) {
		r.count(topology.Tumbling(minute).Grace(0))
		r.feed("in", 10, 2*second, func(i int) plan.Record {
			return inPartition(int32(i%2), plan.Record{Value: []byte("v"), Timestamp: time.Now().UnixMilli()})
		})
	}},
	{"all values are null", "unmet-expectation counts", "the last record was", 90 * second, func(r *rig) {
		r.From(in).GroupBy("by-value", topology.Identity).Count("counts").Expect(everyHalfMinute)
		r.feed("in", 10, 2*second, r.changed(plain, func(int) plan.Record { return plan.Record{Key: []byte("k"), Timestamp: time.Now().UnixMilli()} }))
	}},
	{"two records in a row are from the future", "late-records counts", "of partition 1 of topic in is from the future", 20 * second, func(r *rig) {
		r.count(topology.Tumbling(10*second).Grace(0), timeInValue)
		r.feed("in", 10, 2*second, func(i int) plan.Record {
			return inPartition(1, sentRecord("k", fmt.Sprint(time.Now().Add(map[bool]time.Duration{true: 50 * minute}[i == 20 || i == 21]).UnixMilli())))
		})
	}},
	{"the field with the time is missing", "implausible-time in", "may be missing", 45 * second, func(r *rig) {
		r.From(in, timeInValue).To(out)
		r.feed("in", 10, 2*second, r.changed(withTime(func(int) int64 { return time.Now().UnixMilli() }), withTime(func(int) int64 { return 0 })))
	}},
	{"local time is read as UTC", "implausible-time in", "time zone", 10 * second, func(r *rig) {
		r.count(topology.Tumbling(minute).Grace(0), timeInValue)
		r.feed("in", 10, 2*second, withTime(func(int) int64 { return time.Now().Add(2 * time.Hour).UnixMilli() }))
	}},
	{"the clock of the producer has stopped", "stuck-time in", "its event time stays at", 90 * second, func(r *rig) {
		r.count(topology.Tumbling(10*second).Grace(0), timeInValue)
		r.feed("in", 10, 2*second, withTime(func(int) int64 { return r.began.UnixMilli() }))
	}},
	{"an empty partition holds back the windows", "stuck-time by-value", "waits for partition 1", 90 * second, func(r *rig) {
		r.From(in, topology.IdleTimeout(time.Hour)).GroupBy("by-value", topology.Identity).Window(topology.Tumbling(10*second).Grace(0)).Count("counts", topology.OnWindowClose())
		r.feed("in", 10, 2*second, func(i int) plan.Record { return inPartition(0, plain(i)) })
	}},
}
