package eventsource_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Do is a command that does what a test needs, and records its text.
type Do struct {
	Text string
	// Set sets timeouts by their names, and Cancel cancels one.
	Set    map[string]time.Duration
	Cancel string
}

type Ring struct{ Name string }

// newDiary returns an entity whose state is the list of its notes. It fails for the texts and names for which broken reports true.
func newDiary(broken func(string) bool, options ...eventsource.Option) *eventsource.Entity[[]string] {
	note := func(d *eventsource.Decision, text string) error {
		if broken != nil && broken(text) {
			panic("a bug in " + text)
		}
		return d.Record(Noted{text})
	}
	return eventsource.New[[]string]("accounts", options...).
		Command(func(_ []string, d *eventsource.Decision, c Do) error {
			for name, wait := range c.Set {
				d.AfterNamed(name, wait, Ring{name})
			}
			if c.Cancel != "" {
				d.CancelNamed(c.Cancel)
			}
			return note(d, c.Text)
		}).
		Command(func([]string, *eventsource.Decision, Withdraw) error { return errAmount }).
		Timeout(func(_ []string, d *eventsource.Decision, r Ring) error { return note(d, r.Name) }).
		Event(func(notes []string, e Noted) []string { return append(notes, e.Text) })
}

// diary runs the entity of newDiary without a broker.
type diary struct {
	*script
	entity *eventsource.Entity[[]string]
	notes  *streamtest.Output[string, eventsource.Event]
}

func runDiary(t *testing.T, entity *eventsource.Entity[[]string], others ...eventsource.AnyEntity) diary {
	s := scriptOf(t, append(others, entity)...)
	return diary{s, entity, s.Output(entity.Events())}
}

// do sends a command as a stream does, unless it gets a header.
func (d diary) do(key string, c Do, headers ...topology.Header) {
	d.Input(d.entity.Commands()).Send(key, eventsource.Command{ID: c.Text, Data: c}, d.Now(), headers...)
}

// expect checks the new events in their order, each as "key:text".
func (d diary) expect(want ...string) {
	d.t.Helper()
	var got []string
	for _, r := range d.notes.Read() {
		got = append(got, r.Key+":"+r.Value.Data.(Noted).Text)
	}
	if !slices.Equal(got, want) {
		d.t.Fatalf("events\n got: %q\nwant: %q", got, want)
	}
}

type waits = map[string]time.Duration

func TestNamedTimeouts(t *testing.T) {
	d := runDiary(t, newDiary(nil))
	d.do("a", Do{Text: "set", Set: waits{"x": 3 * time.Minute, "y": time.Minute, "z": 2 * time.Minute, "w": time.Minute}})
	d.do("b", Do{Text: "set", Set: waits{"z": 2 * time.Minute}})
	d.do("a", Do{Text: "change", Set: waits{"w": 4 * time.Minute}, Cancel: "z"})
	d.expect("a:set", "b:set", "a:change")
	d.Advance(time.Minute - time.Millisecond)
	d.expect()
	d.Advance(time.Millisecond)
	d.expect("a:y")
	d.Crash()
	d.Advance(time.Hour)
	d.expect("b:z", "a:x", "a:w")

	eventsource.Given(t, d.entity).When(Do{Text: "a", Set: waits{"x": time.Second}, Cancel: "y"}).
		Then(eventsource.Timer{Name: "x", After: time.Second, Timeout: Ring{"x"}}, eventsource.Cancelled{Name: "y"}, Noted{"a"})
}

// The payments are still upstream when the deadlines pass, so their commands are appended an hour too late.
func TestTimeoutsWaitForInputUpstream(t *testing.T) {
	payments := topology.NewTopic("payments", serde.String, serde.String)
	pay := eventsource.Command{ID: "paid", Data: Do{Text: "paid", Cancel: "expired"}}
	for _, path := range []string{"stream", "stream and saga", "saga", "events"} {
		t.Run(path, func(t *testing.T) {
			orders := newDiary(nil)
			saga := eventsource.New[int]("saga").Sends[Do](orders).Event(func(int, Noted) int { return 0 }).
				Command(func(_ int, d *eventsource.Decision, c Do) error {
					if path == "events" {
						return d.Record(Noted{})
					}
					d.Send(d.Key, c)
					return nil
				})
			top := topology.New()
			eventsource.Add(top, orders, saga)
			commands := top.From(payments).MapValues(func(string) eventsource.Command { return pay })
			switch path {
			case "stream":
				commands.To(orders.Commands())
			case "events":
				top.From(saga.Events()).MapValues(func(eventsource.Event) eventsource.Command { return pay }).To(orders.Commands())
				fallthrough
			default:
				commands.To(saga.Commands())
			}
			driver := streamtest.New(t, top, streamtest.ManualCommit(), streamtest.Partitions(1))
			d := diary{&script{Driver: driver, t: t}, orders, driver.Output(orders.Events())}
			sendPayment := func(key string) {
				if path == "saga" || path == "events" {
					d.Input(saga.Commands()).Send(key, pay, d.Now())
				} else {
					d.Input(payments).Send(key, "", d.Now())
				}
			}
			for _, key := range []string{"early", "late", "never", "overtaken"} {
				d.do(key, Do{Text: "set", Set: waits{"expired": time.Minute}})
			}
			d.Commit()
			d.notes.Read()

			sendPayment("early")
			d.Advance(time.Hour)
			sendPayment("late")
			d.sendRaw("early", `{"kind":"read"}`)
			d.do("overtaken", Do{Text: "from a client", Cancel: "expired"})
			d.Commit()
			got := map[string][]string{}
			for _, r := range d.notes.Read() {
				got[r.Key] = append(got[r.Key], r.Value.Data.(Noted).Text)
			}
			if want := "map[early:[paid] late:[expired paid] never:[expired] overtaken:[expired from a client]]"; fmt.Sprint(got) != want {
				t.Errorf("the notes are %v, want %s", got, want)
			}
		})
	}
}

