package progress

import (
	"slices"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/watermark"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// If the horizon included the table's newest row, the drain would have to read live orders until they reach that time.
func TestDrainIgnoresATableThatIsAheadOfTheStream(t *testing.T) {
	const order, price = 1000, 3_600_000
	rekeyed := plan.Topic{Name: "by-shop", Internal: true}
	p := &plan.Physical{SubTopologies: []plan.SubTopology{
		{
			Sources: []plan.Source{{Topic: plan.Topic{Name: "orders"}, Timed: true}, {Topic: plan.Topic{Name: "prices"}, Timed: true}},
			Sinks:   []plan.Sink{{Topic: rekeyed, Feeds: []int{0}}},
		},
		{ID: 1, Sources: []plan.Source{{Topic: rekeyed, Timed: true}}},
	}}
	s := NewSnapshot(0)
	for topic, time := range map[string]int64{"orders": order, "prices": price} {
		saved := checkpoint.Initial()
		saved.Task.StreamTime = price
		saved.Input.Clock = &checkpoint.Clock{Time: watermark.PartitionTime{Time: time}}
		s.Add(topic, 1, saved, 1)
	}
	waiting := checkpoint.Initial()
	waiting.Work.WantedHorizon = order - 100
	s.Add(rekeyed.FullName("app"), 0, waiting, 1)

	if _, horizons := s.Draining(p, "app"); horizons[0] != order+1 {
		t.Errorf("the horizon is %d, want %d", horizons[0], order+1)
	}
}

func TestIndependentPartsHaveTheirOwnHorizons(t *testing.T) {
	rekeyed := plan.Topic{Name: "by-shop", Internal: true}
	letters := plan.Sink{Topic: plan.Topic{Name: "failed"}, DeadLetter: true}
	p := &plan.Physical{SubTopologies: []plan.SubTopology{
		{Sources: []plan.Source{{Topic: plan.Topic{Name: "sales"}, Timed: true}}, Sinks: []plan.Sink{{Topic: rekeyed}, letters}},
		{ID: 1, Sources: []plan.Source{{Topic: plan.Topic{Name: "clerks"}, Timed: true}}, Sinks: []plan.Sink{letters}},
		{ID: 2, Sources: []plan.Source{{Topic: rekeyed, Timed: true, Ordered: true}}},
	}}
	s := snapshotOf(0,
		offsets{topic: "sales", metadata: checkpoint.Checkpoint{Task: checkpoint.Task{StreamTime: 100}}},
		offsets{topic: "clerks", metadata: checkpoint.Checkpoint{Task: checkpoint.Task{StreamTime: 9000}}},
		offsets{topic: rekeyed.FullName("app"), metadata: checkpoint.Checkpoint{Work: checkpoint.Work{WantedHorizon: 90}}})
	if _, horizons := s.Draining(p, "app"); !slices.Equal(horizons, Horizons{101, 0, 101}) {
		t.Errorf("the horizons are %v", horizons)
	}
}

func TestDrainStopsReadingUnlessAWindowNeedsTheInput(t *testing.T) {
	for _, held := range []bool{false, true} {
		rekeyed := plan.Topic{Name: "by-shop", Internal: true}
		p := &plan.Physical{SubTopologies: []plan.SubTopology{
			{Sources: []plan.Source{{Topic: plan.Topic{Name: "sales"}, Timed: true}}, Sinks: []plan.Sink{{Topic: rekeyed}}},
			{ID: 1, Sources: []plan.Source{{Topic: rekeyed, Timed: true, Ordered: true, Held: held}}},
		}}
		tracker := NewTracker(p, "app", 0, DefaultLimits)
		var got []int64
		for second := int64(1); second <= 5; second++ { // a record arrives every second
			s := NewSnapshot(second * 1000)
			s.Add("sales", 0, checkpoint.Initial(), second)
			got = append(got, tracker.ObserveDraining(s, Horizons{100, 100}).Inputs[0].DrainEnds...)
		}
		want := []int64{4, 4}
		if held {
			want = nil
		}
		if !slices.Equal(got, want) {
			t.Errorf("with Held=%v, the drain's limits are %v, want %v", held, got, want)
		}
	}
}
