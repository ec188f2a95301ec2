package main

import (
	"errors"
	"time"

	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/topology"
)

var orders = eventsource.New[Order]("orders", partitions).
	Command(Order.Place).Command(Order.Pay).Command(Order.Cancel).
	Outcome(customers, Order.Checked).Outcome(seats, Order.Held).Outcome(seats, Order.Sold).Sends[Free](seats).
	React(seats, func(_ string, e Expired) string { return e.Order }, Order.Expired).
	Call(eventsource.Post[Charge, struct{}](nil, payments+"/charges"), Order.Charged, attempt, eventsource.GiveUpAfter(10*time.Second)).
	Call(eventsource.Post[Refund, struct{}](nil, payments+"/refunds"), Order.Refunded, attempt, eventsource.GiveUpAfter(topology.Unlimited)).
	Event(Order.Placed).Event(Order.Paid).Event(Order.Progressed)

var attempt = eventsource.AttemptTimeout(2 * time.Second)

// Order is a saga that buys one seat. The top row shows its statuses when all goes well:
//
//	placed ──▶ held ──▶ paying ──▶ paid ──▶ sold
//	   │        │        │  │       │        │
//	refused  expired     │  └───▶ refunding ◀┘
//	                 declined       └──▶ refunded, or stuck
type Order struct {
	Customer string `json:"customer"`
	Seat     string `json:"seat"`
	Status   string `json:"status"`
	Reason   string `json:"reason,omitempty"`
	// Payment is the idempotency key of the charge.
	Payment string `json:"payment,omitempty"`
}

// Row is an order in PostgreSQL.
type Row struct {
	ID                     string `db:",key"`
	Customer, Seat, Status string
}

// price is in cents.
const price = 4500

// Commands.
type (
	Place struct {
		Customer string `json:"customer"`
		Seat     string `json:"seat"`
	}
	Pay struct {
		// Card is a token from the payment service, not a card number.
		Card string `json:"card"`
	}
	Cancel struct{}
)

// Calls to the payment service.
type (
	Charge struct {
		Order string `json:"order"`
		Seat  string `json:"seat"`
		Card  string `json:"card"`
		Cents int64  `json:"cents"`
	}
	// Refund reverses a charge. If the charge hasn't reached the service yet, the refund blocks it.
	Refund struct {
		Payment string `json:"payment"`
	}
)

// Events.
type (
	Placed Place
	Paid   struct {
		Payment string `json:"payment"`
	}
	Progressed struct {
		Status string `json:"status"`
		Reason string `json:"reason,omitempty"`
	}
)

var (
	errPlaced  = errors.New("the order already exists")
	errNotHeld = errors.New("the order holds no seat")
	errNotSold = errors.New("the order has no ticket")
)

func (o Order) Place(d *eventsource.Decision, c Place) error {
	if d.Version > 0 {
		return errPlaced
	}
	d.Send(c.Customer, Check{})
	return d.Record(Placed(c))
}

func (o Order) Checked(d *eventsource.Decision, c eventsource.Outcome[Check]) error {
	if c.Err != nil {
		return d.Record(Progressed{"refused", c.Err.Error()})
	}
	d.Send(o.Seat, Hold{})
	return nil
}

func (o Order) Held(d *eventsource.Decision, h eventsource.Outcome[Hold]) error {
	if h.Err != nil {
		return d.Record(Progressed{"refused", h.Err.Error()})
	}
	return d.Record(Progressed{Status: "held"})
}

func (o Order) Expired(d *eventsource.Decision, _ Expired) error {
	if o.Status != "held" { // if the order is being paid, the seat will reject its Sell, which triggers a refund
		return nil
	}
	return d.Record(Progressed{Status: "expired"})
}

func (o Order) Pay(d *eventsource.Decision, c Pay) error {
	if o.Status != "held" {
		return errNotHeld
	}
	d.Call(Charge{d.Key, o.Seat, c.Card, price})
	return d.Record(Progressed{Status: "paying"})
}

func (o Order) Charged(d *eventsource.Decision, r eventsource.Result[Charge, struct{}]) error {
	switch {
	case errors.Is(r.Err, eventsource.ErrUnknownOutcome): // the card may have been charged
		return o.refund(d, r.ID, "the payment service has not answered")
	case r.Err != nil:
		d.Send(o.Seat, Free{})
		return d.Record(Progressed{"declined", r.Err.Error()})
	}
	d.Send(o.Seat, Sell{})
	return d.Record(Paid{r.ID})
}

func (o Order) Sold(d *eventsource.Decision, s eventsource.Outcome[Sell]) error {
	if s.Err != nil {
		return o.refund(d, o.Payment, s.Err.Error())
	}
	return d.Record(Progressed{Status: "sold"})
}

func (o Order) Cancel(d *eventsource.Decision, _ Cancel) error {
	if o.Status != "sold" {
		return errNotSold
	}
	return o.refund(d, o.Payment, "the customer has cancelled")
}

func (o Order) refund(d *eventsource.Decision, payment, reason string) error {
	d.Send(o.Seat, Free{})
	d.Call(Refund{payment})
	return d.Record(Progressed{"refunding", reason})
}

func (o Order) Refunded(d *eventsource.Decision, r eventsource.Result[Refund, struct{}]) error {
	if r.Err != nil {
		return d.Record(Progressed{"stuck", r.Err.Error()}) // needs manual intervention
	}
	return d.Record(Progressed{"refunded", o.Reason})
}

func (o Order) Placed(e Placed) Order {
	return Order{Customer: e.Customer, Seat: e.Seat, Status: "placed"}
}
func (o Order) Paid(e Paid) Order {
	o.Status = "paid"
	o.Payment = e.Payment
	return o
}

func (o Order) Progressed(e Progressed) Order {
	o.Status = e.Status
	o.Reason = e.Reason
	return o
}

// atRest reports whether the order is finished or waiting for the customer to pay.
func (o Order) atRest() bool {
	return o.Status != "placed" && o.Status != "paying" && o.Status != "paid" && o.Status != "refunding"
}
