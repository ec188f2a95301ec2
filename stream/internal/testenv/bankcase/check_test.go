package bankcase

import (
	"strings"
	"testing"

	"github.com/leatlog/leat/stream/eventsource"
)

// run is a correct run: a deposit with a retry, a read, and a transfer that expires.
type run struct {
	calls, final []Call
	events       Events
}

func newRun() *run {
	event := func(key string, version int64, command string, data any) eventsource.Event {
		return eventsource.Event{Key: key, Version: version, Command: command, Data: data}
	}
	deposit := Call{Entity: Accounts, Key: "ann", ID: "d", Command: Deposit{Amount: 10}, Began: 1, Ended: 2, Outcome: Outcome{Result: Accepted, Version: 1}}
	return &run{
		calls: []Call{
			deposit, deposit,
			{Entity: Accounts, Key: "ann", Began: 3, Ended: 4, Outcome: Outcome{Accepted, 1, State{Balance: 10}}},
			{Entity: Transfers, Key: "t", ID: "t", Command: Start{"ann", "ben", 4}, Began: 5, Ended: 6},
		},
		final: []Call{{Entity: Accounts, Key: "ann", Began: 7, Ended: 8, Outcome: Outcome{Accepted, 3, State{Balance: 10}}}},
		events: Events{
			Accounts: {event("ann", 1, "d", booked{10, ""}), event("ann", 2, "a", booked{-4, "t"}), event("ann", 3, "b", booked{4, "t"})},
			Transfers: {
				event("t", 1, "t", started{"ann", "ben", 4}), event("t", 2, "e", became{waiting}), event("t", 3, "f", became{expired}), event("t", 4, "g", became{paid}),
			},
			Audits: {event("ann", 1, "h", counted{})},
		},
	}
}

func TestEachCheckCanFail(t *testing.T) {
	if r := newRun(); len(Check(r.calls, r.final, r.events)) > 0 || r.events.Unfinished() != "" {
		t.Fatal(Check(r.calls, r.final, r.events), r.events.Unfinished())
	}
	for want, spoil := range map[string]func(*run){
		"and then":             func(r *run) { r.calls[1].Version = 2 },
		"follows":              func(r *run) { r.events[Audits][0].Version = 2 },
		"has the events []":    func(r *run) { r.events[Accounts] = r.events[Accounts][1:] },
		"nobody has sent":      func(r *run) { r.calls = r.calls[:3] },
		"has the statuses":     func(r *run) { r.events[Transfers][2].Data = became{waiting} },
		"the audits":           func(r *run) { r.events[Audits] = nil },
		"the sum":              func(r *run) { r.final[0].State.Balance++ },
		"are not linearizable": func(r *run) { r.calls[2].Outcome = Outcome{Result: Accepted} }, // a stale read
	} {
		r := newRun()
		spoil(r)
		if got := strings.Join(Check(r.calls, r.final, r.events), "\n"); !strings.Contains(got, want) {
			t.Errorf("the violations lack %q: %s", want, got)
		}
	}
}
