package snippets

import (
	"testing"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type Totals struct{ Cups, Sales int }
type totalsV1 struct{ Count int } // the previous version of Totals

func fromV1(old totalsV1) Totals { return Totals{Cups: old.Count} }

func (s Totals) Add(sale Sale) Totals { return Totals{s.Cups + sale.Cups, s.Sales + 1} }

func formerTotals() *topology.Topology {
	t := topology.New()
	t.From(sales).GroupBy("by-shop", shopOf).Aggregate("totals", func(s totalsV1, sale Sale) totalsV1 { return totalsV1{s.Count + sale.Cups} })
	return t
}

func currentTotals() *topology.Topology {
	t := topology.New()
	byShop := t.From(sales).GroupBy("by-shop", shopOf)

	byShop.Aggregate("totals", Totals.Add, topology.Migrate(2, fromV1))

	return t
}

func TestMigration(t *testing.T) {
	d := streamtest.New(t, formerTotals())
	d.Input(sales).Send("latte", Sale{Shop: "harbor", Cups: 2}, noon)
	if err := d.Deploy(currentTotals()); err != nil {
		t.Fatal(err)
	}
	totals, _ := d.Store("totals", serde.String, serde.JSON[Totals]()).Get("harbor")

	if totals.Cups != 2 {
		t.Errorf("after the migration: %+v", totals)
	}
}
