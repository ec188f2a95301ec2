package cut

import (
	"testing"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/progress"
	"github.com/leatlog/leat/internal/engine/task"
	"github.com/leatlog/leat/internal/engine/watermark"
)

// New windowed stores start after the time that the rebuild has reached, so a wrong clock must not count towards it.
func TestWantedTimeExtendsTheHeadStartButIsNotReached(t *testing.T) {
	const reached, wanted = 1000, 9_000_000
	saved := checkpoint.Initial()
	saved.Input.Clock = &checkpoint.Clock{Time: watermark.PartitionTime{Time: reached, Jump: wanted}}
	saved.Work.WantedHorizon = wanted + 1
	snapshot := progress.NewSnapshot(0)
	snapshot.Add("prices", 2, saved, 3)

	rebuild := &Rebuild{plan: &plan.Physical{}, merged: [][]string{{"prices"}}}
	p := &Position{Rebuild: rebuild, served: snapshot, rebuilt: snapshot}
	p.Cut = &task.Cut{HeadStarts: p.headStarts()}
	if got := p.Cut.HeadStarts["prices"].Time; got != wanted {
		t.Errorf("the head start ends at %d, want %d", got, wanted)
	}
	if got := p.Outcome().Reached["prices"]; got != reached {
		t.Errorf("the rebuild has reached %d, want %d", got, reached)
	}
}
