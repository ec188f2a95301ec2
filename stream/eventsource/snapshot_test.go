package eventsource_test

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
)

// Tinker is the command of a [workshop].
type Tinker struct {
	// Slips are edits that the command handler carelessly makes to the state. Edits become events.
	Slips, Edits []uint32
	// End is "accept", "reject", "panic" or "panic in the fold".
	End string
}

type (
	// Saw records the state on which a decision was made.
	Saw    struct{ State string }
	Edited struct{ Seed uint32 }
	Broke  struct{}
)

var (
	workshopKeys = rapid.SampledFrom([]string{"ann", "bob"})
	stateTypes   = rapid.Custom(func(t *rapid.T) reflect.Type { return drawType(t, rapid.IntRange(1, 3).Draw(t, "depth")) })
	tinkers      = rapid.Custom(func(t *rapid.T) Tinker {
		return Tinker{
			Slips: rapid.SliceOfN(rapid.Uint32(), 0, 1).Draw(t, "slips"),
			Edits: rapid.SliceOfN(rapid.Uint32(), 0, 3).Draw(t, "edits"),
			End:   rapid.SampledFrom([]string{"accept", "accept", "accept", "reject", "panic", "panic in the fold"}).Draw(t, "end"),
		}
	})
)

// workshop is an entity with a generated state type, together with a model that has no cached states.
type workshop struct {
	*eventsource.Entity[any]
	stateType reflect.Type
	// edits holds the edits of each key's accepted commands.
	edits map[string][]uint32
}

func newWorkshop(stateType reflect.Type) *workshop {
	w := &workshop{stateType: stateType, edits: map[string][]uint32{}}
	w.Entity = eventsource.NewOfType("accounts", stateType).Command(w.tinker).
		Event(func(state any, _ Saw) any { return editable(stateType, state).Interface() }).
		Event(func(state any, e Edited) any { return edited(stateType, state, e.Seed) }).
		Event(func(any, Broke) any { panic("a bug") })
	return w
}

func (w *workshop) tinker(state any, d *eventsource.Decision, c Tinker) error {
	events := []any{Saw{w.dump(state)}}
	for _, seed := range c.Slips {
		edited(w.stateType, state, seed)
	}
	for _, seed := range c.Edits {
		events = append(events, Edited{seed})
	}
	switch c.End {
	case "reject":
		return errAmount
	case "panic":
		panic("a bug")
	case "panic in the fold":
		events = append(events, Broke{})
	}
	return d.Record(events...)
}

func (w *workshop) dump(state any) string { return dump(editable(w.stateType, state)) }

func (w *workshop) expectFreshFold(t eventsource.T, what, key, got string) {
	t.Helper()
	var state any
	for _, seed := range w.edits[key] {
		state = edited(w.stateType, state, seed)
	}
	if want := w.dump(state); got != want {
		t.Fatalf("%s of %s differs from a fresh fold\ntype: %v\n got: %s\nwant: %s", what, key, w.stateType, got, want)
	}
}

// expectDecision checks a command's events, and adds them to the model.
func (w *workshop) expectDecision(t eventsource.T, key string, c Tinker, events []eventsource.Event) {
	t.Helper()
	if accepted := len(events) > 0; accepted != (c.End == "accept") {
		t.Fatalf("%+v has recorded %v", c, events)
	}
	if len(events) > 0 {
		w.expectFreshFold(t, "the decision's state", key, events[0].Data.(Saw).State)
		w.edits[key] = append(w.edits[key], c.Edits...)
	}
}

func TestDecisionsEqualThoseOnAFreshFold(t *testing.T) {
	slow.Extra(t)
	slow.Checks(t, 60, 600)
	rapid.Check(t, func(rt *rapid.T) {
		w := newWorkshop(stateTypes.Draw(rt, "type"))
		top := topologyOf(w)
		w.States("all", top.From(w.Events())).MapValues(w.dump).To(textTopic("rows"))
		d := streamtest.New(t, top, streamtest.CacheBytes(rapid.SampledFrom([]int{0, 1 << 20}).Draw(rt, "cache")))
		recorded := d.Output(w.Events())
		rows := d.Output(textTopic("rows"))

		for id, command := range rapid.SliceOfN(tinkers, 10, 30).Draw(rt, "commands") {
			key := workshopKeys.Draw(rt, "key")
			d.Input(w.Commands()).Send(key, eventsource.Command{ID: fmt.Sprint(id), Data: command}, d.Now(), asCaller)
			var events []eventsource.Event
			for _, r := range recorded.Read() {
				events = append(events, r.Value)
			}
			w.expectDecision(rt, key, command, events)
			if updates := rows.Read(); len(updates) > 0 {
				row := cmp.Or(updates[len(updates)-1].Value, w.dump(nil)) // a nil state deletes the row
				w.expectFreshFold(rt, "the table's row", key, row)
			}
			if rapid.IntRange(0, 9).Draw(rt, "crash") == 9 {
				d.Crash()
			}
		}
	})
}

