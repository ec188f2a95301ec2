package snippets

import (
	"cmp"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sketch"
)

var (
	hourly      = topology.NewTopic("hourly", serde.Windowed(serde.String, time.Hour), serde.JSON[int]())
	daily       = topology.NewTopic("daily", serde.Calendar(serde.String), serde.JSON[int]())
	busiest     = topology.NewTopic("busiest", serde.Windowed(serde.String, time.Hour), serde.JSON[int]())
	bestsellers = topology.NewTopic("bestsellers", serde.JSON[topology.Window](), serde.JSON[[]topology.KeyValue[string, int]]())
)

func minutesAndHours() *topology.Topology {
	t := topology.New()

	minutes := t.From(sales).GroupByKey().
		Window(topology.Tumbling(time.Minute).Grace(10*time.Second)).
		Aggregate("minutes", addCups, topology.OnWindowClose())

	hours := minutes.RepeatIn("hours", topology.Tumbling(time.Hour))
	days := hours.RepeatIn("days", topology.Days(time.UTC).Grace(time.Hour))
	hours.To(hourly)
	days.To(daily)

	peaks := minutes.Rewindow(topology.Tumbling(time.Hour)).
		Max("peaks", topology.Identity, topology.OnWindowClose())
	peaks.To(busiest)

	hours.Top("bestsellers", 2, cmp.Compare).To(bestsellers)

	return t
}

func TestLongerWindowsAndTop(t *testing.T) {
	d := streamtest.New(t, minutesAndHours())
	for i, product := range []string{"latte", "tea", "mocha", "latte"} {
		d.Input(sales).Send(product, Sale{Cups: i + 1}, minute(10*i))
	}
	d.Input(sales).Send("tea", Sale{Cups: 1}, minute(62))
	const hour = "@2026-05-04T12:00:00.000Z/2026-05-04T13:00:00.000Z "
	expect(t, d, hourly, "latte"+hour+"5", "mocha"+hour+"3", "tea"+hour+"2")
	expect(t, d, busiest, "latte"+hour+"4", "mocha"+hour+"3", "tea"+hour+"2")
	expect(t, d, bestsellers, hour[1:]+"[{latte 5} {mocha 3}]")
}

type Request struct {
	User   string
	Millis float64
}

type Stats struct {
	Millis sketch.Quantiles
	Users  sketch.Distinct
}

func (s Stats) Add(r Request) Stats {
	s.Millis.Add(r.Millis)
	s.Users.Add(r.User)
	return s
}

func TestSketches(t *testing.T) {
	top := topology.New()
	requests := topology.NewTopic("requests", serde.String, serde.JSON[Request]())
	top.From(requests).GroupByKey().Aggregate("stats", Stats.Add).MapValues(func(s Stats) string {
		return fmt.Sprint(s.Users.Count(), math.Round(s.Millis.Quantile(0.5)))
	}).To(notes)
	d := streamtest.New(t, top, streamtest.ManualCommit())
	for _, r := range []Request{{"ann", 10}, {"ben", 20}, {"ann", 900}} {
		d.Input(requests).Send("/", r, noon)
	}
	d.Commit()
	expect(t, d, notes, "/ 2 20")
}
