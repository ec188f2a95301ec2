package snippets

import (
	"testing"

	"github.com/leatlog/leat/topology"
)

func TestVersion(t *testing.T) {
	top := topology.New()
	byShop := top.From(sales).GroupBy("by-shop", shopOf)

	byShop.Aggregate("total-cups", addCups, topology.Version(2)).To(cups)

	if _, err := top.Build(); err != nil {
		t.Fatal(err)
	}
}
