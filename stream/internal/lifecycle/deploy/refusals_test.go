package deploy_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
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
			[]string{"keep: Migrate m, Migrate n", "lose some: FromRetained m, Migrate n", "lose all: FromNow m, Migrate n", "keep: Version fix"},
		},
		"a derived table needs no edit": {
			func(r release) { fixed(r).Reduce("n", keepFirst).GroupRows("groups", swapRow).Count("sizes") },
			[]string{"keep: Migrate n", "lose some: FromRetained n", "lose all: FromNow n", "keep: Version fix"},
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
			[]string{"lose some: FromRetained n", "lose all: FromNow n", "keep: Version fix"},
		},
		"the output refuses only the rebuild": {
			func(r release) { fixed(r).Reduce("n", keepFirst).ToSink("out", &appendingTarget{}) },
			[]string{"keep: Migrate n", "lose some: FromRetained n, new output out", "lose all: FromNow n, new output out", "keep: Version fix"},
		},
	} {
		compared := decisionCase{program: c.program}.compare(t, release{version: topology.Version(2)})
		if got := choicesOf(compared); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q:\n%v", name, got, c.want, compared)
		}
	}
}

// WithHistory has no effect on an existing output, but applies again once the output has a new topic.
func TestReplacedOutputGivesUpItsHistoryOnlyIfItMust(t *testing.T) {
	for name, c := range map[string]struct {
		program func(release)
		want    string
	}{
		"the input has expired": {
			func(r release) {
				updates := r.read("truncated").ToTable("rows").Stream()
				if r.isNext {
					updates = updates.Distinct("seen", time.Hour)
				}
				updates.To(r.output(), topology.WithHistory(), topology.Named("out"))
			},
			"keep: new output out, remove WithHistory out",
		},
		"the input is complete": {
			func(r release) {
				size := changed(r, time.Hour, 2*time.Hour)
				out := topology.NewTopic("out", serde.Windowed(serde.String, size), serde.Int64)
				counts := r.read("in").GroupByKey().Window(topology.Tumbling(size).Grace(0)).Count("n")
				counts.Stream().To(out, topology.WithHistory(), topology.Named("out"))
			},
			"keep: new output out",
		},
	} {
		compared := decisionCase{program: c.program}.compare(t, release{})
		if got := choicesOf(compared); len(got) == 0 || got[0] != c.want {
			t.Errorf("%s: got %q, want %q first:\n%v", name, got, c.want, compared)
		}
	}
}

func TestRewiredHistoryOutputNeedsHistory(t *testing.T) {
	compared := decisionCase{program: func(r release) {
		a, b := r.read("a").ToTable("a-rows"), r.read("b").ToTable("b-rows")
		changed(r, a, b).Stream().To(r.output(), topology.WithHistory())
	}}.compare(t, release{})
	if !deploy.NeedsHistory(compared.Running, compared.Program) {
		t.Error("without a history, the advice can't tell whether a new topic could be filled")
	}
	if deploy.NeedsHistory(compared.Running, compared.Running) {
		t.Error("a restart shouldn't read the history")
	}
}

// shopReport joins orders with payments, looks up their shops, and keeps an all-time total and a count per window. The deploy
// widens the join and the count's windows. It also changes the total's type if changesTotal is set.
func shopReport(isLeft, changesTotal bool) func(release) {
	return func(r release) {
		orders := r.read("just-truncated")
		within := topology.Within(changed(r, time.Hour, 2*time.Hour)).Grace(0)
		var paid *textStream
		if isLeft {
			paid = orders.LeftJoin("paid", r.read("payments"), within, keepLeft)
		} else {
			paid = orders.Join("paid", r.read("payments"), within, keepFirst)
		}
		paid.To(r.output())
		groups := paid.Repartition("by-shop").LeftJoinTable(r.read("compacted").ToTable("shops"), keepLeft).GroupByKey()
		groups.Window(topology.Tumbling(changed(r, time.Hour, 2*time.Hour)).Grace(0)).Count("n")
		if r.isNext && changesTotal {
			groups.Aggregate("total", keepFirst)
		} else {
			groups.Aggregate("total", func(n int, _ string) int { return n + 1 })
		}
	}
}

func TestFirstChoicesKeepATotal(t *testing.T) {
	for _, isLeft := range []bool{false, true} {
		for changesTotal, want := range map[bool][]string{false: {"FromNow n"}, true: {"FromNow n", "Migrate total"}} {
			compared := decisionCase{program: shopReport(isLeft, changesTotal)}.compare(t, release{})
			var got []string
			for _, refusal := range deploy.Refusals(compared.Differences) {
				first := slices.IndexFunc(refusal.Choices, func(c deploy.Choice) bool { return c.If == "" })
				if first != 0 {
					t.Errorf("the first choice only puts off a loss:\n%v", compared)
				}
				for _, e := range refusal.Choices[first].Edits {
					got = append(got, fmt.Sprint(e.Kind, " ", e.Operator))
				}
			}
			slices.Sort(got)
			if !slices.Equal(got, want) {
				t.Errorf("got %q, want %q:\n%v", got, want, compared)
			}
			if isLeft && !strings.Contains(compared.String(), "change only the join at first") {
				t.Errorf("the advice to split the deploy is missing:\n%v", compared)
			}
		}
	}
}
