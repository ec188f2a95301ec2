package deploy_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/topology"
)

// choicesOf describes the unconditional choices of all refusals, as in "keep: Migrate n, Migrate m".
func choicesOf(compared *deploy.Comparison) (choices []string) {
	for _, refusal := range deploy.Refusals(compared.Differences) {
		for _, choice := range refusal.Choices {
			if choice.If != "" {
				continue
			}
			var edits []string
			for _, e := range choice.Edits {
				edits = append(edits, fmt.Sprint(e.Kind, " ", e.Operator))
			}
			choices = append(choices, fmt.Sprint(choice.Cost, ": ", strings.Join(edits, ", ")))
		}
	}
	return choices
}

func TestChoicesHaveAllTheirEdits(t *testing.T) {
	fixed := func(r release) *topology.Grouped[string, string] {
		return r.read("truncated").MapValues(strings.ToUpper, r.version, topology.Named("fix")).GroupByKey()
	}
	for name, c := range map[string]struct {
		program func(release)
		want    []string
	}{
		"two totals": {
			func(r release) {
				groups := fixed(r)
				groups.Count("m")
				groups.Count("n")
			},
			[]string{"keep: Version fix", "keep: Migrate m, Migrate n", "lose some: FromRetained m, FromRetained n", "lose all: FromNow m, FromNow n"},
		},
		"a derived table needs no edit": {
			func(r release) { fixed(r).Reduce("n", keepFirst).GroupRows("groups", swapRow).Count("sizes") },
			[]string{"keep: Migrate n", "keep: Version fix", "lose some: FromRetained n", "lose all: FromNow n"},
		},
		"a new type with a raised version": {
			func(r release) {
				groups := r.read("truncated").GroupByKey()
				if r.isNext {
					groups.Aggregate("n", keepFirst, r.version)
				} else {
					groups.Aggregate("n", func(n int, _ string) int { return n + 1 })
				}
			},
			[]string{"keep: Migrate n, Version n", "lose some: FromRetained n", "lose all: FromNow n"},
		},
		"a mean can't be migrated": {
			func(r release) { fixed(r).Mean("n", func(v string) int { return len(v) }) },
			[]string{"keep: Version fix", "lose some: FromRetained n", "lose all: FromNow n"},
		},
		"the output refuses only the rebuild": {
			func(r release) { fixed(r).Reduce("n", keepFirst).ToSink("out", &appendingTarget{}) },
			[]string{"keep: Migrate n", "keep: Version fix", "lose some: FromRetained n, new output out", "lose all: FromNow n, new output out"},
		},
	} {
		compared := decisionCase{program: c.program}.compare(t, release{version: topology.Version(2)})
		if got := choicesOf(compared); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q:\n%v", name, got, c.want, compared)
		}
	}
}
