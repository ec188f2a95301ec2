package eventsource_test

import (
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/topology"
)

// This file has the entities of the tests: accounts, transfers between them, and an audit that reacts to large deposits.

type Account struct {
	Balance int64
	// Notes is changed in place, so that a failed decision could leave traces.
	Notes map[string]int
}

type (
	Deposit  struct{ Amount int64 }
	Withdraw struct{ Amount int64 }
	// Misbehave makes the mistake that it names.
	Misbehave struct{ How string }

	Deposited struct{ Amount int64 }
	Withdrawn struct{ Amount int64 }
	Noted     struct{ Text string }
	// Credited is an old form of Deposited.
	Credited struct{ Euros int64 }
)

type InsufficientFunds struct{ Balance int64 }

func (e InsufficientFunds) Error() string { return fmt.Sprintf("the balance is only %d", e.Balance) }

var errAmount = errors.New("the amount must be positive")

func (a Account) Deposit(d *eventsource.Decision, c Deposit) error {
	if c.Amount <= 0 {
		return fmt.Errorf("deposit: %w", errAmount)
	}
	return d.Record(Deposited(c))
}

func (a Account) Withdraw(d *eventsource.Decision, c Withdraw) error {
	if c.Amount > a.Balance {
		return InsufficientFunds{a.Balance}
	}
	return d.Record(Withdrawn(c))
}

func (a Account) Misbehave(d *eventsource.Decision, c Misbehave) error {
	_ = d.Record(Noted{"before"})
	switch c.How {
	case "panic":
		panic("a bug")
	case "reject":
		return errAmount
	case "unknown event":
		_ = d.Record(c)
	case "unknown command":
		d.Send("ann", c)
	case "unknown timeout":
		d.After(time.Second, c)
	case "too large":
		_ = d.Record(Noted{string(make([]byte, 1<<20))})
	default:
		_ = d.Record(Noted{c.How})
	}
	return nil
}

func (a Account) Deposited(e Deposited) Account { a.Balance += e.Amount; return a }
func (a Account) Withdrawn(e Withdrawn) Account { a.Balance -= e.Amount; return a }

func (a Account) Noted(e Noted) Account {
	if a.Notes == nil {
		a.Notes = map[string]int{}
	}
	a.Notes[e.Text]++
	if e.Text == "panic in evolve" {
		panic("a bug")
	}
	return a
}

func newAccounts(deposited func(Account, Deposited) Account, options ...eventsource.Option) *eventsource.Entity[Account] {
	return eventsource.New[Account]("accounts", options...).
		Command(Account.Deposit).Command(Account.Withdraw).Command(Account.Misbehave).
		Event(deposited).Event(Account.Withdrawn).Event(Account.Noted).
		Upgrade(func(e Credited) Deposited { return Deposited{100 * e.Euros} })
}

// Transfer takes the money, waits a minute for an approval, and then pays it to the recipient or back.
type Transfer struct {
	Start
	Status string
}

type (
	Start struct {
		From, To string
		Amount   int64
	}
	Approve struct{}
	Expire  struct{}
	Started Start
	Became  struct{ Status string }
)

func (t Transfer) Begin(d *eventsource.Decision, c Start) error {
	d.Send(c.From, Withdraw{c.Amount})
	return d.Record(Started(c))
}

func (t Transfer) Taken(d *eventsource.Decision, o eventsource.Outcome[Withdraw]) error {
	if short, ok := errors.AsType[InsufficientFunds](o.Err); ok {
		return d.Record(Became{fmt.Sprint("refused at ", short.Balance)})
	}
	d.After(time.Minute, Expire{})
	return d.Record(Became{"waiting"})
}

func (t Transfer) Approve(d *eventsource.Decision, _ Approve) error {
	d.Cancel[Expire]()
	d.Send(t.To, Deposit{t.Amount})
	return nil
}

func (t Transfer) Expire(d *eventsource.Decision, _ Expire) error {
	d.Send(t.From, Deposit{t.Amount})
	return nil
}

func (t Transfer) Paid(d *eventsource.Decision, o eventsource.Outcome[Deposit]) error {
	return d.Record(Became{fmt.Sprintf("paid to %s as %v", o.Key, o.Events[0].Data)})
}

type Flagged struct {
	Account string
	Amount  int64
}

type bank struct {
	accounts  *eventsource.Entity[Account]
	transfers *eventsource.Entity[Transfer]
	audit     *eventsource.Entity[int]
}

func newBank(accounts *eventsource.Entity[Account]) *bank {
	transfers := eventsource.New[Transfer]("transfers").
		Command(Transfer.Begin).Command(Transfer.Approve).Timeout(Transfer.Expire).
		Outcome(accounts, Transfer.Taken).Outcome(accounts, Transfer.Paid).
		Event(func(_ Transfer, e Started) Transfer { return Transfer{Start(e), "started"} }).
		Event(func(t Transfer, e Became) Transfer { t.Status = e.Status; return t })
	large := func(_ string, e Deposited) string {
		if e.Amount < 1000 {
			return ""
		}
		return "large"
	}
	audit := eventsource.New[int]("audit").
		React(accounts, large, func(_ int, d *eventsource.Decision, e Deposited) error { return d.Record(Flagged{d.Sender, e.Amount}) }).
		Event(func(n int, _ Flagged) int { return n + 1 })
	return &bank{accounts, transfers, audit}
}

func (b *bank) topology() *topology.Topology {
	t := topology.New()
	eventsource.Add(t, b.accounts, b.transfers, b.audit)
	return t
}
