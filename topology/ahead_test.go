package topology_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// millis returns the event time of a value in milliseconds.
func millis(v string) time.Time {
	d, err := time.ParseDuration(v + "ms")
	if err != nil {
		panic(err)
	}
	return time.UnixMilli(0).Add(d)
}

func aheadTopology(opts ...topology.SourceOption) *topology.Topology {
	top := topology.New()
	windows := top.From(in, opts...).GroupByKey().Window(topology.Tumbling(10 * ms).Grace(0))
	windows.Count("n", topology.OnWindowClose()).To(topology.NewTopic("out", serde.Windowed(serde.String, 10*ms), serde.Int64))
	return top
}

// A record that is too far ahead of the clock is dropped and makes no other record late.
func TestMaxAhead(t *testing.T) {
	for _, c := range []struct {
		policy topology.ErrorPolicy
		want   string
	}{
		{topology.Skip(), "dropped by in: error"},
		{topology.DeadLetter("future"), "dropped by in: dead-letter"},
	} {
		d := newDriver(t, aheadTopology(topology.MaxAhead(time.Second, c.policy)))
		d.wallTime = 5000
		d.send("in", rec("a", "", 100), rec("a", "", 6001), rec("a", "", 101), rec("a", "", 6000))
		if len(d.dropped) != 1 || !strings.HasPrefix(d.dropped[0], c.want) || !strings.Contains(d.dropped[0], "1970-01-01T00:00:06Z is ahead of the clock by more than the limit of MaxAhead, 1s") {
			t.Errorf("dropped %q, want %q", d.dropped, c.want)
		}
		out := d.output[len(d.output)-1]
		if out != "out: a#100=#2 @101" || d.tasks[0].streamTime != 6000 {
			t.Errorf("output %q at stream time %d", d.output, d.tasks[0].streamTime)
		}
		c.want = d.output[0]
		if len(d.output) > 1 && !strings.HasPrefix(c.want, "future: a= @5000 leat.operator=in") {
			t.Errorf("dead letter %q", c.want)
		}
		d.wallTime = 5001
		d.output = nil
		d.dropped = nil
		d.send("in", rec("a", "", 6001))
		d.expect()
	}
}

// The limit has its own policy and applies to the result of EventTime.
func TestMaxAheadFails(t *testing.T) {
	d := newDriver(t, aheadTopology(topology.EventTime(millis), topology.MaxAhead(0, topology.Fail()), topology.OnError(topology.Skip())))
	d.wallTime = 5000
	d.send("in", rec("a", "-1", 9000), rec("a", "5000", 9000))
	var failed *plan.OperatorError
	if err := d.try("in", rec("a", "5001", 0)); !errors.As(err, &failed) || failed.Operator != "in" || failed.Offset != 2 {
		t.Errorf("error %v", err)
	}
}

func TestMaxAheadMistakes(t *testing.T) {
	for want, option := range map[string]topology.SourceOption{
		"MaxAhead is -1s":             topology.MaxAhead(-time.Second, topology.Skip()),
		"dead letters go to topic":    topology.MaxAhead(time.Second, topology.DeadLetter("in")),
		"Retry has -1 attempts":       topology.MaxAhead(time.Second, topology.Retry(-1, time.Second)),
		"the dead-letter topic's nam": topology.MaxAhead(time.Second, topology.DeadLetter("a topic")),
	} {
		if _, err := aheadTopology(option).Build(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want %q", err, want)
		}
	}
}
