package status

import (
	"encoding/json"
	"testing"

	"github.com/leatlog/leat/internal/plan"
)

func TestWatermarkInTheFarFuture(t *testing.T) {
	w := NewWatermark(plan.OperatorWatermark{Time: 1_800_000_000_000_000}, 0) // a producer has sent microseconds
	if _, err := json.Marshal(w); err != nil || w.Time.Year() != 9999 {
		t.Errorf("got %v: %v", w.Time, err)
	}
}

// Two topics are merged, repartitioned and counted. The graph also has a cycle, as that of a hostile process can.
func TestFindHolders(t *testing.T) {
	for _, behind := range []bool{false, true} {
		g := Graph{Sources: []Source{{Operator: "a", Topic: "a"}, {Operator: "b", Topic: "b"}, {Operator: "moved", Topic: "internal"}}}
		for _, e := range [][2]string{{"a", "merge"}, {"b", "merge"}, {"merge", "moved"}, {"moved", "n"}, {"merge", "merge"}} {
			g.Edges = append(g.Edges, Edge{From: e[0], To: e[1], Carries: e[0]})
		}
		task := func(operator string, partition int32, time int64, idle bool) {
			w := NewWatermark(plan.OperatorWatermark{Time: time, Needed: true, Idle: idle, Writer: -1}, partition)
			w.Behind = behind && operator == "moved"
			g.Add(&Graph{Operators: []Operator{{Name: operator, Watermark: &w}}})
		}
		task("a", 0, 50, false)
		task("b", 0, 10, true)
		task("b", 1, 60, false)
		task("b", 2, 40, false)
		task("moved", 3, 30, false)
		task("n", 3, 30, false)
		g.FindHolders()
		want := Holder{"b", 2, false}
		if behind {
			want = Holder{"internal", 3, true}
		}
		if got := g.Operator("n").Watermark.HeldBy; got == nil || *got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
