package console

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

// archiveTopology skips refunds in yen, keeps the others by key, joins them with notes, and cannot store the results.
func archiveTopology() *topology.Topology {
	t := topology.New()
	checked := t.From(topology.NewTopic("refunds", sales.Key, sales.Value)).PeekRecord(func(r *topology.Record[string, sale]) error {
		if r.Value.Currency == "JPY" {
			return errors.New("no refunds in JPY")
		}
		return nil
	}, topology.Named("check"), topology.OnError(topology.Skip()))
	checked.ToTable("last-refund")
	notes := t.From(topology.NewTopic("notes", serde.String, serde.String)).ToTable("last-note")
	joined := checked.LeftJoinTable(notes, func(s sale, _ string, _ bool) sale { return s }, topology.Named("add-note"))
	joined.ToSink("database", &sinktest.Target[string, sale]{Fail: func(sink.Batch[string, sale]) error {
		return errors.New("dial tcp 10.0.0.7:5432: connection refused")
	}})
	return t
}

// plantProblems starts four apps that have nine kinds of problems.
func plantProblems(f *fixture) {
	a := f.newRevenue("out")
	f.topic("refunds", 1)
	f.topic("notes", 1)
	a.start()
	a.start() // a key is hot only by its share of the input of all processes
	f.run("invoicing", failingTopology())
	f.run("archive", archiveTopology())
	audit := topology.New()
	audit.From(topology.NewTopic("notes", serde.String, serde.String)).ToTable("seen")
	paused, _ := f.runApp("audit", audit)
	paused.Pause()

	now := time.Now()
	a.sell("SE", "EUR", now)
	a.sell("NO", "EUR", now) // confirms the partition's first time
	a.sell("SE", "EUR", now.Add(-time.Hour))
	a.sell("JP", "JPY", now)
	a.sell("JP", "JPY", now)
	f.produce("refunds", 3, func(i int) (int, record.Record) {
		return 0, record.Record{Key: [][]byte{[]byte("a"), []byte("b"), nil}[i], Value: fmt.Appendf(nil, `{"currency":%q}`, []string{"JPY", "EUR", "EUR"}[i])}
	})
	f.until("/api/apps/archive", status.StuckSink) // the refunds have had their turn
	f.produce("notes", 10, func(int) (int, record.Record) {
		return 0, record.Record{Key: []byte("b"), Value: []byte("old"), Timestamp: now.Add(-time.Minute).UnixMilli()}
	})

	w, err := stream.NewWriter(stream.Config{Bootstrap: f.bootstrap}, sales)
	must(f.t, err)
	var selling sync.WaitGroup
	f.t.Cleanup(func() { selling.Wait(); w.Close() })
	selling.Go(func() {
		for pause.For(f.t.Context(), 250*time.Millisecond) {
			batch := make([]*topology.Record[string, sale], 400)
			for i := range batch {
				country := "DE"
				if i%8 == 0 {
					country = fmt.Sprint("country-", i)
				}
				batch[i] = &topology.Record[string, sale]{Key: "sale", Time: now, Value: sale{country, 7, "EUR"}}
			}
			_ = w.WriteRecords(f.t.Context(), batch...) // the end of the test interrupts it
		}
	})
}

// Each problem is on the overview with its next step, and its link leads to the evidence.
func TestBrowserFindsEachProblemFromTheOverview(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	needBrowser(t)
	f := newFixture(t)
	plantProblems(f)
	b := f.open("/")
	for _, c := range []struct{ title, next, where, evidence string }{
		{"App invoicing: Errors have stopped", "OnError", "#tasks", "no tax rate for"},
		{"App archive: Sink database cannot write", "check the target system", ".problems", "connection refused"},
		{"App audit: The program has paused 1 task", "App.Resume", "td .badge", "Paused"},
		{"App revenue: Topic sales-failed has 2 waiting dead letters", "leat app redrive", ".letters li", "2 letters"},
		{"App archive: Operator check has skipped", "DeadLetter", ".problems", "no refunds in JPY"},
		{"App revenue: Operator totals has dropped", "Increase Grace", ".problems", "more grace would have kept it"},
		{"App archive: Topic notes has delivered", "OrderDelay", "#sources", "notes"},
		{"App archive: Operator last-refund has dropped", "GroupBy", "#dropped", "No key"},
		{"App revenue: Operator totals has a hot key", "finer key", "#hot tr:first-child", "DE"},
	} {
		b.visit("/")
		entry := fmt.Sprintf(`[...document.querySelectorAll(".problems li")].find(e => e.innerText.includes(%q) && e.innerText.includes(%q))`, c.title, c.next)
		b.Await("%s", entry)
		b.leave(func() { b.Eval(entry + `.querySelector(".button").click()`) })
		b.see(c.where, c.evidence)
	}
	b.visit("/apps")
	b.see("table tr:has([href$=revenue])", "2 problems") // dead letters and late records; the hot key is a hint
	if b.Eval(`!!document.querySelector("table .good")`) == true {
		t.Error("an app with problems is green")
	}
}

