package eventsource_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/stream/streamtest"
)

// expectProblem waits until the app reports a problem of the accounts, and checks it.
func (c *cluster) expectProblem(kind, severity, detail string) {
	c.t.Helper()
	var found []report.Problem
	await.True(c.t, "the app reports "+kind, func() bool {
		found = slices.DeleteFunc(c.app.Health().Problems, func(p report.Problem) bool { return p.Kind != kind })
		return len(found) > 0
	})
	if p := found[0]; p.Subject != "accounts" || p.Severity != severity || !strings.Contains(p.Detail, detail) {
		c.t.Errorf("the problem is %+v, want a %s with %q", p, severity, detail)
	}
}

func depositTwice(a Account, e Deposited) Account { return a.Deposited(e).Deposited(e) }

// The history is longer than the audit's savings, so the check has to continue while the app is idle.
func TestFoldThatChangesWithoutAVersionIsReported(t *testing.T) {
	slow.Extra(t)
	const events, sum = 2400, 2400 * 2401 / 2
	c := newCluster(t)
	c.createTopic("accounts-events", forEver)
	first := newAccounts(Account.Deposited)
	c.importDeposits(first, "ann", events, time.Unix(1e9, 0).UTC())
	accounts, stop := c.start(first)
	c.expectState(accounts, "ann", sum, events)
	stop()

	accounts, stop = c.start(newAccounts(depositTwice))
	c.expectState(accounts, "ann", sum, events)
	c.expectProblem("drifted-state", "warning", `key "ann" at version 2400: field Balance differs from a fresh fold of the events`)
	stop()

	accounts, _ = c.start(newAccounts(depositTwice, eventsource.Version(2)))
	c.expectState(accounts, "ann", 2*sum, events)
}

// The entity folds such a state from its first event, but a table of states wouldn't.
func TestChangedFoldIsReportedEvenIfTheStateIsNotCached(t *testing.T) {
	lenient := &lenientTest{TB: t}
	courses := newCourses(berlin)
	d := streamtest.New(lenient, topologyOf(courses))
	d.Input(courses.Commands()).Send("piano", eventsource.Command{ID: "1", Data: Noted{}}, d.Now())
	deploy(t, d, topologyOf(newCourses(time.UTC)))
	d.Input(courses.Commands()).Send("piano", eventsource.Command{ID: "2", Data: Noted{}}, d.Now())
	reportsDrift := func() bool {
		d.Advance(time.Second)
		lenient.errors = nil
		d.Restart()
		return strings.Contains(fmt.Sprint(lenient.errors), "field Next differs")
	}
	for restarts := range 2 {
		if !reportsDrift() {
			t.Errorf("there is no report after %d restarts", restarts)
		}
	}
	deploy(t, d, topologyOf(newCourses(time.UTC, eventsource.Version(2))))
	if reportsDrift() {
		t.Error("the report has outlasted its remedy")
	}
}

func TestAuditIsBounded(t *testing.T) {
	slow.Extra(t)
	const events = 1000
	c := newCluster(t)
	c.createTopic("accounts-events", forEver)
	var folded atomic.Int64
	entity := newAccounts(func(a Account, e Deposited) Account {
		folded.Add(1)
		return a.Deposited(e)
	})
	c.importDeposits(entity, "ann", events, time.Unix(1e9, 0))
	accounts, _ := c.start(entity)
	began := time.Now()
	for range 50 {
		c.send(accounts, "ann", Withdraw{1})
	}
	const perSecond, savedSeconds = 250, 10 // each event has more than 100 bytes
	audited := folded.Load() - events
	if limit := perSecond * (savedSeconds + time.Since(began).Seconds()); audited < events || float64(audited) > limit {
		t.Errorf("the audit has folded %d events, want %d to %.0f", audited, events, limit)
	}
}

// lenientTest keeps the errors of a driver.
type lenientTest struct {
	testing.TB
	errors []string
}

func (l *lenientTest) Errorf(format string, args ...any) {
	l.errors = append(l.errors, fmt.Sprintf(format, args...))
}

func TestImpureFoldFailsTests(t *testing.T) {
	slow.Extra(t)
	const rareAmount = 77
	calls := 0
	impure := newAccounts(func(a Account, e Deposited) Account {
		if e.Amount == rareAmount {
			calls++
			a.Notes = map[string]int{"a secret": calls}
		}
		return a
	})
	var given failures
	eventsource.Given(&given, impure).When(Deposit{rareAmount})
	if !strings.Contains(given.String(), `entity accounts, key "key": field Notes[] differs`) {
		t.Errorf("Given reports %q", given.String())
	}

	lenient := &lenientTest{TB: t}
	d := streamtest.New(lenient, topologyOf(impure))
	for amount := range int64(100) { // the padding would exhaust a running app's budget
		command := eventsource.Command{ID: "1", Data: Deposit{amount}, Metadata: eventsource.Metadata{"padding": strings.Repeat("x", 4000)}}
		d.Input(impure.Commands()).Send(fmt.Sprint("key", amount), command, d.Now())
	}
	d.Restart()
	if len(lenient.errors) != 1 || !strings.Contains(lenient.errors[0], `entity accounts, key "key77" at version 1: field Notes[] differs`) {
		t.Errorf("streamtest reports %q", lenient.errors)
	}
}
