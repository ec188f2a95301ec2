package main

import (
	"iter"
	"time"

	"github.com/leatlog/leat/stream/eventsource"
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

// Statement lists the bookings of an account.
type Statement struct {
	Owner    string    `json:"owner"`
	Bookings []Booking `json:"bookings"`

	account Account
}

// Booking is a line of a statement.
type Booking struct {
	Time    time.Time `json:"time"`
	Amount  int64     `json:"amount"`
	Balance int64     `json:"balance"`
}

func statementOf(history iter.Seq2[eventsource.Event, error]) (Statement, error) {
	s := Statement{Bookings: []Booking{}}
	for e, err := range history {
		if err != nil {
			return s, err
		}
		switch data := e.Data.(type) {
		case Opened:
			s.account = s.account.Opened(data)
		case Deposited:
			s.account = s.account.Deposited(data)
			s.Bookings = append(s.Bookings, Booking{e.Time, data.Amount, s.account.Balance})
		case Withdrawn:
			s.account = s.account.Withdrawn(data)
			s.Bookings = append(s.Bookings, Booking{e.Time, -data.Amount, s.account.Balance})
		}
	}
	return s, nil
}
