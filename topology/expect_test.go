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

func TestWhichWindowsAllowLateRecords(t *testing.T) {
	minutes := topology.Tumbling(time.Minute)
	top := topology.New()
	grouped := top.From(topology.NewTopic("in", serde.String, serde.String)).GroupByKey()
	grouped.Window(minutes).Count("plain").Expect(topology.RecordsEvery(time.Hour))
	grouped.Window(minutes).Count("limited").Expect(topology.LateAtMost(0.01)).RepeatIn("repeated", topology.Tumbling(time.Hour))
	grouped.Window(minutes).Count("unlimited").Expect(topology.LateAtMost(1))
	windows := grouped.Window(minutes)
	windows.Count("first")
	windows.Count("before")
	windows.Late().To(topology.NewTopic("late", serde.String, serde.String))
	windows.Count("after")
	built, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	var allowing, measured []string
	for _, sub := range plan.Open(built).SubTopologies {
		for _, o := range sub.Operators {
			if o.AllowsLate {
				allowing = append(allowing, o.Name)
			}
		}
		for _, e := range sub.Expectations {
			measured = append(measured, e.Operator)
		}
	}
	if got, want := strings.Join(allowing, " "), "limited unlimited first before after"; got != want {
		t.Errorf("late records are allowed in %q, want %q", got, want)
	}
	if got, want := strings.Join(measured, " "), "plain limited"; got != want {
		t.Errorf("%q are measured, want %q", got, want)
	}
}
