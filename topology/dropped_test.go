package topology_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func TestDroppedStoreMustBeGone(t *testing.T) {
	for name, used := range map[string]bool{"counts": true, "former": true, "orders": false, "unknown": false} {
		top := topology.New()
		top.Dropped(name)
		orders := top.From(topology.NewTopic("orders", serde.String, serde.String)).GroupByKey()
		orders.Count("counts")
		orders.Count("renamed", topology.Formerly("former"))
		_, err := top.Build()
		advised := strings.Contains(fmt.Sprint(err), fmt.Sprintf("remove Dropped(%q)", name))
		if (err != nil) != used || advised != used {
			t.Errorf("with Dropped(%q), Build returns %v", name, err)
		}
	}
}

func TestDroppedStoreInAnExportedPlan(t *testing.T) {
	export := func(store, dropped string) *deploy.Manifest {
		top := topology.New()
		top.From(topology.NewTopic("orders", serde.String, serde.String)).GroupByKey().Count(store)
		top.Dropped(dropped)
		encoded, err := deploy.NewManifest(content(t, top), "app", nil).Encode()
		if err != nil {
			t.Fatal(err)
		}
		m, err := deploy.DecodeManifest(encoded)
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	for dropped, want := range map[string]deploy.Class{"old": deploy.Orphaned, "older": deploy.Incompatible} {
		if got := deploy.NewComparison(export("old", "older"), export("new", dropped), nil); got.Class != want {
			t.Errorf("with Dropped(%q): %v", dropped, got)
		}
	}
}
