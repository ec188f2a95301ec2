package eventsource_test

import (
	"errors"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// upgradedWallets is the version after plainWallets. It records Received instead of Paid.
func upgradedWallets() *eventsource.Entity[int] {
	return eventsource.New[int]("accounts").
		Command(func(_ int, d *eventsource.Decision, c Paid) error { return d.Record(Received(c)) }).
		Event(func(n int, e Received) int { return n + e.Amount }).
		Upgrade(func(e Paid) Received { return Received(e) })
}

func amountOf(e eventsource.Event) int {
	paid, _ := e.Data.(Paid)
	received, _ := e.Data.(Received)
	return paid.Amount + received.Amount
}

// startTopology runs one more process, which ends at the first failure that isn't retried.
func (c *cluster) startTopology(top *topology.Topology) (*stream.App, func()) {
	built, err := top.Build()
	c.must(err)
	config := c.config
	config.StateDir = c.t.TempDir()
	config.RestartTask = func(report.TaskFailure) bool { return false }
	app, err := stream.New(built, config)
	c.must(err)
	sealed.Open(app).Tuning().Patience = 3 * time.Second
	_, stop := c.startApp(plainWallets(), app)
	return app, stop
}

// Partition 0 has an unknown event. Later events in partition 1 then wait for it in the repartition topic, which has to
// be empty at a cutover. They are hours later, so the drain must not close the unknown event's window either.
func TestReaderWaitsForANewerVersion(t *testing.T) {
	slow.Extra(t)
	for name, tc := range map[string]struct {
		policy  topology.ErrorPolicy
		version int
	}{
		"rolling deploy": {policy: topology.Fail(), version: 1},
		"cutover":        {policy: topology.Skip(), version: 2},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.createTopic("accounts-events", forEver)
			var sums *topology.Table[string, int]
			var counts *topology.Table[string, int64]
			build := func(entity *eventsource.Entity[int], version int) *topology.Topology {
				top := topology.New(topology.OnError(tc.policy))
				events := top.From(entity.Events())
				counts = events.GroupByKey().Count("counts")
				all := events.GroupBy("all", func(eventsource.Event) string { return "all" })
				add := func(sum int, e eventsource.Event) int { return sum + amountOf(e) }
				sums = all.Aggregate("sums", add, topology.Version(version))
				all.Window(topology.Tumbling(time.Hour)).Aggregate("hourly", add).To(hourlySums)
				return top
			}
			c.createTopic(hourlySums.Name, nil)
			c.writeEvent("a", 1, Paid{1}, 0)
			c.writeEvent("a", 2, Received{10}, time.Minute)
			c.writeEvent("a", 3, Paid{100}, 2*time.Minute)
			c.writeEvent("d", 1, Paid{1000}, 3*time.Hour)

			old, stopOld := c.startTopology(build(plainWallets(), 1))
			await.True(t, "the problem is reported", func() bool {
				return strings.Contains(fmt.Sprint(old.Health().Problems), `unknown type "Received"`)
			})
			for _, key := range []string{"a", "d"} {
				await.True(t, "the first event of "+key+" is counted", func() bool {
					n, _, _ := old.Table(counts).Get(c.ctx, key)
					return n == 1
				})
			}
			next, _ := c.startTopology(build(upgradedWallets(), tc.version))
			await.True(t, "the new process is ready", func() bool { return next.Ready() == nil })
			stopOld()
			await.True(t, "the sum is complete", func() bool {
				sum, _, _ := next.Table(sums).Get(c.ctx, "all")
				return sum == 1111
			})
			for r, err := range stream.Read(c.ctx, c.config, hourlySums) {
				c.must(err)
				if r.Value == 111 {
					return
				}
			}
			t.Error("the first hour is incomplete")
		})
	}
}

var (
	hourlySums = topology.NewTopic("hourly", serde.Windowed(serde.String, time.Hour), serde.JSON[int]())
	firstHour  = time.Now().Add(-5 * time.Hour).Truncate(time.Hour)
)

