package deploy_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func TestLookupAddedAfterADelayIsPointedOut(t *testing.T) {
	topic := func(name string) topology.Topic[string, string] {
		return topology.NewTopic(name, serde.String, serde.String)
	}
	join := func(order, price string) string { return order + price }
	anHourLater := func(r *topology.Record[string, string]) time.Time { return r.Time.Add(time.Hour) }
	program := func(laterLookups int) *manifest.Manifest {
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
		return manifest.New(plan.Open(built), "app", nil)
	}
	for lookups, want := range []bool{true, false} {
		got := deploy.NewComparison(program(lookups), program(lookups+1), &deploy.History{})
		if got.Class == deploy.Incompatible || strings.Contains(got.String(), `newer rows of store "price"`) != want {
			t.Errorf("adding lookup %d:\n%s", lookups+1, got)
		}
	}
}

func TestCallsMustFinishBeforeTheirKeysMove(t *testing.T) {
	program := func(repartitions bool, partitions int32) *manifest.Manifest {
		top := topology.New()
		orders := top.From(topology.NewTopic("orders", serde.String, serde.String))
		if repartitions {
			orders = orders.Repartition("spread")
		}
		call := func(_ context.Context, r *topology.Record[string, string]) (string, error) { return r.Value, nil }
		orders.MapValuesAsync("calls", call).To(topology.NewTopic("out", serde.String, serde.String))
		built, err := top.Build()
		if err != nil {
			t.Fatal(err)
		}
		return manifest.New(plan.Open(built), "app", map[string]int32{"orders": partitions})
	}
	for _, test := range []struct {
		name      string
		old, new  *manifest.Manifest
		mustDrain bool
	}{
		{"an added repartition", program(false, 2), program(true, 2), true},
		{"a removed repartition", program(true, 2), program(false, 2), true},
		{"a repartition for added partitions", program(false, 2), program(true, 3), false},
	} {
		differences := deploy.Compare(test.old, test.new)
		drains := func(d deploy.Difference) bool { return strings.Contains(d.What, "could overtake the waiting ones") }
		if slices.ContainsFunc(differences, drains) != test.mustDrain {
			t.Errorf("%s: %v", test.name, differences)
		}
	}
}
