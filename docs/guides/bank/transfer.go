package main

import (
	"errors"
	"time"

	"github.com/leatlog/leat/stream/eventsource"
)

var transfers = eventsource.New[Transfer]("transfers").
	Command(Transfer.Start).Command(Transfer.Approve).Timeout(Transfer.Expire).
	Outcome(accounts, Transfer.Taken).Outcome(accounts, Transfer.Paid).
	Event(Transfer.Started).Event(Transfer.Progressed)

// Transfer is a saga that withdraws money from one account and deposits it in another. Large transfers wait for
// approval in between. If the approval times out or the deposit is rejected, the money is refunded.
type Transfer struct {
	From   string `json:"from"`
	To     string `json:"to"`
	Amount int64  `json:"amount"`
	Status string `json:"status"`
	Reason string `json:"reason,omitempty"`
}

const (
	largeAmount  = 100_000
	approvalTime = time.Minute
)

// Start and Approve are commands. Expire is a timeout.
type (
	Start struct {
		From   string `json:"from"`
		To     string `json:"to"`
		Amount int64  `json:"amount"`
	}
	Approve struct{}
	Expire  struct{}
)

// Events.
type (
	Started    Start
	Progressed struct {
		Status string `json:"status"`
		Reason string `json:"reason,omitempty"`
	}
)

var (
	errAccounts   = errors.New("a transfer needs two different accounts")
	errNotWaiting = errors.New("the transfer is not waiting for approval")
)

func (t Transfer) Start(d *eventsource.Decision, c Start) error {
	switch {
	case d.Version > 0:
		return errExists
	case c.From == "" || c.To == "" || c.From == c.To:
		return errAccounts
	}
	d.Send(c.From, Withdraw{c.Amount})
	return d.Record(Started(c))
}

func (t Transfer) Taken(d *eventsource.Decision, o eventsource.Outcome[Withdraw]) error {
	switch {
	case o.Err != nil:
		return d.Record(Progressed{"refused", o.Err.Error()})
	case t.Amount >= largeAmount:
		d.After(approvalTime, Expire{})
		return d.Record(Progressed{Status: "waiting"})
	}
	return t.pay(d, t.To, Progressed{Status: "paying"})
}

func (t Transfer) Approve(d *eventsource.Decision, _ Approve) error {
	if t.Status != "waiting" {
		return errNotWaiting
	}
	d.Cancel[Expire]()
	return t.pay(d, t.To, Progressed{Status: "paying"})
}

func (t Transfer) Expire(d *eventsource.Decision, _ Expire) error {
	return t.pay(d, t.From, Progressed{"refunding", "it was not approved in time"})
}

func (t Transfer) Paid(d *eventsource.Decision, o eventsource.Outcome[Deposit]) error {
	switch {
	case o.Key == t.To && o.Err == nil:
		return d.Record(Progressed{Status: "done"})
	case o.Key == t.To:
		return t.pay(d, t.From, Progressed{"refunding", o.Err.Error()})
	case o.Err == nil:
		return d.Record(Progressed{"refunded", t.Reason})
	}
	return d.Record(Progressed{"stuck", o.Err.Error()}) // needs manual intervention
}

func (t Transfer) pay(d *eventsource.Decision, account string, progress Progressed) error {
	d.Send(account, Deposit{t.Amount})
	return d.Record(progress)
}

func (t Transfer) Started(e Started) Transfer {
	return Transfer{From: e.From, To: e.To, Amount: e.Amount, Status: "started"}
}

func (t Transfer) Progressed(e Progressed) Transfer {
	t.Status = e.Status
	t.Reason = e.Reason
	return t
}