// Unlike streamtest, a real app keeps states in memory from one commit to the next, and passes them to clients.
func TestAppAndClientEqualAFreshFold(t *testing.T) {
	slow.Extra(t)
	for seed := range slow.Rounds(4, 32) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			c := newCluster(t)
			w := newWorkshop(stateTypes.Example(seed))
			for life := range 2 {
				client, stop := c.start(w.Entity)
				for _, command := range rapid.SliceOfN(tinkers, 20, 20).Example(2*seed + life) {
					reply, _ := client.Send(c.ctx, "ann", command) // expectDecision checks whether it was accepted
					w.expectDecision(t, "ann", command, reply.Events)
					state, _, err := client.Await(c.ctx, "ann", func(state any) bool {
						w.expectFreshFold(t, "the client's state", "ann", w.dump(state))
						edited(w.stateType, state, uint32(reply.Version))
						return true
					})
					c.must(err)
					w.expectFreshFold(t, "the awaited state", "ann", w.dump(state))
				}
				stop()
			}
		})
	}
}

type course struct{ Next time.Time }

// newCourses returns an entity that schedules a weekly lesson at 09:00 in Berlin, and stores its time in the given zone.
func newCourses(storedIn *time.Location, options ...eventsource.Option) *eventsource.Entity[course] {
	return eventsource.New[course]("accounts", options...).
		Command(func(_ course, d *eventsource.Decision, c Noted) error { return d.Record(c) }).
		Event(func(c course, _ Noted) course {
			if c.Next.IsZero() {
				return course{time.Date(2027, 3, 23, 9, 0, 0, 0, berlin).In(storedIn)}
			}
			return course{c.Next.In(berlin).AddDate(0, 0, 7).In(storedIn)}
		})
}

func TestTimesInEventsKeepOnlyTheirOffset(t *testing.T) {
	type Booked struct{ Start, End time.Time }
	s := scriptOf(t, eventsource.New[Booked]("accounts").
		Command(func(_ Booked, d *eventsource.Decision, c Booked) error {
			if c.Start.Location() == time.Local {
				t.Errorf("%v is in this machine's zone", c.Start)
			}
			return d.Record(c)
		}).
		Event(func(_ Booked, e Booked) Booked { return Booked{e.Start, e.Start.Add(time.Hour)} }))
	local := time.Date(2027, 3, 23, 9, 0, 0, 0, time.Local).Format("-07:00")
	for _, offset := range []string{local, "+05:30"} {
		s.sendRaw(offset, `{"id":"1","type":"Booked","data":{"Start":"2027-03-23T09:00:00`+offset+`"}}`)
		s.expectReplies("1 1")
		s.sendRaw(offset, `{"kind":"read","state":true}`)
		if reply := s.replies.ReadStrings()[0]; !strings.Contains(reply, `"shape":`) {
			t.Errorf("the state doesn't survive JSON: %s", reply)
		}
	}
}

func TestCostOfFoldingAgainIsAHint(t *testing.T) {
	slow.Extra(t)
	c := newCluster(t)
	courses, stop := c.start(newCourses(berlin))
	_, err := courses.Send(c.ctx, "piano", Noted{})
	c.must(err)
	c.expectProblem("refolded-state", "hint", `key "piano": field Next has a time zone`)
	stop()

	careless := eventsource.New[Account]("accounts").Event(Account.Noted).
		Command(func(a Account, _ *eventsource.Decision, _ Noted) error {
			clear(a.Notes)
			return errAmount
		})
	accounts, _ := c.start(careless)
	if _, err := accounts.Send(c.ctx, "piano", Noted{}); !errors.Is(err, errAmount) {
		t.Fatal(err)
	}
	c.expectProblem("refolded-state", "hint", "the handler for Noted modifies the state")
}

func TestTableOfStatesContinuesOnceItsStateSurvives(t *testing.T) {
	slow.Test(t)
	withTable := func(courses *eventsource.Entity[course]) *topology.Topology {
		top := topologyOf(courses)
		nextLesson := func(c course) string { return c.Next.In(berlin).Format(time.DateTime) }
		courses.States("all", top.From(courses.Events())).MapValues(nextLesson).To(textTopic("rows"))
		return top
	}
	courses := newCourses(berlin)
	d := streamtest.New(t, withTable(courses))
	var err error
	for id := 0; id < 17 && err == nil; id++ {
		err = d.Input(courses.Commands()).TrySend("piano", eventsource.Command{ID: fmt.Sprint(id), Data: Noted{strings.Repeat("x", 250<<10)}}, d.Now())
	}
	if !strings.Contains(fmt.Sprint(err), "no room for more: field Next has a time zone") {
		t.Fatalf("the error is %v", err)
	}
	if err := d.Deploy(withTable(newCourses(time.UTC, eventsource.Version(2)))); err != nil {
		t.Fatal(err)
	}
	if rows := d.Output(textTopic("rows")).Read(); rows[len(rows)-1].Value != "2027-07-13 09:00:00" {
		t.Errorf("the rows are %v", rows)
	}
}

func TestSnapshotIsNotUsedAfterAnImportReplacesItsEvents(t *testing.T) {
	slow.Extra(t)
	c := newCluster(t)
	wallets, stop := c.start(plainWallets())
	_, err := wallets.Send(c.ctx, "w", Paid{1})
	c.must(err)
	stop()
	c.deleteTopics("accounts-events")
	corrected := `{"key":"w","version":1,"type":"Paid","time":"2020-01-01T00:00:00Z","data":{"Amount":7}}`
	_, err = plainWallets().Import(c.ctx, c.config, strings.NewReader(corrected))
	c.must(err)
	wallets, _ = c.start(plainWallets())
	if sum, _, err := wallets.State(c.ctx, "w"); sum != 7 || err != nil {
		t.Errorf("the state is %d (%v)", sum, err)
	}
}
