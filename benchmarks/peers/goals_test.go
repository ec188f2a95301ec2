package peers

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/benchmarks/nexmark"
	"github.com/leatlog/leat/internal/testenv/slow"
)

func TestGoalWorkloadsRun(t *testing.T) {
	slow.Test(t)
	b := smallBench(t)
	names := []string{"join-heap", "command-steps-1", "client-bytes-direct"} // the others share their code with tested workloads
	selected := slices.DeleteFunc(slices.Clone(goalWorkloads), func(w workload) bool { return !slices.Contains(names, w.name) })
	must(t, b.compare(t.Context(), selected))
	for _, row := range []string{"join-heap", "commands", "transaction", "produce", "client-bytes-direct-1", "client-bytes-direct-64"} {
		if found := b.results.of(row); len(found) != 1 {
			t.Errorf("%s has the results %+v", row, found)
		}
	}
}

func TestGoalSummaryMarksMissedGoals(t *testing.T) {
	got := goalSummary(results{
		{Row: "stream-filter", System: leat, sample: sample{Value: 100}},
		{Row: "stream-filter", System: flink, Error: "still compiling"},
		{Row: "stream-windows", System: leat, sample: sample{Value: 200}},
		{Row: "aggregate-whole", System: leat, sample: sample{Value: 80}},
		{Row: "aggregate-whole", System: flink, sample: sample{Value: 100}},
		{Row: "stream-windows", System: flink, sample: sample{Value: 100}},
		{Row: "commands", System: leat, point: threeBrokers, sample: sample{Value: 30}},
		{Row: "produce", System: leat, point: threeBrokers, sample: sample{Value: 6}},
	})
	for _, want := range []string{
		"| – | at least 1.3 |  |", "| 2 | at least 1.7 |  |", "| 0.8 | at least 0.9 | **missed** |", "apart | 5 | at most 4 | **missed** |",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing in\n%s", want, got)
		}
	}
}

func TestNexmarkQueriesGiveExpectedResults(t *testing.T) {
	slow.Test(t)
	for name := range nexmark.Queries {
		t.Run(name, func(t *testing.T) {
			b := smallBench(t)
			must(t, b.compare(t.Context(), []workload{workloadNamed("nexmark-" + name)}))
			if len(b.data.round.results) == 0 {
				t.Error("the query has no results to check")
			}
		})
	}
}

func TestSystemsAlternateAndRestartOnlyAfterAnError(t *testing.T) {
	b := smallBench(t)
	b.samples = 3
	var steps []string
	w := workload{"stream-filter", func(_ context.Context, t *trial) error {
		steps = append(steps, "start "+t.system)
		t.nextSample = func(context.Context) error {
			steps = append(steps, "continue "+t.system)
			if t.system == goka {
				return errors.New("broken")
			}
			return nil
		}
		return nil
	}, []string{leat, goka}}
	if err := b.compare(t.Context(), []workload{w}); err == nil {
		t.Error("the run has succeeded")
	}
	const want = "start Leat, start goka, continue Leat, continue goka, continue Leat, start goka"
	if got := list(steps...); got != want || len(b.waiting) > 0 {
		t.Errorf("got %q and %d waiting trials, want %q and none", got, len(b.waiting), want)
	}
}
