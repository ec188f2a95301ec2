package main

import (
	"errors"

	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/personal"
)

var addresses = eventsource.NewClaims("addresses", partitions)

var customers = eventsource.New[Customer]("customers", partitions).
	Command(Customer.Register).Command(Customer.Leave).Command(Customer.Check).
	Outcome(addresses, Customer.Claimed).Sends[eventsource.Release](addresses).
	Event(Customer.Applied).Event(Customer.Became)

// Customer is a person with a unique email address.
type Customer struct {
	Email personal.Unique[string] `json:"email"`
	// Status is "applied", and then "active" or "refused". At any time it can become "left".
	Status string `json:"status"`
}

// Commands. An order sends Check.
type (
	Register struct {
		Email personal.Unique[string] `json:"email"`
	}
	Leave struct{}
	Check struct{}
)

// Events.
type (
	Applied Register
	Became  struct {
		Status string `json:"status"`
	}
)

var (
	errRegistered = errors.New("the customer has registered before")
	errNoCustomer = errors.New("there is no such customer")
)

func (c Customer) Register(d *eventsource.Decision, r Register) error {
	if c.Status != "" && c.Status != "refused" {
		return errRegistered
	}
	d.Send(r.Email.Key, eventsource.Claim{For: d.Key})
	return d.Record(Applied(r))
}

func (c Customer) Claimed(d *eventsource.Decision, o eventsource.Outcome[eventsource.Claim]) error {
	switch {
	case c.Status == "left": // Leave has already sent a Release for this claim
		return nil
	case o.Err != nil:
		return d.Record(Became{"refused"})
	}
	return d.Record(Became{"active"})
}

func (c Customer) Leave(d *eventsource.Decision, _ Leave) error {
	switch c.Status {
	case "left":
		return nil
	case "applied", "active":
		d.Send(c.Email.Key, eventsource.Release{For: d.Key})
	}
	return d.Record(Became{"left"})
}

func (c Customer) Check(*eventsource.Decision, Check) error {
	if c.Status != "active" {
		return errNoCustomer
	}
	return nil
}

func (c Customer) Applied(e Applied) Customer { return Customer{e.Email, "applied"} }
func (c Customer) Became(e Became) Customer   { c.Status = e.Status; return c }

// atRest reports whether the registration is no longer pending.
func (c Customer) atRest() bool { return c.Status != "applied" }
