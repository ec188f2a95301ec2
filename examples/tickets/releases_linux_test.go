package main

import (
	"context"
	"encoding/json"
	"log"
	"net/http"
	"os"
	"time"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/sink/postgres"
)

// release is a version of the shop for TestChanges. All releases share the shop's rules and handlers, and add read models.
type release struct {
	Partitions int32
	// CountsHolds adds a field to the state of seats. Unless FixesFold is set, freeing a seat wrongly resets it.
	CountsHolds, FixesFold bool
	// Invoices adds the event Invoiced, and Settles upgrades the event Paid to Settled.
	Invoices, Settles bool
	// Receipts adds a saga that reacts to Settled.
	Receipts bool
	// Crashes makes the process exit as soon as it has to add to the revenue.
	Crashes bool
}

const crashMessage = "this release crashes"

func (r release) encode() string {
	encoded, _ := json.Marshal(r) // can't fail for plain data
	return string(encoded)
}

func (r release) revenueOf(cents int64) int64 {
	if r.Crashes {
		log.Fatal(crashMessage)
	}
	return cents
}

// releaseVariable names the environment variable that makes the test binary run the shop. Its value is a release, as
// JSON.
const releaseVariable = "LEAT_CHILD_RELEASE"

func init() {
	encoded := os.Getenv(releaseVariable)
	if encoded == "" {
		return
	}
	var r release
	if err := json.Unmarshal([]byte(encoded), &r); err != nil {
		panic(err)
	}
	holdTime = 4 * time.Second
	if r.CountsHolds {
		runRelease(r, r.countedSeats())
	} else {
		runRelease(r, r.plainSeats())
	}
}

type CountedSeat struct {
	Seat
	Holds int `json:"holds"`
}

type (
	Invoiced struct{ Cents int64 }
	Settled  struct {
		Payment string
		Cents   int64
	}
	ReceiptIssued struct{}
)

func (r release) plainSeats() *eventsource.Entity[Seat] {
	return eventsource.New[Seat]("seats", eventsource.Partitions(r.Partitions)).
		Command(Seat.Hold).Command(Seat.Sell).Command(Seat.Free).Timeout(Seat.Expire).
		Event(func(_ Seat, e Held) Seat { return Seat{e.Order, "held"} }).
		Event(func(_ Seat, e Sold) Seat { return Seat{e.Order, "sold"} }).
		Event(func(Seat, Freed) Seat { return Seat{Status: "free"} }).
		Event(func(Seat, Expired) Seat { return Seat{Status: "free"} })
}

func (r release) countedSeats() *eventsource.Entity[CountedSeat] {
	options := []eventsource.Option{eventsource.Partitions(r.Partitions)}
	free := func(CountedSeat) CountedSeat { return CountedSeat{Seat: Seat{Status: "free"}} }
	if r.FixesFold {
		options = append(options, eventsource.Version(2))
		free = func(s CountedSeat) CountedSeat { return CountedSeat{Seat{Status: "free"}, s.Holds} }
	}
	return eventsource.New[CountedSeat]("seats", options...).
		Command(CountedSeat.Hold).Command(CountedSeat.Sell).Command(CountedSeat.Free).Timeout(CountedSeat.Expire).
		Event(func(s CountedSeat, e Held) CountedSeat { return CountedSeat{Seat{e.Order, "held"}, s.Holds + 1} }).
		Event(func(s CountedSeat, e Sold) CountedSeat { return CountedSeat{Seat{e.Order, "sold"}, s.Holds} }).
		Event(func(s CountedSeat, _ Freed) CountedSeat { return free(s) }).
		Event(func(s CountedSeat, _ Expired) CountedSeat { return free(s) })
}

