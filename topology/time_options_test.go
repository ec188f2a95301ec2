package topology_test

import (
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// countsIn counts records in windows of any length.
func countsIn(w topology.Windows, opts ...topology.WindowOption) *topology.Topology {
	top := topology.New()
	table := top.From(in).GroupByKey().Window(w).Count("n", opts...)
	table.To(topology.NewTopic("out", serde.Calendar(serde.String), serde.Int64))
	return top
}

func TestIdleTimeBeginsAgain(t *testing.T) {
	d := newDriver(t, windowTopology(topology.Tumbling(10*ms).Grace(0), 10*ms, topology.OnWindowClose(), topology.WallClock(100*ms)))
	at := func(now int64, want ...string) {
		t.Helper()
		d.wallTime = now
		d.commit()
		d.expect(want...)
	}
	at(1000)
	d.send("in", rec("a", "", 1))
	at(1099)
	d.restart()
	at(1198)
	d.available = 1200 // the end of an outage
	at(1299)
	at(1300, "out: a#0=#1 @1")
	d.restart()
	d.send("in", rec("a", "", 9), rec("a", "", 10))
	at(1400, "out: a#10=#1 @10", "dropped by n: window-closed")
}

func TestTTLOfExistingRows(t *testing.T) {
	table := func(opts ...topology.TableOption) *driver {
		top := topology.New()
		top.From(in).ToTable("rows", opts...).To(out)
		return newDriver(t, top)
	}
	before, d := table(), table(topology.TTL(5*time.Second))
	before.send("in", rec("a", "x", 1), rec("b", "x", 3000))
	before.commit()
	d.tasks[0].stores["rows"] = before.tasks[0].stores["rows"]
	d.restart()
	for timestamp := int64(2000); timestamp >= 2; timestamp-- { // each record shortens the life of the row
		d.send("in", rec("b", "x", timestamp))
		d.commit()
	}
	d.output = nil
	d.send("in", rec("c", "x", 5002))
	d.commit()
	d.expect("out: a=null @5001", "out: b=null @5002", "out: c=x @5002")
}

func TestMistakesInTimeOptions(t *testing.T) {
	days := topology.Days(time.UTC)
	for want, top := range map[string]*topology.Topology{
		"the time zone is nil":          countsIn(topology.Days(nil)),
		"the time zone is time.Local":   countsIn(topology.Months(time.Local)),
		"use a day such as time.Monday": countsIn(topology.Weeks(time.UTC, 7)),
		"plus a day plus grace, 48h":    countsIn(days, topology.Retention(time.Hour)),
		"the idle time is -1s":          countTopology(topology.TTL(time.Hour), topology.WallClock(-time.Second)),
		"add TTL or OnWindowClose":      countTopology(topology.WallClock(0)),
		"the idle time is 0s":           countsIn(days, topology.OnWindowClose(), topology.WallClock(0)),
		"the time-to-live is 0s":        countTopology(topology.TTL(0), topology.WallClock(0)),
	} {
		if _, err := top.Build(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
