package deploy_test

import (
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

// Loading a table first must not change its rows. If it would, the deploy is refused.
func TestWhichCompactedTablesAreLoadedFirst(t *testing.T) {
	first := func(a, _ string) string { return a }
	for shape, want := range map[string]bool{"plain": true, "merged": false, "enriched": false, "expiring": false} {
		manifest := func(version topology.VersionOption) *manifest.Manifest {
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
			return manifest.New(plan.Open(built), "app", map[string]int32{"in": 1, "rows": 1, "other": 1})
		}
		history := &deploy.History{Commits: committedAt(10), Losses: map[string]deploy.Loss{"rows": {Compacted: true}}}
		got := deploy.NewComparison(manifest(topology.Version(1)), manifest(topology.Version(2).FromRetained()), history)
		if want {
			if got.Rebuild == nil || !slices.Contains(got.Rebuild.LoadFirst, "rows") {
				t.Errorf("%s: the rebuild is %+v:\n%s", shape, got.Rebuild, got)
			}
			continue
		}
		if text := got.String(); got.Class != deploy.Incompatible || strings.Contains(text, "FromRetained") || !strings.Contains(text, "Version(2).FromNow()") {
			t.Errorf("%s: want a refusal that offers FromNow but not FromRetained:\n%s", shape, got)
		}
		advised := deploy.NewComparison(manifest(topology.Version(1)), manifest(topology.Version(2).FromNow()), history)
		if advised.Class == deploy.Incompatible {
			t.Errorf("%s: the advice doesn't work:\n%s", shape, advised)
		}
	}
}
