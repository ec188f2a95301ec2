package streamtest_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func distinctEvents() *topology.Topology {
	top := topology.New()
	top.From(eventsTopic).Distinct("seen", 10*time.Second).To(resultsTopic)
	return top
}

func TestDistinct(t *testing.T) {
	s := newScenario(t, distinctEvents())
	s.events.Send("a", "1", atSecond(5))
	s.Crash()
	s.events.Send("a", "2", atSecond(14))
	s.events.Send("a", "3", atSecond(15))
	s.events.Send("b", "4", atSecond(1))
	s.events.Send("b", "5", atSecond(1))
	s.events.SendNull("b", atSecond(1))
	s.expect("1", "3", "4", "")
	if n := s.Dropped("seen", "duplicate"); n != 2 {
		t.Errorf("%d duplicates, want 2", n)
	}
}

func TestDistinctSkipsInvalidKeys(t *testing.T) {
	top := topology.New()
	in := topology.NewTopic("in", serde.JSON[float64](), serde.String)
	nan := top.From(in).ProcessValues(topology.ValuesProcessor[float64, string, string]{
		Process: func(_ *topology.ProcessorContext, r *topology.Record[float64, string], forward func(string) error) error {
			r.Key = math.NaN() // JSON cannot encode it, so it cannot come from the topic
			return forward(r.Value)
		},
	})
	nan.Distinct("seen", time.Second, topology.OnError(topology.Skip()))
	d := streamtest.New(t, top)
	d.Input(in).Send(1, "1", d.Now())
	if n := d.Dropped("seen", "error"); n != 1 {
		t.Errorf("%d records were skipped, want 1", n)
	}
}

func TestDistinctAgainstModel(t *testing.T) {
	slow.Extra(t)
	compareWithBatch(t, distinctEvents, func(s *scenario, random *rand.Rand, disturb func()) map[string][]string {
		want := map[string][]string{}
		until := map[string]int{}
		now := 0
		for i := range 300 {
			key := fmt.Sprint(random.IntN(12))
			at := i/2 + i/100*50 + random.IntN(25)
			s.events.Send(key, fmt.Sprint(i), atSecond(at))
			disturb()
			now = max(now, at)
			if now >= until[key] {
				want[key] = append(want[key], fmt.Sprint(i))
				until[key] = now + 10
			}
		}
		return want
	})
}
