package main

import (
	"errors"
	"fmt"

	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/personal"
)

var accounts = eventsource.New[Account]("accounts").
	Command(Account.Open).Command(Account.Deposit).Command(Account.Withdraw).
	Event(Account.Opened).Event(Account.Deposited).Event(Account.Withdrawn)

// Account is the state of an account. Amounts are in cents.
type Account struct {
	Owner   personal.Data[string] `json:"owner"`
	Balance int64                 `json:"balance"`
}

// Commands request a change, and may be rejected.
type (
	Open struct {
		Owner personal.Data[string] `json:"owner"`
	}
	Deposit struct {
		Amount int64 `json:"amount"`
	}
	Withdraw Deposit
)

// Events record what happened.
type (
	Opened    Open
	Deposited Deposit
	Withdrawn Withdraw
)

// InsufficientFunds is returned when a withdrawal exceeds the balance.
type InsufficientFunds struct {
	Balance int64 `json:"balance"`
}

func (e InsufficientFunds) Error() string { return fmt.Sprintf("the balance is only %d", e.Balance) }

const maxAmount = 1_000_000_000

var (
	errExists    = errors.New("it already exists")
	errNoAccount = errors.New("there is no such account")
	errAmount    = fmt.Errorf("the amount must be between 1 and %d", maxAmount)
)

func (a Account) Open(d *eventsource.Decision, c Open) error {
	if d.Version > 0 {
		return errExists
	}
	return d.Record(Opened(c))
}

func (a Account) Deposit(d *eventsource.Decision, c Deposit) error {
	switch {
	case d.Version == 0:
		return errNoAccount
	case c.Amount < 1 || c.Amount > maxAmount:
		return errAmount
	}
	return d.Record(Deposited(c))
}

func (a Account) Withdraw(d *eventsource.Decision, c Withdraw) error {
	switch {
	case d.Version == 0:
		return errNoAccount
	case c.Amount < 1 || c.Amount > maxAmount:
		return errAmount
	case c.Amount > a.Balance:
		return InsufficientFunds{a.Balance}
	}
	return d.Record(Withdrawn(c))
}

func (a Account) Opened(e Opened) Account       { a.Owner = e.Owner; return a }
func (a Account) Deposited(e Deposited) Account { a.Balance += e.Amount; return a }
func (a Account) Withdrawn(e Withdrawn) Account { a.Balance -= e.Amount; return a }
