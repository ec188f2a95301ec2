package topology_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func ExampleKeepOrigin() {
	payments := topology.NewTopic("payments", serde.String, serde.String)
	audit := topology.NewTopic("audit", serde.String, serde.String)
	t := topology.New()

	withOrigin := func(r *topology.Record[string, string]) (string, error) {
		origin, _ := r.Origin()
		return fmt.Sprint(r.Value, " from ", origin), nil
	}
	t.From(payments, topology.KeepOrigin()).MapValuesRecord(withOrigin).To(audit)

	d := streamtest.New(new(testing.T), t)
	d.Input(payments).Partition(0).Send("ann", "5 euros", d.Now())
	d.Input(payments).Partition(0).Send("ann", "7 euros", d.Now())
	for _, r := range d.Output(audit).Read() {
		fmt.Println(r.Value)
	}
	// Output:
	// 5 euros from payments/0@0
	// 7 euros from payments/0@1
}

// The origin survives sorting, a repartition and a call. An input can't forge it, and an output doesn't reveal it.
func TestOriginFollowsItsRecord(t *testing.T) {
	results := topology.NewTopic("results", serde.String, serde.String)
	top := topology.New()
	top.From(in, topology.KeepOrigin(), topology.Disorder(time.Second)).
		SelectKey(func(string) string { return "all" }).Repartition("together").
		MapValuesAsync("call", func(_ context.Context, r *topology.Record[string, string]) (string, error) {
			origin, ok := r.Origin()
			return fmt.Sprint(r.Value, " ", origin, " ", ok), nil
		}).To(results)
	d := streamtest.New(t, top, streamtest.Partitions(2))
	start := d.Now()
	user := topology.Header{Key: "user", Value: []byte("ann")}
	d.Input(in).Partition(1).Send("k", "a", start.Add(500*ms), topology.Header{Key: "leat.origin", Value: []byte("a forged origin")}, user)
	d.Input(in).Partition(1).Send("k", "b", start, user)
	d.Input(in).Partition(0).Send("k", "c", start, user)
	d.Restart()
	d.Advance(time.Hour)
	d.Advance(time.Hour)

	var got []string
	for _, r := range d.Output(results).Read() {
		got = append(got, r.Value)
		if len(r.Headers) != 1 || r.Headers[0].Key != "user" {
			t.Errorf("%q has the headers %q, want only the user's", r.Value, r.Headers)
		}
	}
	slices.Sort(got)
	if want := []string{"a in/1@0 true", "b in/1@1 true", "c in/0@0 true"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRedrivenRecordKeepsItsOrigin(t *testing.T) {
	isBroken := true
	var origins []topology.Origin
	top := topology.New()
	top.From(in, topology.KeepOrigin()).PeekRecord(func(r *topology.Record[string, string]) error {
		origin, _ := r.Origin()
		origins = append(origins, origin)
		if isBroken && r.Value == "bad" {
			return errors.New("not yet")
		}
		return nil
	}, topology.OnError(topology.DeadLetter("dead")))
	d := newDriver(t, top)
	d.send("in", rec("a", "good", 1), rec("a", "bad", 2))
	isBroken = false
	d.redrive()
	if len(origins) != 3 || origins[2] != origins[1] || origins[1] == origins[0] {
		t.Errorf("got the origins %v, want the second one twice", origins)
	}
}
