package eventsource_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/eventsource"
)

// Begin is a command that sets a timeout of the same type. That timeout then starts the saga.
type Begin struct{ After time.Duration }

// withStart makes a diary run begin at the timeout Begin.
func withStart(entity *eventsource.Entity[[]string], begin func(*eventsource.Decision)) *eventsource.Entity[[]string] {
	return entity.
		Command(func(_ []string, d *eventsource.Decision, c Begin) error { d.After(c.After, c); return nil }).
		Timeout(func(_ []string, d *eventsource.Decision, _ Begin) error { begin(d); return nil })
}

func (d diary) startAfter(wait time.Duration) {
	d.Input(d.entity.Commands()).Send("a", eventsource.Command{ID: "start", Data: Begin{wait}}, d.Now())
}

func TestTimeoutWaitsForLateSteps(t *testing.T) {
	slow.Extra(t)
	for name, c := range map[string]struct {
		step func(*eventsource.Decision)
		want []string
	}{
		"command":         {func(d *eventsource.Decision) { d.Send("b", Approve{}) }, []string{"a:approved"}},
		"invalid command": {func(d *eventsource.Decision) { d.Send("", Approve{}) }, []string{"a:approved"}},
		"parked command":  {func(d *eventsource.Decision) { d.Send("broken", Approve{}) }, nil},
		"reaction":        {func(d *eventsource.Decision) { _ = d.Record(Noted{"asked"}) }, []string{"a:asked", "a:answered"}},
		"call":            {func(d *eventsource.Decision) { d.Call(Charge{"good"}) }, []string{"a:good 1 0 false"}},
		"failing call":    {func(d *eventsource.Decision) { d.Call(Charge{"down"}) }, nil},
		"two steps":       {func(d *eventsource.Decision) { d.Call(Charge{"down"}); d.Send("b", Approve{}) }, []string{"a:approved"}},
	} {
		t.Run(name, func(t *testing.T) {
			saga := withStart(new(payments).entity(), func(d *eventsource.Decision) {
				d.After(10*time.Minute, Ring{"expired"})
				c.step(d)
			})
			d := runDiary(t, saga, newPartner(saga))
			d.startAfter(time.Minute)
			d.Advance(time.Hour)
			d.expect(c.want...)
			d.Crash()
			d.Advance(5*time.Minute - time.Millisecond)
			d.expect()
			d.Advance(time.Millisecond)
			d.expect("a:expired")
		})
	}
}

// newPartner returns an entity that answers a saga's command Approve, and its note "asked".
func newPartner(saga *eventsource.Entity[[]string]) eventsource.AnyEntity {
	keyOf := func(_ string, e Noted) string { return map[string]string{"asked": "b"}[e.Text] }
	partner := eventsource.New[int]("partner").Sends[Do](saga).
		React(saga, keyOf, func(_ int, d *eventsource.Decision, _ Noted) error {
			d.Send(d.Sender, Do{Text: "answered"})
			return nil
		}).
		Command(func(_ int, d *eventsource.Decision, _ Approve) error {
			if d.Key == "broken" {
				panic("a bug")
			}
			return nil
		})
	saga.Outcome(partner, func(_ []string, d *eventsource.Decision, _ eventsource.Outcome[Approve]) error {
		return d.Record(Noted{"approved"})
	})
	return partner
}

func TestRecurringTimeoutWithStepsKeepsItsSchedule(t *testing.T) {
	d := runDiary(t, withStart(new(payments).entity(), func(d *eventsource.Decision) {
		d.Call(Charge{"down"})
		d.After(time.Hour, Begin{})
		_ = d.Record(Noted{d.Time.Format(time.TimeOnly)})
	}))
	began := d.Now().UTC()
	renewal := func(n time.Duration) string { return "a:" + began.Add(n*time.Hour).Format(time.TimeOnly) }
	d.startAfter(time.Hour)
	d.Advance(3 * time.Hour)
	d.expect(renewal(1), renewal(2), renewal(3))
}

// The first call hangs and holds the only slot, so the second call can't start until after its deadline and a restart.
func TestTimeoutWaitsForAQueuedCall(t *testing.T) {
	slow.Extra(t)
	const wait = 100 * time.Millisecond
	c := newCluster(t)
	entity := func(call func(context.Context) error) *eventsource.Entity[[]string] {
		return newDiary(nil).
			Command(func(_ []string, d *eventsource.Decision, c Pay) error {
				d.Call(Charge(c))
				d.After(wait, Ring{"expired"})
				return nil
			}).
			Call(func(ctx context.Context, _ eventsource.Request[Charge]) (int, error) { return 0, call(ctx) },
				func([]string, *eventsource.Decision, eventsource.Result[Charge, int]) error { return nil },
				eventsource.ConcurrentCalls(1), eventsource.AttemptTimeout(time.Hour))
	}
	hasExpired := func(notes []string) bool { return slices.Contains(notes, "expired") }
	client, stop := c.start(entity(func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }))
	_, err := client.Send(c.ctx, "a", Pay{})
	c.must(err)
	_, _, err = client.Await(c.ctx, "a", hasExpired) // a hanging call doesn't disable its own timeout
	c.must(err)

	waiting := []string{"b", "c", "d", "e"} // in both partitions
	for _, key := range waiting {
		_, err = client.Send(c.ctx, key, Pay{})
		c.must(err)
	}
	sent := time.Now()
	await.True(t, "the deadlines", func() bool { return time.Since(sent) > 2*wait })
	for _, key := range waiting {
		if notes, _, err := client.State(c.ctx, key); err != nil || hasExpired(notes) {
			t.Errorf("before its call, key %s has the notes %q (%v)", key, notes, err)
		}
	}
	stop()

	client, _ = c.start(entity(func(context.Context) error { return nil }))
	for _, key := range waiting {
		_, _, err = client.Await(c.ctx, key, hasExpired)
		c.must(err)
	}
}