// Only the earliest timeouts are kept in memory.
func TestManyTimeoutsFireInOrder(t *testing.T) {
	slow.Extra(t)
	d := runDiary(t, newDiary(nil))
	set := waits{}
	want := []string{"a:set"}
	for n := range 1500 {
		set[fmt.Sprint(n)] = time.Duration(n+1) * time.Second
		want = append(want, fmt.Sprint("a:", n))
	}
	d.do("a", Do{Text: "set", Set: set})
	d.Advance(700 * time.Second)
	d.Crash()
	d.Advance(time.Hour)
	d.expect(want...)
}

func TestTimeoutThatSetsItselfLetsTimePass(t *testing.T) {
	again := func(_ int, d *eventsource.Decision, _ Expire) error { d.After(0, Expire{}); return d.Record(Noted{}) }
	s := scriptOf(t, eventsource.New[int]("accounts").Timeout(again).Event(func(n int, _ Noted) int { return n + 1 }).
		Command(func(_ int, d *eventsource.Decision, _ Approve) error { d.After(0, Expire{}); return nil }))
	s.sendRaw("a", `{"id":"1","type":"Approve"}`)
	s.expectReplies("0 0")
	s.Advance(5 * time.Millisecond)
	s.expectState("a", "6")
}

// newImpatient returns a saga that sends its commands to itself, and sets a timeout for that step. Its state records
// when the command and the timeout happened.
func newImpatient(wait time.Duration) *eventsource.Entity[[]time.Time] {
	type Happened struct{ At time.Time }
	saga := eventsource.New[[]time.Time]("accounts")
	return saga.
		Command(func(_ []time.Time, d *eventsource.Decision, _ Do) error {
			d.After(wait, Ring{})
			d.Send("other", Approve{})
			return d.Record(Happened{d.Time})
		}).
		Command(func([]time.Time, *eventsource.Decision, Approve) error { return nil }).
		Outcome(saga, func([]time.Time, *eventsource.Decision, eventsource.Outcome[Approve]) error { return nil }).
		Timeout(func(_ []time.Time, d *eventsource.Decision, _ Ring) error { return d.Record(Happened{d.Time}) }).
		Event(func(times []time.Time, e Happened) []time.Time { return append(times, e.At) })
}

func TestSagaThatKeepsUpHasItsExactDeadline(t *testing.T) {
	saga := newImpatient(time.Minute)
	s := scriptOf(t, saga)
	s.Input(saga.Commands()).Send("a", eventsource.Command{ID: "1", Data: Do{}}, s.Now())
	s.Crash()
	s.Advance(time.Hour)
	if events := s.Output(saga.Events()).Read(); len(events) != 2 || events[1].Value.Time.Sub(events[0].Value.Time) != time.Minute {
		t.Errorf("the events are %v", events)
	}
}

func TestSagaThatBeginsInAnOutageHasTimeForItsFirstStep(t *testing.T) {
	slow.Extra(t)
	const wait = 400 * time.Millisecond
	c := newCluster(t)
	saga := newImpatient(wait)
	client, stop := c.start(saga)
	_, _, err := client.State(c.ctx, "a") // the app has set up its topics
	c.must(err)
	stop()

	w, err := stream.NewWriter(c.config, saga.Commands())
	c.must(err)
	defer w.Close()
	c.must(w.Write(c.ctx, "a", eventsource.Command{ID: "1", Data: Do{}}))
	stored := time.Now()
	await.True(t, "the deadline", func() bool { return time.Since(stored) > wait })

	back := time.Now().Truncate(time.Millisecond)
	client, _ = c.start(saga)
	var times []time.Time
	await.True(t, "the timeout", func() bool {
		times, _, err = client.State(c.ctx, "a")
		return err != nil || len(times) == 2
	})
	c.must(err)
	if times[0].After(stored) || time.Since(back) < wait/2 || times[1].Sub(times[0]) != wait {
		t.Errorf("the command was stored by %v, the app was back at %v, and it has decided at %v", stored, back, times)
	}
}

