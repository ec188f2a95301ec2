package topology_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type Receipt struct {
	Shop  string
	Cups  int64
	Price float64
}

func shopOfReceipt(r Receipt) string { return r.Shop }
func cupsOf(r Receipt) int64         { return r.Cups }
func priceOf(r Receipt) float64      { return r.Price }

var receipts = topology.NewTopic("receipts", serde.String, serde.JSON[Receipt]())

// printRows sends three receipts from one shop, and prints each topic's last row. The second receipt has the latest
// timestamp.
func printRows[K, V any](t *topology.Topology, topics ...topology.Topic[K, V]) {
	d := streamtest.New(new(testing.T), t)
	noon := time.Date(2026, time.March, 2, 12, 0, 0, 0, time.UTC)
	d.Input(receipts).Send("till", Receipt{"harbour", 1, 0.1}, noon)
	d.Input(receipts).Send("till", Receipt{"harbour", 4, 0.2}, noon.Add(2*time.Minute))
	d.Input(receipts).Send("till", Receipt{"harbour", 2, 0.3}, noon.Add(time.Minute))
	for _, topic := range topics {
		rows := d.Output(topic).Read()
		fmt.Println(topic.Name, rows[len(rows)-1].Value)
	}
}

// Adding these prices with + would give 0.6 or 0.6000000000000001, depending on their order. Sum always gives 0.6.
func ExampleGrouped_Sum() {
	revenue := topology.NewTopic("revenue", serde.String, serde.Float64)

	t := topology.New()
	t.From(receipts).GroupBy("by-shop", shopOfReceipt).Sum("revenues", priceOf).To(revenue)

	printRows(t, revenue)
	// Output: revenue 0.6
}

func ExampleGrouped_Max() {
	least := topology.NewTopic("least", serde.String, serde.Int64)
	most := topology.NewTopic("most", serde.String, serde.Int64)

	t := topology.New()
	shops := t.From(receipts).GroupBy("by-shop", shopOfReceipt)
	shops.Min("least-cups", cupsOf).To(least)
	shops.Max("most-cups", cupsOf).To(most)

	printRows(t, least, most)
	// Output:
	// least 1
	// most 4
}

func ExampleWindowedGroup_Mean() {
	means := topology.NewTopic("means", serde.Windowed(serde.String, time.Hour), serde.Float64)

	t := topology.New()
	t.From(receipts).GroupBy("by-shop", shopOfReceipt).Window(topology.Tumbling(time.Hour)).Mean("mean-cups", cupsOf).To(means)

	printRows(t, means)
	// Output: means 2.3333333333333335
}

// Last picks each shop's final sale of the day by event time, regardless of which sale arrives last.
func ExampleWindowedGroup_Last() {
	cups := topology.NewTopic("cups", serde.String, serde.Int64)
	lastSales := topology.NewTopic("last-sales", serde.Calendar(serde.String), serde.JSON[Receipt]())

	t := topology.New()
	byShop := t.From(receipts).GroupBy("by-shop", shopOfReceipt)
	byShop.Sum("total-cups", cupsOf).To(cups)
	byShop.Window(topology.Days(time.UTC)).Last("last-sale").To(lastSales)

	printRows(t, lastSales)
	// Output: last-sales {harbour 4 0.2}
}
