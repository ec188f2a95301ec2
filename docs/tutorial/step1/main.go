// Command cafe tracks sales at a chain of coffee shops.
package main

import (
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

func build(t *topology.Topology) {
	sold := t.From(sales)

	sold.Filter(func(s Sale) bool { return s.Cups >= 5 }).To(largeSales)
}

func main() {
	t := topology.New()
	build(t)
	program.Main("cafe", t, program.Print(largeSales))
}