func TestTimeoutsKeepTheirPlaceInAnOutage(t *testing.T) {
	slow.Extra(t)
	c := newCluster(t)
	entity := newDiary(nil)
	_, stop := c.start(entity)
	client := c.client(entity, nil)
	_, err := client.Send(c.ctx, "a", Do{Text: "set", Set: waits{"never": time.Hour}})
	c.must(err)
	stop()

	w, err := stream.NewWriter(c.config, entity.Commands())
	c.must(err)
	defer w.Close()
	write := func(off time.Duration, commands ...Do) (stored time.Time) {
		var records []*topology.Record[string, eventsource.Command]
		for _, do := range commands {
			records = append(records, &topology.Record[string, eventsource.Command]{Key: "a", Value: eventsource.Command{ID: do.Text, Data: do}, Time: time.Now().Add(off)})
		}
		c.must(w.WriteRecords(c.ctx, records...)) // one batch, which has one time
		return time.Now()
	}
	stored := write(100*time.Hour, Do{Text: "hold", Set: waits{"cancelled": time.Second / 2, "expired": time.Second / 2}}, Do{Text: "in time", Cancel: "cancelled"})
	await.True(t, "the deadline", func() bool { return time.Since(stored) > time.Second/2 })
	write(-100*time.Hour, Do{Text: "late", Set: waits{"by a tick": time.Second / 2}})

	c.start(entity)
	var notes []string
	await.True(t, "the last timeout", func() bool {
		notes, _, err = client.State(c.ctx, "a")
		return err != nil || slices.Contains(notes, "by a tick")
	})
	if got := strings.Join(notes, ", "); got != "set, hold, in time, expired, late, by a tick" {
		t.Errorf("the notes are %s (%v)", got, err)
	}
}

// The second run ends with its input, which must not cut short the timeouts that were already due.
func TestPaymentDuringAnOutageMeetsTheDeadline(t *testing.T) {
	slow.Extra(t)
	const wait = time.Second
	c := newCluster(t)
	c.createTopic("payments", nil)
	payments := topology.NewTopic("payments", serde.String, serde.String)
	orders := newDiary(nil)
	newApp := func() *stream.App {
		top := topology.New()
		eventsource.Add(top, orders)
		top.From(payments).MapValues(func(id string) eventsource.Command {
			return eventsource.Command{ID: id, Data: Do{Text: "paid", Cancel: "expired"}}
		}).To(orders.Commands())
		plan, err := top.Build()
		c.must(err)
		app, err := stream.New(plan, c.config)
		c.must(err)
		return app
	}
	client, stop := c.startApp(orders, newApp())
	_, _, err := client.State(c.ctx, "early") // the app has set up its topics
	c.must(err)
	stop()

	commands, err := stream.NewWriter(c.config, orders.Commands())
	c.must(err)
	defer commands.Close()
	payer, err := stream.NewWriter(c.config, payments)
	c.must(err)
	defer payer.Close()
	placed := time.Now()
	want := map[string]string{"early": "placed, paid", "late": "placed, expired, paid", "never": "placed, expired", "asked": "placed, paid, asked"}
	for key := range want {
		c.must(commands.Write(c.ctx, key, eventsource.Command{ID: "place", Data: Do{Text: "placed", Set: waits{"expired": wait}}}))
	}
	c.must(payer.WriteRecords(c.ctx, &topology.Record[string, string]{Key: "early", Value: "1", Time: placed}))
	c.must(payer.WriteRecords(c.ctx, &topology.Record[string, string]{Key: "asked", Value: "3", Time: placed}))
	stored := time.Now()
	await.True(t, "the deadlines", func() bool { return time.Since(stored) > wait })
	c.must(payer.Write(c.ctx, "late", "2"))
	c.must(commands.Write(c.ctx, "asked", eventsource.Command{ID: "ask", Data: Do{Text: "asked"}})) // stored before the payment's command

	client, _ = c.startApp(orders, newApp())
	await.True(t, "the app", func() bool { return c.app.Ready() == nil })
	c.must(c.app.EndInput(c.ctx))
	for key := range want {
		notes, _, err := client.State(c.ctx, key)
		if got := strings.Join(notes, ", "); got != want[key] || err != nil {
			t.Errorf("key %s has the notes %s, want %s (%v)", key, got, want[key], err)
		}
	}
}
