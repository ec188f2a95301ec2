// Package bankcase is an event-sourced bank for tests with faults: its entities, random calls, and the checks of what callers saw.
// The kill test of package eventsource and the simulator share it.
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

// State is the state of an account, which has a balance, or of a transfer, which has the other fields.
type State struct {
	Balance int64
	Start
	Status string
}

// The commands of accounts. Transfer is the key of the transfer that has sent one, or "".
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

// The events. An account is booked, a transfer is started and then gets statuses, and an audit counts the withdrawals of an account.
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

// Bank has the entities by their names.
type Bank map[string]*eventsource.Entity[State]

// New returns a bank whose transfers wait for their approval for the time of patience.
//
// Only commands of callers look at the status of a transfer. So an outcome or a timeout that arrives twice, or a timeout that was
// cancelled, moves money and is noticed.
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
