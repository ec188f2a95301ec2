package postgres_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/sink/postgres"
)

// report is a version of a program that adds up each shop's amounts by the hour, and copies each shop's latest amount.
// It also writes a row for each amount that a shop has had, straight from the stream.
type report struct{ hasCents, skipsRefunds, lacksLatest bool }

func (r report) build(url string) (*topology.Topology, *topology.WindowedTable[int64, int64]) {
	type row struct {
		Hour  int64 `db:",key"`
		Shop  int64 `db:",key"`
		Euros int64
	}
	type wideRow struct {
		row
		Cents int64
	}
	narrow := func(k topology.WindowedKey[int64], euros int64) row {
		return row{k.Start / time.Hour.Milliseconds(), k.Key, euros}
	}
	wide := func(k topology.WindowedKey[int64], euros int64) wideRow {
		return wideRow{narrow(k, euros), 100 * euros}
	}

	t := topology.New()
	amounts := t.From(numbers)
	latest := amounts.ToTable("latest")
	if r.skipsRefunds {
		amounts = amounts.Filter(func(euros int64) bool { return euros > 0 }, topology.Version(2))
	}
	hours := amounts.GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0)).Sum("sums", topology.Identity, topology.OnWindowClose())
	hourRows := postgres.Upsert(url, "hours", narrow)
	latestRows := postgres.Upsert(url, "latest", func(shop, euros int64) row { return row{0, shop, euros} })
	amountRows := postgres.Upsert(url, "amounts", func(shop, euros int64) row { return row{euros, shop, euros} }, postgres.NoDeletes())
	if r.hasCents {
		amountRows = postgres.Upsert(url, "amounts", func(shop, euros int64) wideRow { return wideRow{row{euros, shop, euros}, 100 * euros} }, postgres.NoDeletes())
		hourRows = postgres.Upsert(url, "hours", wide)
		latestRows = postgres.Upsert(url, "latest", func(shop, euros int64) wideRow { return wideRow{row{0, shop, euros}, 100 * euros} })
	}
	amounts.Map(func(shop, euros int64) (int64, int64) { return shop, euros }).ToSink("amount-rows", amountRows) // Map drops tombstones
	hours.ToSink("hour-rows", hourRows)
	if !r.lacksLatest {
		latest.ToSink("latest-rows", latestRows)
	}
	return t, hours
}

// reportProcess runs a report in the test's own process.
type reportProcess struct {
	hours *stream.WindowView[int64, int64]
	stop  func()
}

// replace starts a version, and stops the previous process once the new one is ready.
func (w *world) replace(previous *reportProcess, r report) *reportProcess {
	top, hours := r.build(w.db.URL)
	plan, err := top.Build()
	must(w.t, err)
	app, err := stream.New(plan, stream.Config{AppID: "app", Bootstrap: []string{w.broker.Addr()}, Workers: 1, StateDir: w.t.TempDir()})
	must(w.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := app.Run(ctx); err != nil {
			w.t.Error(err)
		}
	})
	p := &reportProcess{hours: app.WindowedTable(hours), stop: func() {
		cancel()
		running.Wait()
	}}
	w.t.Cleanup(p.stop)
	await.True(w.t, "the new process is ready", func() bool { return app.Ready() == nil })
	if previous != nil {
		previous.stop()
	}
	return p
}

func (w *world) sell(hour, shop, euros int64) {
	must(w.t, w.input.WriteRecords(w.t.Context(), &topology.Record[int64, int64]{Key: shop, Value: euros, Time: time.Unix(hour*3600, 0)}))
}

func (w *world) awaitResult(query, want string) {
	w.t.Helper()
	var got string
	defer func() {
		if got != want {
			w.t.Logf("the last result was %s", got)
		}
	}()
	await.True(w.t, query+" gives "+want, func() bool {
		got = w.db.Query(w.t, query)
		return got == want
	})
}

func TestTablesFollowTheProgram(t *testing.T) {
	slow.Test(t)
	const (
		hours  = "SELECT hour, shop, cents FROM hours ORDER BY hour, shop"
		latest = "SELECT shop, cents FROM latest ORDER BY shop"
	)
	w := newWorld(t, 1)
	must(t, w.client.AlterConfigs(t.Context(), client.TopicResource(numbers.Name), map[string]string{"retention.ms": "-1"}))
	for _, table := range []string{"hours", "latest", "amounts"} {
		w.db.Query(t, "CREATE TABLE "+table+" (hour bigint, shop bigint, euros bigint, cents bigint DEFAULT 0, note text, PRIMARY KEY (hour, shop))")
	}
	w.db.Query(t, "INSERT INTO hours VALUES (3, 9, 0, 0, 'from another program')")
	w.sell(1, 1, -1)
	w.sell(2, 1, 1)
	w.sell(2, 1, -3)
	w.sell(3, 1, 5)
	w.sell(3, 1, -1)
	w.sell(3, 2, -1)
	w.sell(4, 1, 7)
	p := w.replace(nil, report{})
	w.awaitResult(hours, "[[1 1 0] [2 1 0] [3 1 0] [3 2 0] [3 9 0]]")
	w.db.Query(t, "UPDATE hours SET note = 'checked'")

	p = w.replace(p, report{hasCents: true})
	w.awaitResult(hours, "[[1 1 -100] [2 1 -200] [3 1 400] [3 2 -100] [3 9 0]]")
	w.awaitResult(latest, "[[1 700] [2 -100]]")
	w.awaitResult("SELECT cents FROM amounts WHERE shop = 1 ORDER BY cents", "[[-300] [-100] [100] [500] [700]]")

	// Hour 1 loses its input, so it keeps its result. The app knows that hour 2 has lost nothing.
	must(t, w.client.DeleteRecords(t.Context(), map[client.Partition]int64{{Topic: numbers.Name}: 1}))
	p = w.replace(p, report{hasCents: true, skipsRefunds: true, lacksLatest: true})
	w.awaitResult(hours, "[[1 1 -100] [2 1 100] [3 1 500] [3 9 0]]")
	w.db.Expect(t, "SELECT DISTINCT note FROM hours", "[[checked]]")

	// Shop 2 is deleted while the table has no sink.
	key, err := numbers.Key.Append(nil, 2)
	must(t, err)
	deletion, err := numbers.Decode(key, nil, time.Unix(4*3600, 0), nil)
	must(t, err)
	must(t, w.input.WriteRecords(t.Context(), deletion))
	w.sell(5, 1, 8)
	w.awaitResult("SELECT cents FROM hours WHERE hour = 4", "[[700]]")
	must(t, w.client.DeleteRecords(t.Context(), map[client.Partition]int64{{Topic: numbers.Name}: 6}))
	p = w.replace(p, report{hasCents: true, skipsRefunds: true})
	w.awaitResult(latest, "[[1 800]]")

	next := int64(6)
	await.True(t, "the store has dropped hour 3 along with its input", func() bool {
		w.sell(next, 1, 1)
		next++
		_, found, err := p.hours.Get(t.Context(), topology.WindowedKey[int64]{Key: 1, Window: topology.Window{Start: 3 * 3600_000, End: 4 * 3600_000}})
		return err == nil && !found
	})
}