func (c *cluster) writeEvent(key string, version int64, data any, after time.Duration) {
	w, err := stream.NewWriter(c.config, plainWallets().Events())
	c.must(err)
	defer w.Close()
	_, name, _ := strings.Cut(fmt.Sprintf("%T", data), ".")
	e := eventsource.Event{Version: version, Key: key, Type: name, Time: firstHour.Add(after), Data: data}
	c.must(w.WriteRecords(c.ctx, &topology.Record[string, eventsource.Event]{Key: key, Value: e, Time: e.Time}))
}

func TestOldProcessInTheSameAppLosesNoEvent(t *testing.T) {
	slow.Extra(t)
	c := newCluster(t)
	var sums *topology.Table[string, int]
	build := func(entity *eventsource.Entity[int]) *topology.Topology {
		top := topologyOf(entity)
		sums = top.From(entity.Events()).GroupBy("all", func(eventsource.Event) string { return "all" }).Sum("sums", amountOf)
		return top
	}
	client := c.client(upgradedWallets(), nil)
	pay := func() {
		for _, key := range []string{"a", "d"} {
			_, err := client.Send(c.ctx, key, Paid{1})
			c.must(err)
		}
	}
	_, stopOld := c.startTopology(build(plainWallets()))
	pay()
	c.writeEvent("b", 1, Received{100}, 0) // as a new process would, whichever tasks it gets
	pay()
	next, _ := c.startTopology(build(upgradedWallets()))
	await.True(t, "the new process is ready", func() bool { return next.Ready() == nil })
	stopOld()
	pay()
	await.True(t, "the sum is complete", func() bool {
		sum, _, _ := next.Table(sums).Get(c.ctx, "all")
		return sum == 106
	})
}

func TestOtherReadersReportAnUnknownEvent(t *testing.T) {
	slow.Extra(t)
	c := newCluster(t)
	c.start(upgradedWallets())
	old := c.client(plainWallets(), nil)
	reply, err := old.Send(c.ctx, "a", Paid{1})
	c.must(err)
	errs := map[string]error{"Send": reply.EventsErr}
	for _, errs["History"] = range old.History(c.ctx, "a", 0) {
		break
	}
	for _, errs["Follow"] = range old.Follow(c.ctx, "a", 0) {
		break
	}
	for _, errs["Read"] = range stream.Read(c.ctx, c.config, plainWallets().EventsOf(Paid{})) {
		break
	}
	top := topology.New(topology.OnError(topology.Skip()))
	top.From(plainWallets().Events()).MapValues(func(e eventsource.Event) string { return e.Type }).To(textTopic("types"))
	_, errs["replay"] = c.runTopology(top, "--replay", "start..end")
	for _, reader := range []string{"Send", "History", "Follow", "Read", "replay"} {
		if !errors.Is(errs[reader], eventsource.ErrNotUnderstood) {
			t.Errorf("%s: %v", reader, errs[reader])
		}
	}

	request := httptest.NewRequest("POST", "/", nil)
	request.SetPathValue("key", "a")
	response := httptest.NewRecorder()
	old.Serve(response, request, Paid{2})
	if response.Code != 200 || !strings.Contains(response.Body.String(), `"type":"Received"`) {
		t.Errorf("the response is %d %s", response.Code, response.Body)
	}
}

func TestSelectionNoticesUpgrades(t *testing.T) {
	const (
		paid     = `"type":"Paid"`
		received = `"type":"Received","replaces":["Paid"]`
		waits    = -1
	)
	both := plainWallets().Event(func(n int, _ Received) int { return n })
	for name, tc := range map[string]struct {
		topic  topology.Topic[string, eventsource.Event]
		stored string
		want   int
	}{
		"unknown type":             {plainWallets().EventsOf(Paid{}), `"type":"Other","replaces":["Older"]`, 0},
		"new field elsewhere":      {both.EventsOf(Received{}), paid + `,"data":{"New":1}`, 0},
		"new field":                {both.EventsOf(Paid{}), paid + `,"data":{"New":1}`, waits},
		"unknown successor":        {plainWallets().EventsOf(Paid{}), received, waits},
		"unselected successor":     {both.EventsOf(Paid{}), received, waits},
		"unselected predecessor":   {both.EventsOf(Received{}), received, waits},
		"both selected":            {both.EventsOf(Paid{}, Received{}), received, 1},
		"upgrade and an old event": {upgradedWallets().EventsOf(Received{}), paid, 1},
		"upgrade and a new event":  {upgradedWallets().EventsOf(Received{}), received, 1},
		"other part of a split":    {splitBaskets().EventsOf(Picked{}), `"type":"Visited","replaces":["Bought"]`, 0},
		"no part":                  {plainWallets().Upgrade(func(Bought) []Paid { return nil }).Events(), `"type":"Bought"`, waits},
	} {
		records, err := tc.topic.DecodeAll(nil, []byte(`{"version":1,`+tc.stored+`}`), firstHour, nil)
		if len(records) != max(0, tc.want) || errors.Is(err, topology.ErrTemporary) != (tc.want == waits) {
			t.Errorf("%s: %d records (%v)", name, len(records), err)
		}
	}
}

