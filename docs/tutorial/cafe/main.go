// Command cafe tracks sales at a chain of coffee shops.
package main

import (
	"time"

	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Sale is what a till reports. The record's key is the product.
type Sale struct {
	Shop string `json:"shop"`
	Cups int    `json:"cups"`
}

var (
	sales      = topology.NewTopic("sales", serde.String, serde.JSON[Sale](), topology.Partitions(4))
	largeSales = topology.NewTopic("large-sales", serde.String, serde.JSON[Sale]())
)

func build(t *topology.Topology) *topology.Table[string, int] {
	sold := t.From(sales, topology.OnError(topology.DeadLetter("bad-sales")))

	sold.Filter(func(s Sale) bool { return s.Cups >= 5 }).To(largeSales)

	byShop := sold.GroupBy("by-shop", func(s Sale) string { return s.Shop })
	byShop.Aggregate("total-cups", addCups).To(cups)

	byShop.Window(topology.Tumbling(time.Minute).Grace(10*time.Second)).
		Aggregate("minute-cups", addCups).
		To(cupsPerMinute)

	priceList := t.From(prices).ToTable("price-list")
	totals := sold.JoinTable(priceList, charge).
		GroupBy("payments-by-shop", func(p Payment) string { return p.Shop }).
		Aggregate("total-cents", func(total int, p Payment) int { return total + p.Cents })
	totals.To(revenue)

	return totals
}

func main() {
	t := topology.New()
	totals := build(t)
	program.Main("cafe", t, serve(totals))
}

var cups = topology.NewTopic("cups", serde.String, serde.JSON[int](), topology.Compacted())

func addCups(total int, s Sale) int { return total + s.Cups }

var cupsPerMinute = topology.NewTopic("cups-per-minute", serde.Windowed(serde.String, time.Minute), serde.JSON[int]())

var prices = topology.NewTopic("prices", serde.String, serde.JSON[int](), topology.Partitions(4), topology.Compacted())
var revenue = topology.NewTopic("revenue", serde.String, serde.JSON[int](), topology.Compacted())

// Payment is what a shop earned from one sale.
type Payment struct {
	Shop  string
	Cents int
}

func charge(s Sale, price int) Payment { return Payment{s.Shop, s.Cups * price} }
