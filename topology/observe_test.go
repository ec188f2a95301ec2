package topology_test

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// observeAll runs the tests of all operators while they examine their records, which must not change any result.
var observeAll = os.Getenv("LEAT_TEST_OBSERVE") != ""

func observe(p plan.Processor, operators []plan.Operator) {
	if !observeAll {
		return
	}
	with := plan.Observation{Elapsed: func() time.Duration { return 0 }}
	p.Operators(func(f plan.OperatorFigures) { with.Sampled = append(with.Sampled, f.Operator) })
	if !slices.EqualFunc(with.Sampled, operators, func(name string, o plan.Operator) bool { return name == o.Name }) {
		panic("the figures belong to other operators than those of the plan: " + strings.Join(with.Sampled, " "))
	}
	p.Observe(with)
}

func TestObserveOperators(t *testing.T) {
	var now time.Duration
	readings := 0
	top := topology.New()
	words := top.From(in).FlatMapValues(func(v string) []string { now += 5 * ms; return strings.Fields(v) }, topology.Named("words"))
	kept := words.Filter(func(v string) bool { now += ms; return v != "x" }, topology.Named("kept"))
	branches := kept.Branch(func(v string) bool { return v == "a" })
	counts := branches[0].Merge(branches[1], kept).GroupByKey().Count("n")
	counts.To(topology.NewTopic("out", serde.String, serde.Int64))
	p, err := content(t, top).SubTopologies[0].New(&benchContext{streamTime: -1})
	if err != nil {
		t.Fatal(err)
	}
	run := func() map[string]plan.OperatorFigures {
		t.Helper()
		if n, err := p.Process(0, slices.Repeat([]plan.Record{rec("k", "a b x b", 7)}, 100)); n != 100 || err != nil || p.Flush() != nil {
			t.Fatal(n, err)
		}
		got := map[string]plan.OperatorFigures{}
		p.Operators(func(f plan.OperatorFigures) { got[f.Operator] = f })
		for name, want := range map[string][2]uint64{
			"in": {100, 100}, "words": {100, 400}, "kept": {400, 300}, "kept.split": {300, 300}, "kept.split.0": {100, 100}, "kept.split.1": {200, 200},
			"kept.split.0.merge": {600, 600}, "n": {600, 1}, "n.stream": {1, 1}, "n.stream.to.out": {1, 1},
		} {
			if f := got[name]; [2]uint64{f.In, f.Out} != want {
				t.Errorf("%s has %d records in and %d out, want %v", name, f.In, f.Out, want)
			}
		}
		return got
	}
	run()

	p.Observe(plan.Observation{Elapsed: func() time.Duration { readings++; now += 30; return now }, Sampled: []string{"n.stream"}})
	got := run()
	for name, want := range map[string]time.Duration{"in": 0, "words": 5 * ms, "kept": ms, "n": 0, "n.stream.to.out": 0} {
		if f := got[name]; f.Timed == 0 || f.Spent != want*time.Duration(f.Timed) {
			t.Errorf("%s took %v for %d records, want %v for each", name, f.Spent, f.Timed, want)
		}
	}
	if s := got["n.stream"].Samples; len(s) != 1 || *s[0].Key != "k" || *s[0].Value != "1200" || s[0].Timestamp != 7 || len(got["kept"].Samples) > 0 {
		t.Errorf("samples: %+v", got)
	}
	if keys := slices.Compact(got["n"].Keys); !slices.Equal(keys, []string{"k"}) {
		t.Errorf("keys: %q", keys)
	}

	readings = 0
	if _, err := p.Process(0, []plan.Record{rec("k", "a b", 7)}); err != nil || readings > 0 {
		t.Errorf("a record after the observation has read the clock %d times: %v", readings, err)
	}
}
