package console

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

const appToken = "the token of the apps"

type sale struct {
	Country  string `json:"country"`
	Cents    int64  `json:"cents"`
	Currency string `json:"currency"`
}

var sales = topology.NewTopic("sales", serde.String, serde.JSON[sale]())

// revenueApp is the app "revenue". It cannot convert yen until knowsYen is set.
type revenueApp struct {
	*fixture
	output   string
	knowsYen atomic.Bool
}

func (f *fixture) newRevenue(output string) *revenueApp {
	for _, name := range []string{"sales", "large-sales", "sales-failed", output} {
		f.topic(name, 2)
	}
	return &revenueApp{fixture: f, output: output}
}

func (a *revenueApp) topology(window time.Duration) *topology.Topology {
	t := topology.New()
	euros := t.From(sales).MapValuesRecord(func(r *topology.Record[string, sale]) (sale, error) {
		if r.Value.Currency == "JPY" && !a.knowsYen.Load() {
			return sale{}, fmt.Errorf("no exchange rate for %s", r.Value.Currency)
		}
		return r.Value, nil
	}, topology.Named("convert"), topology.OnError(topology.DeadLetter("sales-failed"))).Expect(topology.RecordsEvery(time.Hour))
	countries := euros.GroupBy("by-country", func(s sale) string { return s.Country })
	sums := countries.Window(topology.Tumbling(window).Grace(0)).Aggregate("totals", func(sum int64, s sale) int64 { return sum + s.Cents })
	sums.To(topology.NewTopic(a.output, serde.Windowed(serde.String, window), serde.Int64))
	euros.Filter(func(s sale) bool { return s.Cents >= 40_000 }, topology.Named("only-large")).To(topology.NewTopic("large-sales", sales.Key, sales.Value))
	return t
}

func (a *revenueApp) start() (stop func()) { return a.run("revenue", a.topology(time.Minute)) }

// sell writes a sale of 7 cents.
func (a *revenueApp) sell(country, currency string, at time.Time) {
	a.produce("sales", 1, func(int) (int, record.Record) {
		return 0, record.Record{Timestamp: at.UnixMilli(), Key: []byte("sale-1"), Value: fmt.Appendf(nil, `{"country":%q,"cents":7,"currency":%q}`, country, currency)}
	})
}

// failingTopology fails on each sale, with an error that quotes it.
func failingTopology() *topology.Topology {
	t := topology.New()
	t.From(sales).PeekRecord(func(r *topology.Record[string, sale]) error {
		return errors.New("no tax rate for " + r.Value.Country)
	}, topology.Named("add-tax")).ToTable("invoices")
	return t
}

// run starts a process of an app, and waits until the console knows the app.
func (f *fixture) run(id string, t *topology.Topology) (stop func()) {
	_, stop = f.runApp(id, t)
	return stop
}

func (f *fixture) runApp(id string, t *topology.Topology) (app *stream.App, stop func()) {
	p, err := t.Build()
	must(f.t, err)
	app, err = stream.New(p, stream.Config{AppID: id, Bootstrap: f.bootstrap, Query: stream.QueryPort{Token: appToken}, Metrics: f.metrics,
		Workers: 1, StandbyReplicas: 1, RestartTask: stream.RestartFor(time.Hour)})
	must(f.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { f.t.Logf("app %s has ended: %v", id, app.Run(ctx)) })
	stop = func() { cancel(); running.Wait() }
	f.t.Cleanup(stop)
	f.until("/api/apps/"+id+"/tasks", `"pending_calls": 0`) // a process has answered
	return app, stop
}

// until waits until a response contains a text, and returns it.
func (f *fixture) until(path, text string) (body string) {
	f.t.Helper()
	for start := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		if _, body = f.send(path, nil); strings.Contains(body, text) {
			return body
		}
		if time.Since(start) > await.Timeout {
			f.t.Fatalf("%s does not show %q: %.5000s", path, text, body)
		}
	}
}

// joiningTopology has a broad picture with all kinds of edges.
func joiningTopology() *topology.Topology {
	t := topology.New()
	all := t.From(sales)
	reviews := t.From(topology.NewTopic("large-sales", sales.Key, sales.Value)).ToTable("reviews")
	branches := all.Branch(func(s sale) bool { return s.Country == "DE" }, func(s sale) bool { return s.Country == "US" })
	joined := branches[0].Merge(branches[1].Distinct("once", time.Minute)).LeftJoinTable(reviews, func(s, _ sale, _ bool) sale { return s })
	joined.Merge(branches[2]).To(topology.NewTopic("checked", sales.Key, sales.Value))
	return t
}

