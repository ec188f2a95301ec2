package bankcase

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/anishathalye/porcupine"

	"github.com/leatlog/leat/stream/eventsource"
)

// Events holds each entity's committed events. Each key's events are in topic order.
type Events map[string][]eventsource.Event

// byKey returns the events of each key of an entity.
func (all Events) byKey(entity string) map[string][]eventsource.Event {
	keys := map[string][]eventsource.Event{}
	for _, e := range all[entity] {
		keys[e.Key] = append(keys[e.Key], e)
	}
	return keys
}

func sorted[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// Unfinished describes a transfer or an audit that still has work to do, or returns "".
func (all Events) Unfinished() string {
	transfers := all.byKey(Transfers)
	for _, key := range sorted(transfers) {
		if last := transfers[key][len(transfers[key])-1].Data; last != (became{paid}) && last != (became{refused}) {
			return fmt.Sprintf("transfer %s is still at %+v", key, last)
		}
	}
	if got, want := len(all[Audits]), all.withdrawals(); got < want {
		return fmt.Sprintf("the audits have counted %d of %d withdrawals", got, want)
	}
	return ""
}

func (all Events) withdrawals() (n int) {
	for _, e := range all[Accounts] {
		if e.Data.(booked).Amount < 0 {
			n++
		}
	}
	return n
}

// Summary counts the ways in which calls and transfers have ended.
func Summary(calls []Call, all Events) map[string]int {
	counts := map[string]int{}
	for _, c := range calls {
		counts[string(cmp.Or(c.Result, "unknown"))+" calls"]++
	}
	for _, e := range all[Transfers] {
		if e, ok := e.Data.(became); ok && e.Status != waiting && e.Status != paid {
			counts[e.Status+" transfers"]++
		}
	}
	return counts
}

// Check returns the violations in a finished run, at most one of each kind. final holds the calls from [Reads], made
// after all other calls.
func Check(calls, final []Call, all Events) (violations []string) {
	calls, err := firstOutcomes(slices.Concat(calls, final))
	for _, err := range []error{err, all.checkVersions(), all.checkOnce(calls), all.checkSagas(), all.checkSum(final), all.checkLinearizable(calls)} {
		if err != nil {
			violations = append(violations, err.Error())
		}
	}
	return violations
}

// firstOutcomes merges calls that share an ID, and checks that their outcomes agree. Such calls come from one caller,
// in order.
func firstOutcomes(calls []Call) (merged []Call, err error) {
	index := map[string]int{}
	for _, c := range calls {
		i, repeated := index[c.ID]
		switch {
		case !repeated || c.ID == "":
			index[c.ID] = len(merged)
			merged = append(merged, c)
		case merged[i].Result == Unknown:
			merged[i].Outcome = c.Outcome
			merged[i].Ended = c.Ended
		case c.Result != Unknown && c.Outcome != merged[i].Outcome:
			err = fmt.Errorf("command %s had the outcome %+v, and then %+v", c.ID, merged[i].Outcome, c.Outcome)
		}
	}
	return merged, err
}

// checkVersions checks that the versions of each key count from 1, and that its times never go back.
func (all Events) checkVersions() error {
	for _, entity := range Names {
		last := map[string]eventsource.Event{}
		for _, e := range all[entity] {
			if before := last[e.Key]; e.Version != before.Version+1 || e.Time.Before(before.Time) {
				return fmt.Errorf("%s: the event %+v follows %+v", entity, e, before)
			}
			last[e.Key] = e
		}
	}
	return nil
}

// checkOnce checks that each accepted command produced exactly one event, with the version given in its reply. A
// command with an unknown outcome may have produced one event, and other commands none. All remaining events must
// come from sagas.
func (all Events) checkOnce(calls []Call) error {
	caused := map[string][]eventsource.Event{}
	for _, e := range slices.Concat(all[Accounts], all[Transfers]) {
		if !bySaga(e) {
			caused[e.Command] = append(caused[e.Command], e)
		}
	}
	for _, c := range calls {
		events := caused[c.ID]
		hasItsEvent := len(events) == 1 && events[0].Key == c.Key && events[0].Data == eventOf(c.Command)
		matchesOutcome := hasItsEvent && (c.Result == Unknown || (c.Result == Accepted && c.Version == events[0].Version))
		switch {
		case c.ID == "":
			continue
		case len(events) == 0 && c.Result != Accepted:
		case matchesOutcome:
		default:
			return fmt.Errorf("command %s, %T%+[2]v, had the outcome %q at version %d, and has the events %+v", c.ID, c.Command, c.Result, c.Version, events)
		}
		delete(caused, c.ID)
	}
	for _, id := range sorted(caused) {
		return fmt.Errorf("nobody has sent the command of %+v", caused[id])
	}
	return nil
}

// bySaga reports whether an event is the work of a transfer, and not of a caller.
func bySaga(e eventsource.Event) bool {
	switch data := e.Data.(type) {
	case booked:
		return data.Transfer != ""
	case became:
		return data.Status != approved
	}
	return false
}

// eventOf returns the event of an accepted command.
func eventOf(command any) any {
	switch c := command.(type) {
	case Deposit:
		return booked(c)
	case Withdraw:
		return booked{-c.Amount, c.Transfer}
	case Start:
		return started(c)
	}
	return became{approved}
}

// checkSagas checks that each transfer was refused, completed or refunded, with exactly the matching bookings. It
// also checks that each withdrawal was audited once.
func (all Events) checkSagas() error {
	bookings := map[string][]string{}
	for _, e := range all[Accounts] {
		b := e.Data.(booked)
		bookings[b.Transfer] = append(bookings[b.Transfer], fmt.Sprintf("%+d %s", b.Amount, e.Key))
	}
	transfers := all.byKey(Transfers)
	for _, key := range sorted(transfers) {
		s, _ := transfers[key][0].Data.(started)
		var steps []string
		for _, e := range transfers[key][1:] {
			b, _ := e.Data.(became)
			steps = append(steps, b.Status)
		}
		switch strings.Join(append(steps, slices.Sorted(slices.Values(bookings[key]))...), ", ") {
		case refused,
			fmt.Sprintf("waiting, approved, paid, +%d %s, -%[1]d %[3]s", s.Amount, s.To, s.From),
			fmt.Sprintf("waiting, expired, paid, +%d %s, -%[1]d %[2]s", s.Amount, s.From):
		default:
			return fmt.Errorf("transfer %s, %+v, has the statuses %q and the bookings %q", key, s, steps, bookings[key])
		}
	}
	if got, want := len(all[Audits]), all.withdrawals(); got != want {
		return fmt.Errorf("the audits have counted %d withdrawals instead of %d", got, want)
	}
	return nil
}

// checkSum checks that only callers have changed the sum of all balances.
func (all Events) checkSum(final []Call) error {
	var got, want int64
	for _, c := range final {
		got += c.State.Balance
	}
	for _, e := range all[Accounts] {
		if !bySaga(e) {
			want += e.Data.(booked).Amount
		}
	}
	if got != want {
		return fmt.Errorf("the sum of the balances is %d, but callers have paid in %d", got, want)
	}
	return nil
}

// checkLinearizable checks that each key's history is linearizable.
//
// No caller observes the steps of a saga, or the effect of a command with an unknown outcome. Those operations are
// reconstructed from the events, and may take effect at any time after the command or transfer began.
func (all Events) checkLinearizable(calls []Call) error {
	histories := map[string][]porcupine.Operation{}
	byID := map[string]Call{}
	for _, c := range calls {
		byID[c.ID] = c
		if c.Result != Unknown && c.Result != Failed {
			histories[c.Key] = append(histories[c.Key], porcupine.Operation{Input: c, Call: int64(c.Began), Return: int64(c.Ended)})
		}
	}
	for _, e := range slices.Concat(all[Accounts], all[Transfers]) {
		cause := byID[e.Command]
		if b, ok := e.Data.(booked); bySaga(e) && ok {
			cause = byID[b.Transfer]
		} else if bySaga(e) {
			cause = byID[e.Key]
		}
		if bySaga(e) || cause.Result == Unknown {
			histories[e.Key] = append(histories[e.Key], porcupine.Operation{Input: e, Call: int64(cause.Began), Return: math.MaxInt64})
		}
	}
	model := porcupine.Model{
		Init: func() any { return Outcome{} },
		Step: func(state, input, _ any) (bool, any) { return step(state.(Outcome), input) },
	}
	for _, key := range sorted(histories) {
		if !porcupine.CheckOperations(model, histories[key]) {
			return fmt.Errorf("the %d operations on key %s are not linearizable", len(histories[key]), key)
		}
	}
	return nil
}

// step is the sequential model for one key. It reports whether a call or event is valid in the current state, and
// returns the next state.
func step(now Outcome, input any) (bool, Outcome) {
	if e, ok := input.(eventsource.Event); ok {
		next := after(now, e.Data)
		return e.Version == next.Version && next.State.Balance >= 0, next
	}
	c := input.(Call)
	next := after(now, eventOf(c.Command))
	switch {
	case c.Command == nil:
		return c.Version == now.Version && c.State == now.State, now
	case c.Expect != nil && *c.Expect != now.Version:
		return c.Result == Conflict && c.Version == now.Version, now
	case next.State.Balance < 0, c.Command == Approve{} && now.State.Status != waiting:
		return c.Result == Rejected && c.Version == now.Version, now
	}
	return c.Result == Accepted && c.Version == next.Version, next
}

func after(o Outcome, event any) Outcome {
	o.Version++
	switch e := event.(type) {
	case booked:
		o.State.Balance += e.Amount
	case started:
		o.State = State{Start: Start(e), Status: begun}
	case became:
		o.State.Status = e.Status
	}
	return o
}
