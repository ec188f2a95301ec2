package topology_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func TestWhatAVersionRebuilds(t *testing.T) {
	type texts = *topology.Stream[string, string]
	out := topology.NewTopic("out", serde.String, serde.String)
	join := func(a, b string) string { return a + b }
	swap := func(k, v string) (string, string) { return v, k }
	for name, test := range map[string]struct {
		// program gets a complete topic and a compacted one.
		program          func(complete, compacted texts, version int)
		rebuilt, refusal string
	}{
		"the stores downstream, but not those upstream": {
			program: func(in, _ texts, version int) {
				in.ToTable("kept").MapValues(strings.ToUpper, topology.Version(version)).GroupBy("groups", swap).Count("sizes")
			},
			rebuilt: "groups sizes",
		},
		"a grouping together with its aggregate": {
			program: func(_, in texts, version int) {
				in.ToTable("kept").GroupBy("groups", swap).Count("sizes", topology.Version(version))
			},
			rebuilt: "groups sizes",
		},
		"a table, but not the results of its lookups": {
			program: func(in, rows texts, version int) {
				in.JoinTable(rows.ToTable("rows", topology.Version(version)), join).GroupByKey().Count("kept")
			},
			rebuilt: "rows",
		},
		"no lookups in a compacted table": {
			program: func(in, rows texts, version int) {
				in.JoinTable(rows.ToTable("rows"), join).GroupByKey().Count("n", topology.Version(version))
			},
			refusal: "is compacted",
		},
		"no calls": {
			program: func(in, _ texts, version int) {
				echo := func(_ context.Context, r *topology.Record[string, string]) (string, error) { return r.Value, nil }
				in.MapValuesAsync("call", echo).ToTable("answers", topology.Version(version))
			},
			refusal: "would repeat its calls",
		},
		"no Permanent store": {
			program: func(in, _ texts, version int) {
				in.ToTable("facts", topology.Permanent("facts"), topology.Version(version))
			},
			refusal: "holds facts",
		},
		"no windows": {
			program: func(in, _ texts, version int) {
				in.GroupByKey().Window(topology.Tumbling(time.Hour)).Count("hours", topology.Version(version))
			},
			refusal: "has windows",
		},
		"no order that the previous program lacked": {
			program: func(in, _ texts, version int) {
				grouped := in.GroupBy("groups", strings.ToUpper)
				if version == 1 {
					grouped.Count("all")
				} else {
					grouped.Reduce("all", join, topology.Version(version))
				}
			},
			refusal: "in time order",
		},
		"no other keys for the same output": {
			program: func(in, _ texts, version int) {
				if version == 1 {
					in.GroupBy("groups", strings.ToUpper).Count("n").To(topology.NewTopic("sizes", serde.String, serde.Int64))
					return
				}
				in.GroupBy("lengths", func(v string) int64 { return int64(len(v)) }).Count("n", topology.Version(version)).
					To(topology.NewTopic("sizes", serde.Int64, serde.Int64))
			},
			refusal: "needs a new output",
		},
	} {
		t.Run(name, func(t *testing.T) {
			manifest := func(version int) *deploy.Manifest {
				top := topology.New()
				complete := top.From(topology.NewTopic("complete", serde.String, serde.String))
				compacted := top.From(topology.NewTopic("compacted", serde.String, serde.String))
				complete.Merge(compacted).To(out)
				test.program(complete, compacted, version)
				built, err := top.Build()
				if err != nil {
					t.Fatal(err)
				}
				return deploy.NewManifest(plan.Open(built), "app", nil)
			}
			history := &deploy.History{Losses: map[string]deploy.Loss{"compacted": {Compacted: true}}}
			compared := deploy.NewComparison(manifest(1), manifest(2), history)
			rebuilt := ""
			if compared.Rebuild != nil {
				rebuilt = strings.Join(compared.Rebuild.Stores, " ")
			}
			refused := compared.Class == deploy.Incompatible
			if rebuilt != test.rebuilt || refused != (test.refusal != "") || !strings.Contains(compared.String(), test.refusal) {
				t.Errorf("rebuilds %q, want %q with the refusal %q:\n%v", rebuilt, test.rebuilt, test.refusal, compared)
			}
		})
	}
}
