package progress

import (
	"slices"
	"testing"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/watermark"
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

	if _, horizon := s.Draining(p, "app"); horizon != order+1 {
		t.Errorf("the horizon is %d, want %d", horizon, order+1)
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
			got = append(got, tracker.ObserveDraining(s, 100).Inputs[0].DrainEnds...)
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
