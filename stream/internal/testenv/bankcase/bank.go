// Package bankcase is an event-sourced bank for fault injection tests. It provides the entities, a generator of
// random calls, and checks on what the callers observed. It is shared by the simulator and package eventsource's kill
// test.
package bankcase

import (
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/topology"
)

// The names of the entities.
const (
	Accounts  = "accounts"
	Transfers = "transfers"
	Audits    = "audits"
)

// State is shared by accounts and transfers. Accounts use Balance, and transfers use the other fields.
type State struct {
	Balance int64
	Start
	Status string
}

// Account commands. Transfer is the key of the transfer that sent the command, or "".
type (
	Deposit struct {
		Amount   int64
		Transfer string
	}
	Withdraw Deposit
)

// The commands of transfers. A transfer withdraws the money and waits. If it is approved in time, it pays the recipient, and
// otherwise it pays the money back.
type (
	Start struct {
		From, To string
		Amount   int64
	}
	Approve struct{}
	expire  struct{}
)

// Event types. Accounts record "booked", transfers record "started" and "became", and audits record "counted" for
// each withdrawal.
type (
	booked  Deposit // the amount of a withdrawal is negative
	started Start
	became  struct{ Status string }
	counted struct{}
)

// The statuses of a transfer.
const (
	begun    = "begun"
	refused  = "refused"
	waiting  = "waiting"
	approved = "approved"
	expired  = "expired"
	paid     = "paid"
)

// Bank maps names to entities.
type Bank map[string]*eventsource.Entity[State]

// New returns a bank. patience is how long transfers wait for approval.
//
// A transfer's outcome and timeout handlers deliberately don't check its status. So if Leat delivers an outcome
// twice, or fires a canceled timeout, money moves wrongly and the checks notice.
func New(patience time.Duration, options ...eventsource.Option) Bank {
	accounts := eventsource.New[State](Accounts, options...).
		Command(func(_ State, d *eventsource.Decision, c Deposit) error { return d.Record(booked(c)) }).
		Command(func(s State, d *eventsource.Decision, c Withdraw) error {
			if c.Amount > s.Balance {
				return errors.New("the balance is too low")
			}
			return d.Record(booked{-c.Amount, c.Transfer})
		}).
		Event(func(s State, e booked) State { s.Balance += e.Amount; return s })
	audits := eventsource.New[State](Audits, options...).
		React(accounts, audited, func(_ State, d *eventsource.Decision, _ booked) error { return d.Record(counted{}) }).
		Event(func(s State, _ counted) State { return s })
	return Bank{Accounts: accounts, Transfers: newTransfers(accounts, patience, options), Audits: audits}
}

func audited(account string, e booked) string {
	if e.Amount > 0 {
		return ""
	}
	return account
}

func newTransfers(accounts eventsource.AnyEntity, patience time.Duration, options []eventsource.Option) *eventsource.Entity[State] {
	return eventsource.New[State](Transfers, options...).
		Command(func(_ State, d *eventsource.Decision, c Start) error {
			d.Send(c.From, Withdraw{c.Amount, d.Key})
			return d.Record(started(c))
		}).
		Outcome(accounts, func(_ State, d *eventsource.Decision, o eventsource.Outcome[Withdraw]) error {
			if o.Err != nil {
				return d.Record(became{refused})
			}
			d.After(patience, expire{})
			return d.Record(became{waiting})
		}).
		Command(func(s State, d *eventsource.Decision, _ Approve) error {
			if s.Status != waiting {
				return fmt.Errorf("the status is %q", s.Status)
			}
			d.Cancel[expire]()
			d.Send(s.To, Deposit{s.Amount, d.Key})
			return d.Record(became{approved})
		}).
		Timeout(func(s State, d *eventsource.Decision, _ expire) error {
			d.Send(s.From, Deposit{s.Amount, d.Key})
			return d.Record(became{expired})
		}).
		Outcome(accounts, func(_ State, d *eventsource.Decision, _ eventsource.Outcome[Deposit]) error {
			return d.Record(became{paid})
		}).
		Event(func(_ State, e started) State { return State{Start: Start(e), Status: begun} }).
		Event(func(s State, e became) State { s.Status = e.Status; return s })
}

// Names are the names of all entities.
var Names = []string{Accounts, Transfers, Audits}

// Topology returns a topology that runs the bank.
func (b Bank) Topology() *topology.Topology {
	t := topology.New()
	eventsource.Add(t, b[Accounts], b[Transfers], b[Audits])
	return t
}
