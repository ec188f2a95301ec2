package snippets

import (
	"errors"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func TestRevenueOfEachCustomer(test *testing.T) {
	revenue := topology.NewTopic("revenue", serde.Windowed(serde.String, time.Hour), serde.JSON[int]())
	t := topology.New()

	t.From(orders).
		GroupBy("by-customer", func(o Order) string { return o.Customer }).
		Window(topology.Tumbling(time.Hour).Grace(time.Minute)).
		Sum("hourly-revenue", func(o Order) int { return o.Cents }).
		To(revenue)

	d := streamtest.New(test, t)
	d.Input(orders).Send("1", Order{Customer: "ann", Cents: 300}, noon)
	d.Input(orders).Send("2", Order{Customer: "ann", Cents: 200}, minute(60))
	d.Input(orders).Send("3", Order{Customer: "ann", Cents: 50}, minute(59))
	const first, second = "ann@2026-05-04T12:00:00.000Z/2026-05-04T13:00:00.000Z ", "ann@2026-05-04T13:00:00.000Z/2026-05-04T14:00:00.000Z "
	expect(test, d, revenue, first+"300", second+"200", first+"350")
}

type Seat struct{ Holder string }   // the state
type Reserve struct{ Guest string } // a command
type Reserved struct{ For string }  // an event

var errTaken = errors.New("the seat is taken")

var seats = eventsource.New[Seat]("seats").
	Command(func(s Seat, d *eventsource.Decision, c Reserve) error {
		if s.Holder != "" {
			return errTaken
		}
		return d.Record(Reserved{For: c.Guest})
	}).
	Event(func(s Seat, e Reserved) Seat { return Seat{Holder: e.For} })

func TestSeatIsReservedOnce(t *testing.T) {
	eventsource.Given(t, seats).
		When(Reserve{"ann"}).Then(Reserved{"ann"}).
		When(Reserve{"ben"}).ThenRejected(errTaken)
}
