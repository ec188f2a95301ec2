package eventsource_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type Rate struct {
	Stars, Count float64
	By           string
}

type rating struct{ Stars, Count, Mean float64 }

func newRatings() *eventsource.Entity[rating] {
	return eventsource.New[rating]("ratings", eventsource.Remember(time.Hour)).
		Command(func(_ rating, d *eventsource.Decision, c Rate) error { return d.Record(c) }).
		Command(func(r rating, d *eventsource.Decision, _ Do) error {
			return d.Record(Rate{-r.Stars, -r.Count, ""}, Rate{2, 1, ""})
		}).
		Event(func(r rating, e Rate) rating {
			return rating{r.Stars + e.Stars, r.Count + e.Count, (r.Stars + e.Stars) / (r.Count + e.Count)}
		})
}

func TestCommandOfAStreamIsDecidedOnceForEver(t *testing.T) {
	top := topology.New()
	ratings := newRatings()
	eventsource.Add(top, ratings)
	d := streamtest.New(t, top)
	for hour := range 8 {
		d.Input(ratings.Commands()).Send("book", eventsource.Command{ID: fmt.Sprint("first ", hour%4), Data: Rate{Stars: 5, Count: 1}}, d.Now())
		d.Advance(2 * time.Hour)
		d.Crash()
	}
	if events := d.Output(ratings.Events()).Read(); len(events) != 4 {
		t.Errorf("four commands, each sent twice, have recorded %v", events)
	}
}

func TestInvalidCommandOfAStreamIsListed(t *testing.T) {
	slow.Extra(t)
	c := newCluster(t)
	entity := newDiary(nil)
	client, _ := c.start(entity)
	w := c.app.Writer(entity.Commands())
	c.must(w.Write(c.ctx, "a\tb", eventsource.Command{ID: "1", Data: Do{Text: "lost"}}))
	await.True(t, "the command is listed", func() bool {
		refused, _ := client.Refused(c.ctx) // the app creates the topic
		return len(refused) == 1 && strings.Contains(string(refused[0].Data), "lost")
	})
}

func TestInvalidKeyOfAReactionStopsNothing(t *testing.T) {
	top := topology.New()
	ratings := newRatings()
	critics := eventsource.New[int]("critics").
		React(ratings, func(_ string, e Rate) string { return e.By }, func(_ int, d *eventsource.Decision, e Rate) error { return d.Record(e) }).
		Event(func(n int, _ Rate) int { return n + 1 })
	eventsource.Add(top, ratings, critics)
	d := streamtest.New(t, top)
	for _, by := range []string{"a\tb", "ann"} {
		d.Input(ratings.Commands()).Send("book", eventsource.Command{ID: fmt.Sprintf("%q", by), Data: Rate{5, 1, by}}, d.Now())
	}
	if rated, reacted := len(d.Output(ratings.Events()).Read()), len(d.Output(critics.Events()).Read()); rated != 2 || reacted != 1 || d.Dropped("ratings", "error") != 1 {
		t.Errorf("there are %d events, %d reactions and %d reports", rated, reacted, d.Dropped("ratings", "error"))
	}
}

func TestStatesPassThroughOneThatJSONCannotKeep(t *testing.T) {
	top := topology.New()
	ratings := newRatings()
	rows := topology.NewTopic("rows", serde.String, serde.JSON[rating]())
	eventsource.Add(top, ratings)
	ratings.States("all", top.From(ratings.Events())).To(rows)
	d := streamtest.New(t, top)
	d.Input(ratings.Commands()).Send("book", eventsource.Command{ID: "1", Data: Rate{Stars: 5, Count: 1}}, d.Now())
	d.Input(ratings.Commands()).Send("book", eventsource.Command{ID: "2", Data: Do{}}, d.Now()) // in between, the mean is 0/0
	if all := d.Output(rows).Read(); len(all) == 0 || all[len(all)-1].Value.Mean != 2 {
		t.Errorf("the rows are %v", all)
	}
}

type (
	Bid struct {
		Bidder string `json:"-"`
	}
	Annotate struct{ Notes map[string]any }
)