// newAppShowcase starts apps with some traffic, and returns their pages.
func newAppShowcase(t *testing.T) (*fixture, []showcase) {
	needBrowser(t)
	f := newFixture(t)
	f.console.refresh = 2 * time.Second
	a := f.newRevenue("revenue-per-minute")
	f.topic("checked", 2)
	a.start()
	a.start()
	f.run("fraud-check", joiningTopology())
	f.topic("sums", 2)
	f.run("rollup", rollupTopology())
	f.run("invoicing", failingTopology())
	w, err := stream.NewWriter(stream.Config{Bootstrap: f.bootstrap}, sales)
	must(t, err)
	var selling sync.WaitGroup
	t.Cleanup(func() { selling.Wait(); w.Close() })
	selling.Go(func() {
		countries := strings.Fields("DE DE DE DE US US US SE SE FR BR IN JP")
		for i := 0; pause.For(t.Context(), 500*time.Millisecond); {
			var batch []*topology.Record[string, sale]
			for range 150 + i%61 {
				i++
				r := &topology.Record[string, sale]{Key: fmt.Sprint("sale-", 100_000+i), Time: time.Now(), Value: sale{countries[i*7%13], int64(i * 7919 % 45_000), "EUR"}}
				if i%997 == 0 {
					r.Value.Country = "JP"
					r.Value.Currency = "JPY"
				} else if i%41 == 0 {
					r.Time = r.Time.Add(-2 * time.Minute)
				}
				batch = append(batch, r)
			}
			_ = w.WriteRecords(t.Context(), batch...) // the end of the test interrupts it
		}
	})
	for range 10 { // rates and samples need some time
		f.send("/api/apps/revenue/operators/totals", nil)
		f.send("/api/apps/revenue/operators/convert", nil)
		time.Sleep(time.Second)
	}
	return f, []showcase{
		{"app", "/apps/revenue", "light"},
		{"app-operator", "/apps/revenue/operators/totals", "dark"},
		{"app-samples", "/apps/revenue/operators/convert", ""},
		{"apps", "/apps", ""},
		{"app-joins", "/apps/fraud-check", ""},
		{"app-rollup", "/apps/rollup", ""},
		{"app-topics", "/apps/revenue/topics", ""},
		{"topics-with-apps", "/topics", ""},
		{"app-operators", "/apps/revenue/operators", ""},
		{"app-store", "/apps/revenue/stores/totals", ""},
		{"app-tasks", "/apps/revenue/tasks", ""},
		{"app-failing", "/apps/invoicing/tasks", ""},
		{"app-letters", "/apps/revenue/dead-letters", ""},
		{"app-plan", "/apps/revenue/plan", ""},
	}
}

// newProblemShowcase starts apps with all kinds of problems.
func newProblemShowcase(t *testing.T) (*fixture, []showcase) {
	needBrowser(t)
	f := newFixture(t)
	f.console.refresh = 2 * time.Second
	plantProblems(f)
	stop := f.run("old-archive", archiveTopology())
	stop()
	f.pretend("no-port", "p", "")
	f.pretend("invoices", "old", fakePort(t, `{"state": "running"}`))
	f.pretend("invoices-rebuild-0123abcd", "new", fakePort(t, `{"state": "running", "rebuild": {"stores": ["hours", "totals"], "caught_up": true, "changes": [
		"hours: of 1680 rows, 212 changed, 3 removed, 0 added",
		"hours: the windows until 2024-03-01T05:00:00Z aren't recomputed, because retention has deleted some of their input",
		"totals: of a sample of 150000 rows, 12 changed, 0 removed, 0 added; lacks 2 records that only failed in the rebuild"]}}`))
	f.until("/apps/invoices", "212 changed")
	f.until("/api/", "no query port")
	f.until("/api/apps", "hot-key")
	return f, []showcase{
		{"problems", "/", "light"}, {"problem-apps", "/apps", ""}, {"problem-sink", "/apps/archive/operators/database", ""},
		{"stopped-app", "/apps/old-archive", ""}, {"rebuilding-app", "/apps/invoices", ""},
	}
}