// redefine replaces the shop's other entities, so that its handlers use those of the release.
func (r release) redefine(seats eventsource.AnyEntity) {
	partitions = eventsource.Partitions(r.Partitions)
	addresses = eventsource.NewClaims("addresses", partitions)
	customers = eventsource.New[Customer]("customers", partitions).
		Command(Customer.Register).Command(Customer.Leave).Command(Customer.Check).
		Outcome(addresses, Customer.Claimed).Sends[eventsource.Release](addresses).
		Event(Customer.Applied).Event(Customer.Became)
	orders = eventsource.New[Order]("orders", partitions).
		Command(Order.Place).Command(Order.Pay).Command(Order.Cancel).
		Outcome(customers, Order.Checked).Outcome(seats, Order.Held).Outcome(seats, Order.Sold).Sends[Free](seats).
		React(seats, func(_ string, e Expired) string { return e.Order }, Order.Expired).
		Call(eventsource.Post[Charge, struct{}](nil, payments+"/charges"), r.charged, attempt, eventsource.GiveUpAfter(10*time.Second)).
		Call(eventsource.Post[Refund, struct{}](nil, payments+"/refunds"), Order.Refunded, attempt, eventsource.GiveUpAfter(topology.Unlimited)).
		Event(Order.Placed).Event(Order.Progressed)
	if r.Invoices {
		orders.Event(func(o Order, _ Invoiced) Order { return o })
	}
	if r.Settles {
		orders.Event(func(o Order, e Settled) Order { return o.Paid(Paid{e.Payment}) }).
			Upgrade(func(e Paid) Settled { return Settled{e.Payment, price} })
	} else {
		orders.Event(Order.Paid)
	}
}

func (r release) charged(o Order, d *eventsource.Decision, result eventsource.Result[Charge, struct{}]) error {
	if result.Err != nil || !r.Invoices {
		return o.Charged(d, result)
	}
	d.Send(o.Seat, Sell{})
	if r.Settles {
		return d.Record(Settled{result.ID, price}, Invoiced{price})
	}
	return d.Record(Paid{result.ID}, Invoiced{price})
}

func centsPaid(e eventsource.Event) int64 {
	switch data := e.Data.(type) {
	case Paid:
		return price
	case Settled:
		return data.Cents
	}
	return 0
}

func runRelease[S any](r release, seats *eventsource.Entity[S]) {
	r.redefine(seats)
	entities := []eventsource.AnyEntity{customers, addresses, seats, orders}
	if r.Receipts {
		issue := func(_ int, d *eventsource.Decision, _ Settled) error { return d.Record(ReceiptIssued{}) }
		entities = append(entities, eventsource.New[int]("receipts", partitions).
			React(orders, func(order string, _ Settled) string { return order }, issue).
			Event(func(n int, _ ReceiptIssued) int { return n + 1 }))
	}
	t := topology.New()
	eventsource.Add(t, entities...)
	orderEvents := t.From(orders.Events())
	toRow := func(key string, o Order) Row { return Row{key, o.Customer, o.Seat, o.Status} }
	allOrders := orders.States("all-orders", orderEvents)
	allOrders.ToSink("rows", postgres.Upsert(os.Getenv("DATABASE_URL"), "orders", toRow, postgres.CreateTable()))
	allSeats := seats.States("all-seats", t.From(seats.Events()))
	revenue := orderEvents.MapValues(centsPaid).GroupBy("together", func(int64) string { return "all" }).Sum("revenue", r.revenueOf)

	program.Main("tickets", t, program.Configure(func(c *stream.Config) { c.Workers = 1 }), program.Serve(func(ctx context.Context, p *program.Running) error {
		seat := seats.Client(p.Config, p.App)
		context.AfterFunc(ctx, seat.Close)
		shop := *p
		shop.Mux = http.NewServeMux()
		p.Mux.Handle("/", acknowledging(shop.Mux))
		p.Mux.Handle("GET /seats/{key}", acknowledging(seat.StateHandler()))
		shop.Mux.Handle("GET /tables/orders/{key}", rowHandler(p.App.Table(allOrders)))
		shop.Mux.Handle("GET /tables/seats/{key}", rowHandler(p.App.Table(allSeats)))
		shop.Mux.Handle("GET /tables/revenue/{key}", rowHandler(p.App.Table(revenue)))
		return serve(ctx, &shop)
	}))
}

// acknowledging tells the balancer that a request has arrived, before it is answered.
func acknowledging(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusProcessing)
		next.ServeHTTP(w, r)
	})
}

// rowHandler answers with a table's row, or with the zero value. It doesn't retry.
func rowHandler[V any](table *stream.View[string, V]) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var row V
		after, err := stream.ParsePosition(r.FormValue("after"))
		if err == nil {
			row, _, err = table.Get(r.Context(), r.PathValue("key"), stream.After(after))
		}
		if err == nil {
			err = json.NewEncoder(w).Encode(row)
		}
		if err != nil {
			eventsource.WriteError(w, err)
		}
	}
}
