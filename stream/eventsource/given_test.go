package eventsource_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/eventsource"
)

func TestGivenWhenThen(t *testing.T) {
	b := newBank(newAccounts(Account.Deposited))
	s := eventsource.Given(t, b.accounts, Credited{1}, Deposited{5}).
		When(Withdraw{200}).ThenRejected(InsufficientFunds{105}).
		When(Deposit{0}).ThenRejected(errAmount).
		When(Withdraw{4}).Then(Withdrawn{4})
	if s.State().Balance != 101 {
		t.Errorf("the state is %+v", s.State())
	}
	eventsource.Given(t, b.transfers, Started{"ann", "ben", 7}).
		When(eventsource.Outcome[Withdraw]{}).Then(eventsource.Timer{After: time.Minute, Timeout: Expire{}}, Became{"waiting"}).
		When(Approve{}).Then(eventsource.Cancelled{Timeout: Expire{}}, eventsource.Sent{Key: "ben", Command: Deposit{7}}).
		When(Expire{}).Then(eventsource.Sent{Key: "ann", Command: Deposit{7}})
	eventsource.Given(t, b.audit).When(Deposited{1000}).Then(Flagged{Amount: 1000})
}

// failures keeps the messages of a test.
type failures struct{ strings.Builder }

func (*failures) Helper()                             {}
func (f *failures) Fatalf(format string, args ...any) { fmt.Fprintf(f, format, args...) }

func TestGivenFindsDifferences(t *testing.T) {
	type scenario = *eventsource.Scenario[Account]
	for want, check := range map[string]func(scenario){
		`Withdrawn{"Amount":5}`:    func(s scenario) { s.When(Withdraw{4}).Then(Withdrawn{5}) },
		`want: nothing`:            func(s scenario) { s.When(Withdraw{4}).Then() },
		`Deposited{"Amount":4}`:    func(s scenario) { s.When(Withdraw{4}).Then(Deposited{4}) },
		"the command was rejected": func(s scenario) { s.When(Withdraw{40}).Then() },
		"the command was accepted": func(s scenario) { s.When(Withdraw{4}).ThenRejected(errAmount) },
		"an unexpected error":      func(s scenario) { s.When(Withdraw{40}).ThenRejected(InsufficientFunds{9}) },
		"no function":              func(s scenario) { s.When(Approve{}) },
		"panic: a bug":             func(s scenario) { s.When(Misbehave{"panic"}) },
	} {
		var f failures
		check(eventsource.Given(&f, newAccounts(Account.Deposited), Deposited{10}))
		if !strings.Contains(f.String(), want) {
			t.Errorf("the failure lacks %q: %q", want, f.String())
		}
	}
}
