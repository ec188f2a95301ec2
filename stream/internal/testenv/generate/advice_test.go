package generate

import (
	"testing"

	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/testenv/model"
)

func TestAdviceReachesStepsDownstreamOfARegrouping(t *testing.T) {
	c := Case{Program: model.Program{
		0: {Op: model.From},
		1: {Op: model.ToTable, In: []int{0}},
		2: {Op: model.Regroup, In: []int{1}},
		3: {Op: model.MapTable, In: []int{2}, How: model.How{Version: 2}},
		4: {Op: model.To, In: []int{3}},
	}}
	var m manifest.Manifest
	m.Operators = []manifest.Operator{
		{Name: "s2"},
		{Name: "s2-groups"},
		{Name: "s2-groups.map-table", Version: 2},
		{Name: "s2-groups.map-table.to.t4", Topic: "t4"},
	}
	for i, want := range []int{2, 2, 3, 4} {
		name := m.Operators[i].Name
		if got := c.stepOfOperator(&m, name); got != want {
			t.Errorf("an edit of %q goes to step %d, but step %d has built that operator", name, got, want)
		}
	}
}
