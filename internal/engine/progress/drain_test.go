package progress

import (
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
