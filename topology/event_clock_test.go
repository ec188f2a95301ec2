package topology_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// future is the timestamp of a device whose clock is in the year 2099.
var future = time.Date(2099, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli()

// good reads a topic without the records with the value "bad", which do not move time either.
func good(top *topology.Topology, topic topology.Topic[string, string]) *stream {
	isGood := func(v string) bool { return v != "bad" }
	return top.From(topic, topology.MovesTime(isGood)).Filter(isGood)
}

// clocks has a topology for each operator with its own event time. A filter drops some records
// before the operator.
func clocks() map[string]func(*topology.Topology) {
	windows := func(w topology.Windows, opts ...topology.WindowOption) func(*topology.Topology) {
		return func(top *topology.Topology) {
			group := good(top, in).GroupByKey().Window(w)
			group.Count("n", opts...).To(topology.NewTopic("out", readable, serde.Int64))
		}
	}
	return map[string]func(*topology.Topology){
		"tumbling":         windows(topology.Tumbling(10 * ms).Grace(0)),
		"hopping":          windows(topology.Hopping(10*ms, 5*ms).Grace(0)),
		"sliding":          windows(topology.Sliding(10 * ms).Grace(0)),
		"session":          windows(topology.Session(10 * ms).Grace(0)),
		"tumbling closing": windows(topology.Tumbling(10*ms).Grace(0), topology.OnWindowClose()),
		"hopping closing":  windows(topology.Hopping(10*ms, 5*ms).Grace(0), topology.OnWindowClose()),
		"sliding closing":  windows(topology.Sliding(10*ms).Grace(0), topology.OnWindowClose()),
		"session closing":  windows(topology.Session(10*ms).Grace(0), topology.OnWindowClose()),
		"versioned table": func(top *topology.Topology) {
			good(top, in).ToVersionedTable("n", 10*ms).To(out)
		},
		"suppression": func(top *topology.Topology) {
			table := good(top, in).ToTable("table")
			table.Suppress("n", topology.UntilTimeLimit(10*ms)).To(out)
		},
		"join": func(top *topology.Topology) {
			a, b := good(top, in), good(top, strings2("other"))
			joined := a.OuterJoin("n", b, topology.Within(10*ms).Grace(0), func(a string, _ bool, b string, _ bool) string { return a + "+" + b })
			joined.To(out)
		},
	}
}

// A record that MovesTime rejects does not move event time: the results are the same
// with and without it, also after a restart.
func TestMovesTime(t *testing.T) {
	for name, build := range clocks() {
		t.Run(name, func(t *testing.T) {
			run := func(bad bool) []string {
				top := topology.New()
				build(top)
				d := newDriver(t, top)
				for n := range int64(8) {
					if bad {
						d.send("in", rec("a", "bad", future+n))
						d.send("other", rec("a", "bad", future+n))
					}
					d.send("in", rec("a", "1", 7*n), rec("b", "2", 7*n+1))
					d.send("other", rec("b", "3", 7*n+2), rec("c", "4", 7*n+2))
					d.commit()
					if n%3 == 1 {
						d.restart()
					}
				}
				d.send("in", rec("z", "5", 1000), rec("a", "too late", 30))
				d.commit()
				return append(d.output, d.dropped...)
			}
			want := run(false)
			if got := run(true); !slices.Equal(got, want) || len(want) < 3 {
				t.Errorf("got\n\t%s\nwant\n\t%s", strings.Join(got, "\n\t"), strings.Join(want, "\n\t"))
			}
		})
	}
}

// The user gets one warning when a record from the future makes all others late.
func TestEventTimeAheadOfTheClock(t *testing.T) {
	d := newDriver(t, windowTopology(topology.Tumbling(10*ms).Grace(0), 10*ms))
	d.wallTime = 1000
	for range 3 {
		d.send("in", rec("a", "", 1000))
		d.commit()
	}
	if len(d.warnings) > 0 {
		t.Errorf("warnings %q", d.warnings)
	}
	for n := range int64(3) {
		d.send("in", rec("a", "", future+n))
		d.commit()
	}
	if len(d.warnings) != 1 || !strings.Contains(d.warnings[0], "n: a record moved the event time to 2099-01-01T00:00:00Z") {
		t.Errorf("warnings %q", d.warnings)
	}
}
