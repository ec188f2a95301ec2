package topology_test

import (
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/lifecycle/deploy"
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
	d := newDriver(t, windowTopology(topology.Tumbling(10*ms), 10*ms, topology.OnWindowCloseOrIdle(100*ms)))
	at := func(now int64, want ...string) {
		t.Helper()
		d.wallTime = now
		d.progress.Complete = now
		d.commit()
		d.expect(want...)
	}
	at(1000)
	d.send("in", rec("a", "", 1))
	at(1099)
	d.restart()
	at(1198)
	d.progress.Available = 1200 // the end of an outage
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
		"the idle time is 0s":           countsIn(days, topology.OnWindowCloseOrIdle(0)),
		"the time-to-live is 0s":        countTopology(topology.WallTTL(0)),
	} {
		if _, err := top.Build(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestChangesOfTimeOptions(t *testing.T) {
	days := topology.Days(time.UTC)
	for _, c := range []struct {
		old, new *topology.Topology
		class    deploy.Class
		what     string
	}{
		{countsIn(days), countsIn(topology.Days(time.FixedZone("JST", 9*3600))), deploy.Incompatible, "from days in UTC to days in JST"},
		{countsIn(days), countsIn(topology.Tumbling(48 * time.Hour)), deploy.Incompatible, "to tumbling"},
		{countsIn(topology.Weeks(time.UTC, time.Monday)), countsIn(topology.Weeks(time.UTC, time.Sunday)), deploy.Incompatible, "to weeks from Sunday"},
		{countsIn(days, topology.OnWindowCloseOrIdle(time.Second)), countsIn(days, topology.OnWindowClose()), deploy.Safe, "idle time changed from 1s"},
		{countTopology(), countTopology(topology.WallTTL(time.Second)), deploy.Safe, "from unlimited to 1s of wall time"},
	} {
		encoded, err := deploy.NewManifest(content(t, c.old), "app", nil).Encode()
		if err != nil {
			t.Fatal(err)
		}
		old, err := deploy.DecodeManifest(encoded)
		if err != nil {
			t.Fatal(err)
		}
		got := deploy.Compare(old, deploy.NewManifest(content(t, c.new), "app", nil))
		if len(got) != 1 || got[0].Class != c.class || !strings.Contains(got[0].What, c.what) {
			t.Errorf("got %v, want %s: %s", got, c.class, c.what)
		}
	}
}