func TestCommandArrivesCompletelyOrIsRefused(t *testing.T) {
	top := topology.New()
	eventsource.Add(top, newRatings().Command(func(rating, *eventsource.Decision, Bid) error { return nil }))
	if _, err := top.Build(); !strings.Contains(fmt.Sprint(err), "would arrive empty") {
		t.Errorf("the error is %v", err)
	}
	commands := newRatings().Command(func(rating, *eventsource.Decision, Annotate) error { return nil }).Commands()
	for number, rounded := range map[string]bool{"9007199254740992": false, "0.1": false, "9007199254740993": true} {
		if _, err := commands.Value.Decode([]byte(`{"id":"1","type":"Annotate","data":{"Notes":{"n":[` + number + `]}}}`)); (err != nil) != rounded {
			t.Errorf("%s: %v", number, err)
		}
	}
}

func TestUpgradeComputesTheStatesAgain(t *testing.T) {
	type Credited struct{ Euros int }
	type Added struct{ Cents int }
	build := func(entity *eventsource.Entity[int]) *topology.Topology {
		top := topology.New()
		eventsource.Add(top, entity.Event(func(n int, e Added) int { return n + e.Cents }))
		return top
	}
	before := eventsource.New[int]("wallets").Command(func(_ int, d *eventsource.Decision, _ Do) error { return d.Record(Credited{5}) }).
		Event(func(n int, e Credited) int { return n + e.Euros })
	after := eventsource.New[int]("wallets").Command(func(n int, d *eventsource.Decision, _ Do) error { return d.Record(Added{n}) }).
		Upgrade(func(e Credited) Added { return Added{100 * e.Euros} })
	d := streamtest.New(t, build(before))
	d.Input(before.Commands()).Send("ann", eventsource.Command{ID: "1", Data: Do{}}, d.Now())
	if err := d.Deploy(build(after)); err != nil {
		t.Fatal(err)
	}
	d.Input(after.Commands()).Send("ann", eventsource.Command{ID: "2", Data: Do{}}, d.Now())
	if events := d.Output(after.Events()).Read(); len(events) != 2 || events[1].Value.Data != (Added{500}) {
		t.Errorf("the events are %v", events)
	}
}

func TestResetDoesNotHideAddedPartitions(t *testing.T) {
	slow.Test(t)
	c := newCluster(t)
	entity := newDiary(nil)
	client, stop := c.start(entity)
	_, err := client.Send(c.ctx, "a", Do{Text: "first"})
	c.must(err)
	stop()
	c.must(c.admin.AddPartitions(c.ctx, 4, "accounts-commands", "accounts-events", "accounts-outcomes", "accounts-decided", "accounts-pending"))
	_, resetErr := admin.Reset(c.ctx, c.config, admin.ResetOptions{})
	for _, err := range []error{resetErr, c.newApp(entity).Run(c.ctx)} {
		if !strings.Contains(fmt.Sprint(err), "--rescale 4") {
			t.Errorf("the error is %v", err)
		}
	}
	c.rescale(c.config.AppID, topologyOf(entity), 4)
	client, _ = c.start(entity)
	if reply, err := client.Send(c.ctx, "a", Do{Text: "second"}); reply.Version != 2 {
		t.Errorf("after the rescale, the key has version %d: %v", reply.Version, err)
	}
}

// The outcome repeats the command as it was sent, and only the entity that gets the command declares its removed fields.
func TestSagaReadsItsCommandWithARemovedField(t *testing.T) {
	ratings := newRatings().Removed[Rate]("Note")
	critics := eventsource.New[int]("critics").
		Outcome(ratings, func(_ int, d *eventsource.Decision, o eventsource.Outcome[Rate]) error { return d.Record(o.Command) }).
		Event(func(n int, _ Rate) int { return n + 1 })
	top := topology.New()
	eventsource.Add(top, ratings, critics)
	d := streamtest.New(t, top)
	const sent = `{"id":"leat:1","entity":"critics","key":"ann","type":"Rate","data":{"Stars":5,"Count":1,"Note":"old"}}`
	if err := d.Input(ratings.Commands()).SendRaw([]byte("book"), []byte(sent), d.Now()); err != nil {
		t.Fatal(err)
	}
	if parked, reason := d.Parked("critics"); parked > 0 || len(d.Output(critics.Events()).Read()) != 1 {
		t.Errorf("the saga has not got its outcome: %s", reason)
	}
}