func TestOldWatermarkIsShownAsADate(t *testing.T) {
	now := time.Date(2027, 1, 3, 12, 0, 0, 0, time.UTC)
	for want, watermark := range map[string]time.Time{
		"in 5 s":               now.Add(5 * time.Second),
		"47 h ago":             now.Add(-47 * time.Hour),
		"2013-01-03 12:00 UTC": now.AddDate(-14, 0, 0).In(time.FixedZone("New York", -5*3600)),
	} {
		if got := watermarkText(watermark, now); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAppNamesThePartitionThatHoldsBackAWatermark(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	a := newFixture(t).newRevenue("out")
	a.start()
	a.start()
	now := time.Now().Truncate(time.Millisecond)
	await.True(t, "the older partition holds back the windows behind the repartition", func() bool {
		a.produce("sales", 2, func(i int) (int, record.Record) { // neither becomes idle
			return i, record.Record{Timestamp: now.Add(-time.Duration(i) * 3 * time.Hour).UnixMilli(), Key: []byte("k"), Value: []byte(`{"country":"SE"}`)}
		})
		time.Sleep(200 * time.Millisecond) // saves CPU
		g := status.Graph{}
		for _, o := range get[topologyData](a.fixture, "/apps/revenue").Operators { // none during a rebalance
			g.Operators = append(g.Operators, o.Operator)
		}
		w := orZero(orZero(g.Operator("totals")).Watermark)
		return w.Time.Equal(now.Add(-3*time.Hour)) && orZero(w.HeldBy).Topic == "sales" && w.HeldBy.Partition == 1
	})
	a.until("/apps/revenue", `partition 1 of <a href="/topics/sales/partitions">`)
	a.until("/apps/revenue/operators", "3 h ago")
	a.until("/apps/revenue", `at most 180 min"`) // the chart, whose first point may be from before both partitions had a time
}

func TestAppShowsTheProgressOfCatchingUp(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.topic("sales", 1)
	f.pretend("busy", "p", fakePort(t, `{"state": "running", "catch_up": {"total": 50000, "left": 20000, "seconds_left": 180}}`))
	if body := f.until("/apps/busy", "30,000 of 50,000 waiting records"); !strings.Contains(body, "About 3 min left") {
		t.Errorf("the page lacks the time: %s", body)
	}
}

func TestInternalTopicsAppearUnderTheirApp(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	a := newFixture(t).newRevenue("out")
	a.topic("revenue-of-users-changelog", 1) // only its name looks internal
	a.start()
	if list := a.until("/topics", "3 internal topics"); strings.Contains(list, "revenue-totals-changelog") || !strings.Contains(list, "revenue-of-users-changelog") {
		t.Errorf("the list of topics: %s", list)
	}
	a.until("/topics?q=totals", "revenue-totals-changelog")
	var own []string
	for _, row := range get[appTopicsData](a.fixture, "/apps/revenue/topics").Own {
		own = append(own, row.Topic)
	}
	if want := []string{"revenue-by-country-repartition", "revenue-plan", "revenue-totals-changelog"}; !slices.Equal(own, want) {
		t.Errorf("got %q, want %q", own, want)
	}
}

func TestDeadLettersAreGroupedByOperatorAndError(t *testing.T) {
	topic := letterTopic{causes: map[causeKey][]letterGroup{}}
	add := func(operator, text string, at int64) {
		headers := []plan.Header{{Key: plan.HeaderOperator, Value: []byte(operator)}, {Key: plan.HeaderError, Value: []byte(text)}}
		must(t, topic.add(0, &plan.Record{Timestamp: at, Headers: headers}, false, &manifest.Manifest{}))
	}
	for i := range int64(10) {
		add("parse", fmt.Sprintf("order o-%d has the unknown field %q", i, strings.Repeat("x", int(i))), 100-i)
		add("call", fmt.Sprint("status ", []int{404, 500, 500}[i%3]), i)
	}
	add("other", "status 404", 7)
	topic.sortGroups()
	var got []string
	for _, g := range topic.Groups {
		got = append(got, fmt.Sprintf("%d %s: %s %v %d-%d", g.Count, g.Operator, g.Error, g.Similar, g.First, g.Last))
	}
	want := []string{`10 parse: order o-0 has the unknown field "" true 91-100`, "6 call: status 500 false 1-8", "4 call: status 404 false 0-9", "1 other: status 404 false 7-7"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
	for i := range maxCauses {
		add("parse", strings.Repeat("x", i), 0)
	}
	if len(topic.causes) != maxCauses || topic.Ungrouped != 3 {
		t.Errorf("%d causes and %d other letters", len(topic.causes), topic.Ungrouped)
	}
}

func TestDeadLettersPageWarnsOfOverwrites(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.topic("prices", 1)
	f.topic("unpriced", 1)
	top := topology.New(topology.OnError(topology.DeadLetter("unpriced")))
	prices := top.From(topology.NewTopic("prices", serde.String, serde.String))
	prices.PeekRecord(func(*topology.Record[string, string]) error { return errors.New("refused") }).ToTable("latest")
	f.run("pricing", top)
	f.produce("prices", 1, func(int) (int, record.Record) { return 0, record.Record{Key: []byte("tea"), Value: []byte("10")} })
	f.until("/apps/pricing/dead-letters", `role="alert">1 of the dead letters`)
}

func TestOverviewBeginsWithTheApps(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.topic("sales", 1)
	f.pretend("archive", "p", fakePort(t, `{"state": "running"}`))
	f.pretend("billing", "p", fakePort(t, `{"state": "running", "problems": [{"kind": "stuck-input", "subject": "sales", "count": 1}]}`))
	await.True(t, "the stuck app comes first, and its problem leads to it", func() bool {
		d := get[overviewData](f, "/")
		return len(d.Apps) == 2 && d.Apps[0].App == "billing" && d.Apps[0].State == "failing" && d.Apps[1].State == "running" &&
			len(d.Problems) == 1 && strings.HasPrefix(d.Problems[0].Link, "/apps/billing")
	})
	if body := f.until("/", "Records are waiting unprocessed in 1 partition"); !strings.Contains(body[:strings.Index(body, "Records are waiting")], `href="/apps/archive"`) {
		t.Errorf("the apps do not come before the problems: %s", body)
	}
}

func TestAppThatHasCrashedIsDown(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.topic("sales", 1)
	f.produce("sales", 1, func(int) (int, record.Record) { return 0, record.Record{Key: []byte("k"), Value: []byte("v")} })
	top := topology.New()
	top.From(topology.NewTopic("sales", serde.String, serde.String)).PeekRecord(func(*topology.Record[string, string]) error { return errors.New("refused") }).ToTable("latest")
	built, err := top.Build()
	must(t, err)
	app, err := stream.New(built, stream.Config{AppID: "billing", Bootstrap: f.bootstrap, RestartTask: func(report.TaskFailure) bool { return false }})
	must(t, err)
	if err := app.Run(t.Context()); err == nil {
		t.Fatal("the app has not failed")
	}
	await.True(t, "the overview shows the crash", func() bool {
		d := get[overviewData](f, "/")
		return len(d.Apps) == 1 && d.Apps[0].State == "down" && d.Problems[0].Severity == critical && strings.Contains(d.Problems[0].Title, "has failed, was killed")
	})
}

func TestLagOfAnAppIncludesItsSinks(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.pretend("archive", "p", fakePort(t, `{"state": "running", "sources": [{"topic": "sales", "lag": 3}], "sink_lag": 40}`))
	await.True(t, "the overview has the sum", func() bool {
		d := get[overviewData](f, "/")
		return len(d.Apps) == 1 && orZero(d.Apps[0].Lag) == 43
	})
}

func TestAppWithoutAGroupIsListed(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.topic("meal-plan", 1)
	f.topic("shop-plan", 1)
	must(t, plantopic.Write(t.Context(), f.client, "meal", "monday", []byte("soup"), time.Now()))
	manifest, err := (&manifest.Manifest{Format: manifest.Format, App: "shop"}).Encode()
	must(t, err)
	must(t, plantopic.Write(t.Context(), f.client, "shop", "shop/lifecycle/1/a", []byte(`{"generation":1,"manifest":`+string(manifest)+"}"), time.Now()))
	must(t, plantopic.WriteIntent(t.Context(), f.client, "shop", plantopic.Running, time.Now()))
	await.True(t, "the only app is down", func() bool {
		apps := get[appsData](f, "/apps").Apps
		return len(apps) == 1 && apps[0].State == "down"
	})
}

func TestAppShowsTheStackOfAHungFunction(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.pretend("shop", "p", fakePort(t, `{"state": "running", "problems": [{"kind": "stuck-tasks", "count": 1, "stack": "main.enrich()"}]}`))
	f.until("/apps/shop", "<pre>main.enrich()</pre>")
}
