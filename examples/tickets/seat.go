package main

import (
	"errors"
	"time"

	"github.com/leatlog/leat/stream/eventsource"
)

// partitions sets every entity's partition count. Three are plenty for a single venue.
var partitions = eventsource.Partitions(3)

// holdTime is how long a customer has to pay.
var holdTime = time.Minute

var seats = eventsource.New[Seat]("seats", partitions).
	Command(Seat.Hold).Command(Seat.Sell).Command(Seat.Free).Timeout(Seat.Expire).
	Event(func(_ Seat, e Held) Seat { return Seat{e.Order, "held"} }).
	Event(func(_ Seat, e Sold) Seat { return Seat{e.Order, "sold"} }).
	Event(func(Seat, Freed) Seat { return Seat{Status: "free"} }).
	Event(func(Seat, Expired) Seat { return Seat{Status: "free"} })

// Seat belongs to at most one order.
type Seat struct {
	Order  string `json:"order,omitempty"`
	Status string `json:"status"`
}

// Hold, Sell and Free are commands sent by orders. Expire is a timeout.
type (
	Hold   struct{}
	Sell   struct{}
	Free   struct{}
	Expire struct{}
)

// Events.
type (
	Held struct {
		Order string `json:"order"`
	}
	Sold    Held
	Freed   Held
	Expired Held
)

var (
	errSeatTaken = errors.New("the seat is taken")
	errTooLate   = errors.New("the seat was not paid in time")
)

func (s Seat) Hold(d *eventsource.Decision, _ Hold) error {
	if s.Order != "" {
		return errSeatTaken
	}
	d.After(holdTime, Expire{})
	return d.Record(Held{d.Sender})
}

func (s Seat) Sell(d *eventsource.Decision, _ Sell) error {
	if s.Order != d.Sender {
		return errTooLate
	}
	d.Cancel[Expire]()
	return d.Record(Sold{s.Order})
}

func (s Seat) Free(d *eventsource.Decision, _ Free) error {
	if s.Order != d.Sender { // the hold has expired
		return nil
	}
	d.Cancel[Expire]()
	return d.Record(Freed{s.Order})
}

func (s Seat) Expire(d *eventsource.Decision, _ Expire) error { return d.Record(Expired{s.Order}) }
