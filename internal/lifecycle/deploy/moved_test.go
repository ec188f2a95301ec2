package deploy_test

import (
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func TestLookupAddedAfterADelayIsPointedOut(t *testing.T) {
	topic := func(name string) topology.Topic[string, string] {
		return topology.NewTopic(name, serde.String, serde.String)
	}
	join := func(order, price string) string { return order + price }
	anHourLater := func(r *topology.Record[string, string]) time.Time { return r.Time.Add(time.Hour) }
	program := func(laterLookups int) *deploy.Manifest {
		top := topology.New()
		prices := top.From(topic("prices")).ToTable("price")
		orders := top.From(topic("orders")).JoinTable(prices, join).Delay("wait", anHourLater)
		for range laterLookups {
			orders = orders.JoinTable(prices, join)
		}
		orders.To(topic("out"))
		built, err := top.Build()
		if err != nil {
			t.Fatal(err)
		}
		return deploy.NewManifest(plan.Open(built), "app", nil)
	}
	for lookups, want := range []bool{true, false} {
		got := deploy.NewComparison(program(lookups), program(lookups+1), &deploy.History{})
		if got.Class == deploy.Incompatible || strings.Contains(got.String(), `newer rows of store "price"`) != want {
			t.Errorf("adding lookup %d:\n%s", lookups+1, got)
		}
	}
}
