package eventsource_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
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
	top, ratings := topology.New(), newRatings()
	eventsource.Add(top, ratings)
	d := streamtest.New(t, top, streamtest.Partitions(8))
	for hour := range 8 {
		// A producer with another partitioner can choose any partition.
		d.Input(ratings.Commands()).Partition(int32(hour)).Send("book", eventsource.Command{ID: fmt.Sprint("first ", hour%4), Data: Rate{Stars: 5, Count: 1}}, d.Now())
		d.Advance(2 * time.Hour)
		d.Crash()
	}
	if events := d.Output(ratings.Events()).Read(); len(events) != 4 {
		t.Errorf("four commands, each sent twice, have recorded %v", events)
	}
}

func TestInvalidCommandOfAStreamIsListed(t *testing.T) {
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
	top, ratings := topology.New(), newRatings()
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
	top, ratings := topology.New(), newRatings()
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
