package plan_test

import (
	"math"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
)

func TestCommandForAMissingTopic(t *testing.T) {
	joins := func(a, b string) plan.SubTopology {
		return plan.SubTopology{Sources: []plan.Source{{Topic: plan.Topic{Name: a}}, {Topic: plan.Topic{Name: b}}}, Copartitioned: [][]int{{0, 1}}}
	}
	p := &plan.Physical{SubTopologies: []plan.SubTopology{joins("b", "c"), joins("a", "b")}, Declared: map[string]plan.TopicSettings{
		"c":     {Partitions: 8, Compacted: true},
		"b":     {Retention: math.MaxInt64},
		"alone": {Retention: time.Second, Compacted: true},
	}}
	for _, c := range []struct {
		topic    string
		existing map[string]int32
		want     string
	}{
		{"unknown", nil, ""},
		{"alone", nil, " --config cleanup.policy=compact,delete --config retention.ms=1000 --config segment.ms=600000"},
		{"c", nil, " --partitions 8 --config cleanup.policy=compact"},
		{"b", nil, " --partitions 8 --config retention.ms=-1"},
		{"a", nil, " --partitions 8"},
		{"a", map[string]int32{"c": 3}, " --partitions 3"},
	} {
		if got, want := p.SettingsOf(c.topic, c.existing).CreateCommand(c.topic), "leat topic create "+c.topic+c.want; got != want {
			t.Errorf("with the topics %v: got %q, want %q", c.existing, got, want)
		}
	}
}
