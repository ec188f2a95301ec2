package progress

import (
	"testing"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
)

// chain is an input topic "in", a repartition, and an ordered sub-topology behind it.
func chain() *Tracker {
	repartition := plan.Topic{Name: "r", Internal: true}
	return NewTracker(&plan.Physical{SubTopologies: []plan.SubTopology{
		{ID: 0, Sources: []plan.Source{{Topic: plan.Topic{Name: "in"}, Timed: true}}, Sinks: []plan.Sink{{Topic: repartition, Feeds: []int{0}}}},
		{ID: 1, Sources: []plan.Source{{Topic: repartition, Timed: true, Ordered: true}}},
	}}, "app", 1, Limits{Order: 100 * time.Millisecond, Idle: time.Second})
}

func snapshotAt(now int64, in, behind Partition) *Snapshot {
	return &Snapshot{Began: now, Ended: now, Topics: map[string][]Partition{"in": {in}, between: {behind}}}
}

func TestProofOfOrder(t *testing.T) {
	tracker := chain()
	for _, step := range []struct {
		now                   int64
		in, between           Partition
		due, needed, complete int64
	}{
		{1000, Partition{End: 5}, Partition{End: 1}, -1, -1, 0},
		{1099, Partition{Committed: 5, End: 5}, Partition{End: 3}, -1, -1, 0}, // producers have 1 ms left
		{1100, Partition{Committed: 5, End: 7}, Partition{End: 3}, -1, -1, 0},
		{1150, Partition{Committed: 7, End: 9, Calling: 1120}, Partition{End: 4}, -1, -1, 0},
		{1160, Partition{Committed: 7, End: 9}, Partition{End: 6}, 1, 6, 0},
		{1300, Partition{Committed: 9, End: 9}, Partition{Committed: 3, End: 8}, 6, 8, 1000},
	} {
		p := tracker.Observe(snapshotAt(step.now, step.in, step.between))
		due, needed := int64(-1), int64(-1)
		if in := p.Inputs[0]; in.Due != nil {
			due, needed = in.Due[0], in.Needed[0]
		}
		if due != step.due || needed != step.needed || p.Complete != step.complete {
			t.Errorf("at %d: due %d, needed %d, complete %d, want %+v", step.now, due, needed, p.Complete, step)
		}
	}
}

func TestIdleTimeBeginsAgain(t *testing.T) {
	tracker := chain()
	expect := func(now int64, in Partition, want bool) {
		t.Helper()
		if got := tracker.Observe(snapshotAt(now, in, Partition{})).Inputs[0]; got.Idle[0] != want {
			t.Errorf("at %d: %+v, want idle: %v", now, got, want)
		}
	}
	expect(1000, Partition{End: 1}, false)
	expect(5000, Partition{End: 1}, false) // a backlog or an open transaction
	expect(6000, Partition{Committed: 1, End: 1}, false)
	expect(7000, Partition{Committed: 1, End: 1}, true)
	expect(8000, Partition{Committed: 2, End: 2}, false) // a record came and went between two snapshots
	tracker.Fail()
	expect(9000, Partition{Committed: 2, End: 2}, false)
	expect(9999, Partition{Committed: 2, End: 2}, false)
	expect(10000, Partition{Committed: 2, End: 2}, true)
}
