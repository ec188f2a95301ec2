package main

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/personal"
)

// Turnover is a read model: how much has moved through an account.
type Turnover struct {
	In  int64 `json:"in"`
	Out int64 `json:"out"`
}

func (t Turnover) add(e eventsource.Event) Turnover {
	switch e := e.Data.(type) {
	case Deposited:
		t.In += e.Amount
	case Withdrawn:
		t.Out += e.Amount
	}
	return t
}

// Statement lists an account's deposits and withdrawals.
type Statement struct {
	Owner    string    `json:"owner"`
	Bookings []Booking `json:"bookings"`
}

// Booking is a line of a statement.
type Booking struct {
	Time    time.Time `json:"time"`
	Amount  int64     `json:"amount"`
	Balance int64     `json:"balance"`
}

func statementOf(ctx context.Context, history iter.Seq2[eventsource.Event, error], vault *personal.Vault) (s Statement, err error) {
	s.Bookings = []Booking{}
	var account Account
	for e, err := range history {
		if err != nil {
			return s, err
		}
		switch data := e.Data.(type) {
		case Opened:
			account = account.Opened(data)
		case Deposited:
			account = account.Deposited(data)
			s.Bookings = append(s.Bookings, Booking{e.Time, data.Amount, account.Balance})
		case Withdrawn:
			account = account.Withdrawn(data)
			s.Bookings = append(s.Bookings, Booking{e.Time, -data.Amount, account.Balance})
		}
	}
	s.Owner, err = vault.Open(ctx, account.Owner)
	if errors.Is(err, personal.ErrErased) {
		s.Owner = "(erased)"
		err = nil
	}
	return s, err
}
