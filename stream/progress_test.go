package stream_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// A record is held up upstream of a repartition, even across a restart. The downstream window and row are long
// overdue by the wall clock, but must wait for the record.
func TestClockWaitsForBacklogAfterRestart(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := newCluster(t)
	in := c.topic("in", 1)
	daily := c.topic("daily", 1)
	totals := c.topic("totals", 1)
	var released atomic.Bool
	top := topology.New()
	grouped := top.From(topology.NewTopic(in, serde.String, serde.String)).MapRecord(
		func(r *topology.Record[string, string]) (string, string, error) {
			if r.Value == "waits" && !released.Load() {
				return "", "", errors.New("not yet")
			}
			return "all", r.Value, nil
		}, topology.OnError(topology.Retry(100, 100*time.Millisecond))).Repartition("all").GroupByKey()
	days := grouped.Window(topology.Days(time.UTC).Grace(0)).Count("days", topology.OnWindowClose(), topology.WallClock(time.Millisecond))
	days.To(topology.NewTopic(daily, serde.Calendar(serde.String), serde.Int64))
	grouped.Count("total", topology.TTL(time.Second), topology.WallClock(0)).To(topology.NewTopic(totals, serde.String, serde.Int64))
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	c.produce(in, plan.Record{Value: []byte("passes"), Timestamp: 1}, plan.Record{Value: []byte("gives the first its turn"), Timestamp: 2},
		plan.Record{Value: []byte("waits"), Timestamp: 2})
	app := c.start(p, func(*stream.Config) {})
	newCounts().reach(c.reader(totals), 1, "all")
	time.Sleep(1200 * time.Millisecond) // a punctuation that must do nothing
	app.stoppedWithoutDrain()

	released.Store(true)
	app = c.start(p, func(*stream.Config) {})
	c.reader(daily).until("the idle window", func(r plan.Record) bool {
		if got := text(t, serde.Calendar(serde.String), r); got != "all 0 to 86400: 3" {
			t.Errorf("the window is %q", got)
		}
		return true
	})
	c.reader(totals).until("the removal", func(r plan.Record) bool {
		if r.Value == nil && r.Timestamp != 1002 {
			t.Errorf("the row expired at %d, want 1002", r.Timestamp)
		}
		return r.Value == nil
	})
	view := app.App.WindowedTable(days)
	await.True(t, "a query finds the day", func() bool {
		for e, err := range view.Fetch(t.Context(), "all", time.Unix(0, 0), time.Now()) {
			return err == nil && e.Value == 3 && e.Key.End == 86_400_000
		}
		return false
	})
	app.stopped()
}
