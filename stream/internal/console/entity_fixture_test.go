package console

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// An order holds a seat, is charged, and then buys the seat.
type (
	seat struct {
		Order string `json:"order"`
		Sold  bool   `json:"sold"`
	}
	Hold struct {
		Order string `json:"order"`
	}
	Sell     struct{}
	Expire   struct{}
	Held     Hold
	Sold     struct{}
	Released struct{}
	// SeatTaken is a rejection.
	SeatTaken struct{ Order string }

	order struct {
		Place
		Status string `json:"status"`
	}
	Place struct {
		Seat  string `json:"seat"`
		Email string `json:"email"`
		// Card is "good", "declined", "hangs" or "breaks".
		Card  string `json:"card"`
		Cents int    `json:"cents"`
	}
	Placed Place
	Charge struct {
		Card  string `json:"card"`
		Cents int    `json:"cents"`
	}
	Receipt struct {
		Number string `json:"number"`
	}
	Ended struct {
		Status string `json:"status"`
	}
)

func (e SeatTaken) Error() string { return "the seat is held for " + e.Order }

// ciphertext is that of sealedEmail.
var (
	ciphertext  = base64.RawURLEncoding.EncodeToString([]byte("a nonce, thirty-two encrypted bytes and a tag, which are sixty"))
	sealedEmail = "sealed1." + ciphertext + ".user-7"
)

func newSeats(options ...eventsource.Option) *eventsource.Entity[seat] {
	return eventsource.New[seat]("seats", append(options, eventsource.Partitions(2))...).
		Command(func(s seat, d *eventsource.Decision, c Hold) error {
			if s.Order != "" {
				return SeatTaken{s.Order}
			}
			wait := time.Hour
			if c.Order == "impatient" {
				wait = time.Millisecond
			}
			d.AfterNamed("hold-"+c.Order, wait, Expire{})
			return d.Record(Held(c))
		}).
		Command(func(s seat, d *eventsource.Decision, _ Sell) error {
			d.CancelNamed("hold-" + s.Order)
			return d.Record(Sold{})
		}).
		Timeout(func(_ seat, d *eventsource.Decision, _ Expire) error { return d.Record(Released{}) }).
		Event(func(_ seat, e Held) seat { return seat{Order: e.Order} }).
		Event(func(s seat, _ Sold) seat { return seat{s.Order, true} }).
		Event(func(seat, Released) seat { return seat{} })
}

func charge(_ context.Context, r eventsource.Request[Charge]) (Receipt, error) {
	switch r.Data.Card {
	case "declined":
		return Receipt{}, eventsource.Reject(errors.New("the card was declined"))
	case "hangs":
		return Receipt{}, errors.New("payments.example.com has answered with status 503")
	}
	return Receipt{"R-" + r.Key}, nil
}

func newOrders(seats *eventsource.Entity[seat]) *eventsource.Entity[order] {
	return eventsource.New[order]("orders", eventsource.Partitions(2)).
		Command(func(_ order, d *eventsource.Decision, c Place) error {
			d.Send(c.Seat, Hold{d.Key})
			return d.Record(Placed(c))
		}).
		Outcome(seats, func(o order, d *eventsource.Decision, held eventsource.Outcome[Hold]) error {
			if held.Err != nil {
				return d.Record(Ended{"no seat"})
			}
			d.Call(Charge{o.Card, o.Cents})
			return nil
		}).
		Call(charge, func(o order, d *eventsource.Decision, r eventsource.Result[Charge, Receipt]) error {
			switch {
			case o.Card == "breaks":
				return errors.New("no tax rate for this card")
			case r.Err != nil:
				return d.Record(Ended{"not paid"})
			}
			d.Send(o.Seat, Sell{})
			return d.Record(Ended{"paid"})
		}, eventsource.GiveUpAfter(topology.Unlimited)).
		Sends[Sell](seats).
		Event(func(_ order, e Placed) order { return order{Place(e), "open"} }).
		Event(func(o order, e Ended) order { return order{o.Place, e.Status} })
}

