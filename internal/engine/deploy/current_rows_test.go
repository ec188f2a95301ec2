package deploy_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Loading a table first must not change its rows. If it would, the rebuild keeps the time order, and the plan warns.
func TestWhichCompactedTablesAreLoadedFirst(t *testing.T) {
	first := func(a, _ string) string { return a }
	for shape, want := range map[string]bool{"plain": true, "merged": false, "enriched": false, "expiring": false} {
		manifest := func(version topology.VersionOption) *deploy.Manifest {
			top := topology.New()
			from := func(name string) *topology.Stream[string, string] {
				return top.From(topology.NewTopic(name, serde.String, serde.String))
			}
			rows := from("rows")
			var options []topology.TableOption
			switch shape {
			case "merged":
				rows = rows.Merge(from("other"))
			case "enriched":
				rows = rows.JoinTable(from("other").ToTable("others"), first)
			case "expiring":
				options = append(options, topology.TTL(time.Hour))
			}
			from("in").JoinTable(rows.ToTable("table", options...), first).GroupByKey().Count("n", version)
			built, err := top.Build()
			if err != nil {
				t.Fatal(err)
			}
			return deploy.NewManifest(plan.Open(built), "app", map[string]int32{"in": 1, "rows": 1, "other": 1})
		}
		history := &deploy.History{Commits: committedAt(10), Losses: map[string]deploy.Loss{"rows": {Compacted: true}}}
		got := deploy.NewComparison(manifest(topology.Version(1)), manifest(topology.Version(2).FromRetained()), history)
		warns := strings.Contains(got.String(), "counts as absent")
		if got.Rebuild == nil || slices.Contains(got.Rebuild.LoadFirst, "rows") != want || warns == want {
			t.Errorf("%s: the rebuild is %+v:\n%s", shape, got.Rebuild, got)
		}
	}
}