func TestCountHasOnlyTheSelectedParts(t *testing.T) {
	timeOfPicked := topology.EventTime(func(e eventsource.Event) time.Time { _ = e.Data.(Picked); return firstHour })
	for _, option := range []topology.SourceOption{topology.Named("plain"), timeOfPicked, topology.PartitionedBy(topology.OtherHash)} {
		picked := splitBaskets().EventsOf(Picked{})
		top := topology.New()
		top.From(picked, option).GroupByKey().Count("count")
		d := streamtest.New(t, top)
		for _, stored := range slices.Repeat([]string{`"Unknown"`, `"Visited"`, `"Bought","data":{"Items":["a","b"]}`}, 2) {
			if err := d.Input(picked).SendRaw([]byte("k"), []byte(`{"version":1,"type":`+stored+`}`), firstHour); err != nil {
				t.Fatal(err)
			}
		}
		count, _ := d.Store("count", serde.String, serde.Int64).Get("k")
		expectText(t, "the count", count, "4")
	}
}

func TestPlanWithANewEntityOrVersion(t *testing.T) {
	slow.Extra(t)
	c := newCluster(t)
	expectPlan := func(top *topology.Topology, want string) {
		t.Helper()
		out, err := c.runTopology(top, "--plan")
		if err != nil || !strings.Contains(out, want) {
			t.Errorf("the plan lacks %q: %s (%v)", want, out, err)
		}
	}
	accounts := plainWallets()
	saga := eventsource.New[int]("saga", eventsource.Partitions(2)).Event(func(n int, _ Noted) int { return n + 1 }).
		React(accounts, func(key string, _ Paid) string { return key }, func(_ int, d *eventsource.Decision, _ Paid) error { return d.Record(Noted{}) })
	both := topology.NewTopic("both", serde.String, serde.JSON[int]())
	c.createTopic(both.Name, nil)
	var states *topology.Table[string, int]
	withSaga := func() *topology.Topology {
		top := topologyOf(accounts, saga)
		states = saga.States("sagas", top.From(saga.Events()))
		states.Join(accounts.States("balances", top.From(accounts.Events())), func(a, b int) int { return a + b }).To(both)
		return top
	}
	expectPlan(withSaga(), "leat topic create saga-commands")

	top := topologyOf(accounts)
	counts := top.From(accounts.Events()).GroupByKey().Count("counts")
	old, stop := c.startTopology(top)
	client := c.client(accounts, nil)
	reply, err := client.Send(c.ctx, "a", Paid{1})
	c.must(err)
	_, _, err = old.Table(counts).Get(c.ctx, "a", stream.After(reply.Position))
	c.must(err)
	expectPlan(topologyOf(plainWallets(eventsource.Version(2))), "its Version")
	expectPlan(withSaga(), "leat topic create saga-commands")

	c.createTopic("saga-commands", nil)
	c.createTopic("saga-replies", nil)
	next, _ := c.startTopology(withSaga())
	await.True(t, "the new process is ready", func() bool { return next.Ready() == nil })
	stop()
	_, err = client.Send(c.ctx, "a", Paid{1})
	c.must(err)
	await.True(t, "the saga is in its table", func() bool {
		n, _, _ := next.Table(states).Get(c.ctx, "a")
		return n == 1
	})
}