// shopApp is the app "shop".
type shopApp struct {
	*fixture
	seats  *eventsource.Client[seat]
	orders *eventsource.Client[order]
}

// shopTopology also has a stream that reads the events of the orders and sends commands to the seats, which closes a circle.
func shopTopology(options ...eventsource.Option) *topology.Topology {
	t := topology.New()
	seats := newSeats(options...)
	orders := newOrders(seats)
	eventsource.Add(t, seats, orders)
	events := t.From(orders.Events())
	events.MapValues(func(e eventsource.Event) string { return e.Type }).To(topology.NewTopic("notifications", serde.String, serde.String))
	events.Filter(func(eventsource.Event) bool { return false }).MapValues(func(eventsource.Event) eventsource.Command { return eventsource.Command{} }).To(seats.Commands())
	return t
}

func (f *fixture) newShop() *shopApp {
	for _, name := range []string{"seats-commands", "seats-replies", "orders-commands", "orders-replies", "notifications"} {
		f.topic(name, 2)
	}
	f.topic("orders-events", 2, "retention.ms=-1")
	seats := newSeats()
	config := stream.Config{Bootstrap: f.bootstrap}
	s := &shopApp{f, seats.Client(config, nil), newOrders(seats).Client(config, nil)}
	f.t.Cleanup(s.seats.Close)
	f.t.Cleanup(s.orders.Close)
	return s
}

// place places an order whose correlation id is its key.
func (s *shopApp) place(key, seat, card string) {
	s.t.Helper()
	_, err := s.orders.Send(s.t.Context(), key, Place{seat, sealedEmail, card, 4500}, eventsource.Meta(eventsource.Correlation, key), eventsource.Meta("user", "user-7"))
	must(s.t, err)
}

// newEntityShowcase starts the shop with some traffic, and returns the pages of its entities.
func newEntityShowcase(t *testing.T) (*fixture, []showcase) {
	needBrowser(t)
	s := newFixture(t).newShop()
	s.console.refresh = 2 * time.Second
	s.run("shop", shopTopology())
	s.place("order-1041", "A-12", "good")
	s.place("order-1042", "A-13", "breaks")
	s.place("order-1043", "A-14", "hangs")
	var ordering sync.WaitGroup
	t.Cleanup(ordering.Wait)
	ordering.Go(func() {
		for i := 0; pause.For(t.Context(), 200*time.Millisecond); i++ { // the end of the test interrupts it
			_, _ = s.orders.Send(t.Context(), fmt.Sprint("order-", 2000+i), Place{fmt.Sprint("B-", i-i%4/3), sealedEmail, []string{"good", "good", "declined"}[i%3], 4500})
		}
	})
	s.until("/api/apps/shop", "status 503")
	parked := get[keyData](s.fixture, "/apps/shop/entities/orders/key?key=order-1042").Parked.First[0]
	return s.fixture, []showcase{
		{"entity-graph", "/apps/shop", ""},
		{"entities", "/apps/shop/entities", ""},
		{"entity-topics", "/apps/shop/topics", ""},
		{"entity", "/apps/shop/entities/orders", "light"},
		{"entity-rejections", "/apps/shop/entities/seats", ""},
		{"entity-key", keyLink("shop", "orders", "order-1041"), ""},
		{"entity-parked", keyLink("shop", "orders", "order-1042"), ""},
		{"entity-call", keyLink("shop", "orders", "order-1043"), ""},
		{"entity-timeout", keyLink("shop", "seats", "A-14"), ""},
		{"entity-discard", link("apps", "shop", "entities", "orders", "discard", parked.Key, parked.Message.ID), ""},
		{"saga", sagaLink("shop", "order-1041", 0), "light"},
		{"saga-waiting", sagaLink("shop", "order-1042", 0), ""},
	}
}
