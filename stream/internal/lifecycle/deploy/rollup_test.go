package deploy_test

import (
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/serde"
)

func TestPlanExplainsEditsOfARollupRule(t *testing.T) {
	manifest := func(rule rollup.Rule) *manifest.Manifest {
		top := topology.New()
		rollup.Aggregate(top.From(rollup.NewTopic("samples")), "r", rollup.Config{Rules: []rollup.Rule{rule}}).
			To(topology.NewTopic("results", serde.String, serde.JSON[rollup.Sample]()))
		return manifest.New(planOf(t, top).Using(nil), "app", nil)
	}
	before := rollup.Rule{
		Name: "r", Match: `x{job!="b"}`, By: []string{"env"}, Every: []time.Duration{time.Minute},
		Outputs: []rollup.Output{rollup.Increase, rollup.Total}, As: "{output}{interval}",
	}
	for want, edit := range map[string]func(*rollup.Rule){
		"adds increase3m (increase every 3m), total3m": func(r *rollup.Rule) { r.Every = []time.Duration{time.Minute, 3 * time.Minute} },
		"no longer has increase1m":                     func(r *rollup.Rule) { r.Every = []time.Duration{2 * time.Minute} },
		"adds count1m": func(r *rollup.Rule) {
			r.Outputs = []rollup.Output{rollup.Count, rollup.Total}
			r.Quantiles = []float64{1}
		},
		"adds x_increase":                  func(r *rollup.Rule) { r.As = "{metric}_{output}" },
		`had x{job!="b"} by (env) and has`: func(r *rollup.Rule) { r.Match = `x{env=~"p|q",i!="3"}` },
		"keeps its total":                  func(r *rollup.Rule) { r.Match = `x{env="p"}` },
		"rule r was removed":               func(r *rollup.Rule) { r.Name = "renamed" },
	} {
		after := before
		edit(&after)
		if got := deploy.NewComparison(manifest(before), manifest(after), nil).String(); !strings.Contains(got, want) {
			t.Errorf("the plan does not say %q:\n%s", want, got)
		}
	}
}
