package topology_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type Offer struct {
	Product      string
	Cents, Stock int64
}

func productOf(o Offer) string   { return o.Product }
func centsOfOffer(o Offer) int64 { return o.Cents }
func stockOf(o Offer) int64      { return o.Stock }

var offers = topology.NewTopic("offers", serde.String, serde.JSON[Offer]()) // by offer ID

// printOffers adds two offers for tea and withdraws them again, the cheaper one first. It prints what a topic receives.
func printOffers(t *topology.Topology, topic topology.Topic[string, int64]) {
	d := streamtest.New(new(testing.T), t)
	noon := time.Date(2026, time.March, 2, 12, 0, 0, 0, time.UTC)
	d.Input(offers).Send("1", Offer{"tea", 450, 20}, noon)
	d.Input(offers).Send("2", Offer{"tea", 390, 5}, noon)
	d.Input(offers).SendNull("2", noon)
	d.Input(offers).SendNull("1", noon)
	for _, r := range d.Output(topic).Read() {
		if r.Null {
			fmt.Println(r.Key, "is deleted")
		} else {
			fmt.Println(r.Key, r.Value)
		}
	}
}

// When the cheapest offer is withdrawn, the next one takes its place.
func ExampleGroupedTable_Min() {
	bestPrices := topology.NewTopic("best-prices", serde.String, serde.Int64)
	stocks := topology.NewTopic("stocks", serde.String, serde.Int64)

	t := topology.New()
	byProduct := t.From(offers).ToTable("open-offers").GroupBy("by-product", productOf)
	byProduct.Min("cheapest", centsOfOffer).To(bestPrices)
	byProduct.DropEmpty().Sum("in-stock", stockOf).To(stocks)

	printOffers(t, bestPrices)
	// Output:
	// tea 450
	// tea 390
	// tea 450
	// tea is deleted
}

func ExampleGroupedTable_Sum() {
	stocks := topology.NewTopic("stocks", serde.String, serde.Int64)

	t := topology.New()
	t.From(offers).ToTable("open-offers").GroupBy("by-product", productOf).Sum("in-stock", stockOf).To(stocks)

	printOffers(t, stocks)
	// Output:
	// tea 20
	// tea 25
	// tea 20
	// tea 0
}

func ExampleGroupedTable_DropEmpty() {
	counts := topology.NewTopic("counts", serde.String, serde.Int64)

	t := topology.New()
	t.From(offers).ToTable("open-offers").GroupBy("by-product", productOf).DropEmpty().Count("offers-per-product").To(counts)

	printOffers(t, counts)
	// Output:
	// tea 1
	// tea 2
	// tea 1
	// tea is deleted
}

// A ticket without an agent doesn't match the agent whose ID is 0.
func ExampleTable_LeftJoinOptionalForeign() {
	type Ticket struct{ Agent *int64 }
	tickets := topology.NewTopic("tickets", serde.String, serde.JSON[Ticket]())
	agents := topology.NewTopic("agents", serde.Int64, serde.String)
	owners := topology.NewTopic("owners", serde.String, serde.String)

	agentOf := func(t Ticket) (int64, bool) {
		if t.Agent == nil {
			return 0, false
		}
		return *t.Agent, true
	}
	owner := func(_ Ticket, name string, found bool) string {
		if !found {
			return "nobody"
		}
		return name
	}
	t := topology.New()
	names := t.From(agents).ToTable("agent-names")
	t.From(tickets).ToTable("open-tickets").LeftJoinOptionalForeign("ticket-owners", names, agentOf, owner).To(owners)

	d := streamtest.New(new(testing.T), t)
	d.Input(agents).Send(0, "Ann", d.Now())
	d.Input(tickets).Send("printer", Ticket{}, d.Now())
	d.Input(tickets).Send("printer", Ticket{Agent: new(int64(0))}, d.Now())
	d.Input(tickets).Send("printer", Ticket{}, d.Now())
	for _, r := range d.Output(owners).Read() {
		fmt.Println(r.Key, r.Value)
	}
	// Output:
	// printer nobody
	// printer Ann
	// printer nobody
}
