package topology_test

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func TestBuildRefusesExpectationsThatDoNotFit(t *testing.T) {
	for want, e := range map[string]topology.Expectation{
		"MatchedAtLeast doesn't apply":         topology.MatchedAtLeast(0.9),
		"LateAtMost doesn't apply":             topology.LateAtMost(0.1),
		"the share for PassedAtLeast is 90":    topology.PassedAtLeast(90),
		"the share for PassedAtLeast is 0":     topology.PassedAtLeast(0),
		"the share for PassedAtLeast is NaN":   topology.PassedAtLeast(math.NaN()),
		"the period for PassedAtLeast is 0s":   topology.PassedAtLeast(1).Over(0),
		"the period for RecordsEvery is 300ns": topology.RecordsEvery(300 * time.Nanosecond),
		"remove Over":                          topology.RecordsEvery(time.Hour).Over(time.Hour),
		"is empty":                             {},
	} {
		top := topology.New()
		top.From(topology.NewTopic("in", serde.String, serde.String)).Filter(func(string) bool { return true }).Expect(e)
		if _, err := top.Build(); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "1 mistake") {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestExpectationsAreInvisibleToDescriptionsAndRebuilds(t *testing.T) {
	build := func(ofInput, ofWindows []topology.Expectation) *plan.Physical {
		top := topology.New()
		top.From(topology.NewTopic("in", serde.String, serde.String)).Expect(ofInput...).
			GroupBy("by-value", topology.Identity).Window(topology.Tumbling(time.Minute)).Count("counts").Expect(ofWindows...)
		built, err := top.Build()
		if err != nil {
			t.Fatal(err)
		}
		return plan.Open(built)
	}
	without := build(nil, nil)
	with := build([]topology.Expectation{topology.RecordsEvery(time.Hour)}, []topology.Expectation{topology.LateAtMost(0)})
	if with.Describe() != without.Describe() {
		t.Error("the expectations have changed the plan")
	}
	if len(with.SubTopologies[0].Expectations) != 1 || len(with.ForRebuild(plan.RebuildScope{Operators: []string{"in"}}).SubTopologies[0].Expectations) != 0 {
		t.Error("the app must check the input's expectation, and its rebuild must not")
	}
}

func TestWindowsLimitLateRecordsByDefault(t *testing.T) {
	type stream = topology.Stream[string, string]
	const byDefault = "LateAtMost(0.25).Over(5m0s) by default"
	minutes := topology.Tumbling(time.Minute)
	count := func(w topology.Windows, expected ...topology.Expectation) func(*stream) {
		return func(s *stream) { s.GroupByKey().Window(w).Count("counts").Expect(expected...) }
	}
	for name, c := range map[string]struct {
		build func(*stream)
		want  string
	}{
		"tumbling": {count(minutes), byDefault},
		"sessions": {count(topology.Session(time.Minute)), byDefault},
		"sliding":  {count(topology.Sliding(time.Minute)), byDefault},
		"tighter":  {count(minutes, topology.LateAtMost(0.01)), "LateAtMost(0.01).Over(5m0s)"},
		"looser":   {count(minutes, topology.LateAtMost(0.9).Over(time.Hour)), "LateAtMost(0.9).Over(1h0m0s)"},
		"off":      {count(minutes, topology.LateAtMost(1)), ""},
		"join": {func(s *stream) {
			s.Join("pairs", s.MapValues(strings.ToUpper), topology.Within(time.Minute), func(a, _ string) string { return a }).Expect()
		}, byDefault},
		"repeated": {func(s *stream) {
			s.GroupByKey().Window(minutes).Count("counts").RepeatIn("hours", topology.Tumbling(time.Hour))
		}, byDefault + ", " + byDefault},
		"late records are read": {func(s *stream) {
			windows := s.GroupByKey().Window(minutes)
			windows.Count("counts")
			windows.Count("before")
			windows.Late().To(topology.NewTopic("late", serde.String, serde.String))
			windows.Count("after")
		}, ""},
	} {
		top := topology.New()
		c.build(top.From(topology.NewTopic("in", serde.String, serde.String)))
		built, err := top.Build()
		if err != nil {
			t.Fatal(err)
		}
		var texts []string
		for _, sub := range plan.Open(built).SubTopologies {
			for _, e := range sub.Expectations {
				texts = append(texts, e.String())
			}
		}
		if got := strings.Join(texts, ", "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
