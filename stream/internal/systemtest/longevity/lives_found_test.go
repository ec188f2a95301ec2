package longevity

import (
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// This file contains minimal reproductions of deploy bugs that the random lives found.

func textTopic(name string) topology.Topic[string, string] {
	return topology.NewTopic(name, serde.String, serde.String)
}

func concat(a, b string) string { return a + b }

func TestFilteringALookedUpTableIsNoMove(t *testing.T) {
	program := func(filters bool) *topology.Topology {
		top := topology.New()
		prices := top.From(textTopic("prices")).ToTable("prices")
		if filters {
			prices = prices.Filter(func(price string) bool { return price != "0" })
		}
		inAnHour := func(r *topology.Record[string, string]) time.Time { return r.Time.Add(time.Hour) }
		top.From(textTopic("orders")).JoinTable(prices, concat).Delay("wait", inAnHour).JoinTable(prices, concat).To(textTopic("out"))
		return top
	}
	d := streamtest.New(t, program(false))
	d.Input(textTopic("prices")).Send("tea", "3", d.Now())
	d.Input(textTopic("orders")).Send("tea", "order", d.Now())
	if err := d.Deploy(program(true)); err != nil {
		t.Fatal(err)
	}
}

func TestEarlierChoiceDoesNotCoverAStoreThatMovesDownstream(t *testing.T) {
	in := topology.NewTopic("in", serde.String, serde.String, topology.Compacted())
	program := func(countsUpdates bool) *topology.Topology {
		top := topology.New()
		records := top.From(in)
		latest := records.ToTable("latest", topology.Version(2).FromRetained())
		if countsUpdates {
			records = latest.Stream()
		}
		records.GroupByKey().Count("count")
		return top
	}
	d := streamtest.New(t, program(false))
	d.Input(in).Send("a", "1", d.Now())
	if err := d.Deploy(program(true)); !says(err, "is compacted") {
		t.Fatalf("the deploy should have been refused, but returned %v", err)
	}
}

func TestNoFunctionMovesAcrossAForeignKeyJoin(t *testing.T) {
	in := topology.NewTopic("in", serde.String, serde.String, topology.Compacted()) // so a rebuild would be refused
	same := func(v string) string { return v }
	program := func(isChanged bool) *topology.Topology {
		top := topology.New()
		records := top.From(in)
		if !isChanged {
			records = records.MapValues(same)
		}
		texts := records.GroupByKey().Reduce("texts", concat)
		joined := texts.JoinForeign("joined", top.From(textTopic("other")).ToTable("other"), same, concat)
		if isChanged {
			joined = joined.MapValues(same)
		}
		joined.To(textTopic("out"))
		return top
	}
	d := streamtest.New(t, program(false))
	d.Input(in).Send("a", "1", d.Now())
	if err := d.Deploy(program(true)); err != nil {
		t.Fatal(err)
	}
}

func TestOutputIsCorrectedWhenASumBecomesAMean(t *testing.T) {
	out := topology.NewTopic("out", serde.String, serde.JSON[float64]())
	length := func(v string) float64 { return float64(len(v)) }
	sum := topology.New()
	sum.From(textTopic("in")).GroupByKey().Sum("lengths", length).To(out)
	mean := topology.New()
	mean.From(textTopic("in")).GroupByKey().Mean("lengths", length).To(out)

	d := streamtest.New(t, sum)
	d.Input(textTopic("in")).Send("a", "x", d.Now())
	d.Input(textTopic("in")).Send("a", "xxx", d.Now())
	if err := d.Deploy(mean); err != nil {
		t.Fatal(err)
	}
	if rows := d.Output(out).Read(); rows[len(rows)-1].Value != 2 {
		t.Fatalf("the output has %v, but should end with the mean 2", rows)
	}
}

func TestRebuildSendsTheWindowsThatWereLeftOut(t *testing.T) {
	out := topology.NewTopic("out", serde.Windowed(serde.String, time.Hour), serde.Int64)
	program := func(version topology.VersionOption) *topology.Topology {
		top := topology.New()
		top.From(textTopic("in")).GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0)).Count("hourly", version).To(out)
		return top
	}
	d := streamtest.New(t, program(topology.Version(1)))
	d.Input(textTopic("in")).Send("a", "x", d.Now())
	if err := d.Deploy(program(topology.Version(2).FromNow())); err != nil {
		t.Fatal(err)
	}
	d.Input(textTopic("in")).Send("b", "x", d.Now())
	if err := d.Deploy(program(topology.Version(3))); err != nil {
		t.Fatal(err)
	}
	if rows := d.Output(out).Read(); rows[len(rows)-1].Key.Key != "b" {
		t.Fatalf("the output has %v, but lacks the count of b", rows)
	}
}
