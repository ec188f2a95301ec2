package deploy_test

import (
	"slices"
	"testing"

	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// The command line and the console know a program only from its exported manifest.
func TestExportedProgramMergesWaitingPartials(t *testing.T) {
	export := func(output string) *manifest.Manifest {
		top := topology.New()
		in := top.From(topology.NewTopic("in", serde.String, serde.String))
		in.GroupBy("by-value", func(value string) string { return value }).Count("n")
		in.To(topology.NewTopic(output, serde.String, serde.String))
		return stored(t, manifestOf(t, top))
	}
	old := export("first")
	if !old.Repartitions[0].Combined {
		t.Fatal("the program writes no partial aggregates")
	}
	needsDrain := func(d deploy.Difference) bool { return d.Abandons(old.WaitingPlaces()[0]) }
	if found := deploy.Compare(old, export("second")); slices.ContainsFunc(found, needsDrain) {
		t.Errorf("the count is unchanged, but its waiting records would block the deploy: %v", found)
	}
}
