package snippets

import (
	"strings"
	"testing"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type Revenue struct{ Payments, Cents int64 }

func (r Revenue) Add(p payment) Revenue { return Revenue{r.Payments + 1, r.Cents + p.Cents} }

func (r Revenue) Plus(o Revenue) Revenue { return Revenue{r.Payments + o.Payments, r.Cents + o.Cents} }

type payment struct {
	Shop  string
	Cents int64
}

func TestMerger(t *testing.T) {
	top := topology.New()
	paid := top.From(topology.NewTopic("payments", serde.String, serde.JSON[payment]()))

	revenues := paid.GroupBy("by-shop", func(p payment) string { return p.Shop }).
		Aggregate("revenues", Revenue.Add, topology.Merger(Revenue.Plus))

	revenues.To(topology.NewTopic("revenue", serde.String, serde.JSON[Revenue]()))
	if text, err := top.Describe(); !strings.Contains(text, "write partial aggregates") {
		t.Errorf("the plan is %s, %v", text, err)
	}
}
