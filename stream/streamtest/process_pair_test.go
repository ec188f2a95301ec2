package streamtest_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

var creditsTopic = topology.NewTopic("credits", serde.String, serde.Int64)

// prepaid lets an event pass for each credit of its key.
func prepaid() *topology.Topology {
	top := topology.New()
	left := topology.NewKeyValueStore("left", serde.String, serde.Int64)
	paid := topology.NewOutput("paid", serde.String, serde.String)
	p := top.From(creditsTopic).ProcessPair(top.From(eventsTopic), topology.PairProcessor[string, int64, string]{
		Stores: []topology.ProcessorStore{left}, Outputs: []topology.ProcessorOutput{paid},
		First: func(c *topology.ProcessorContext, r *topology.Record[string, int64]) error {
			return left.Put(c, r.Key, r.Value)
		},
		Second: func(c *topology.ProcessorContext, r *textRecord) error {
			n, _, err := left.Get(c, r.Key)
			if err != nil || n == 0 {
				return err
			}
			if err := left.Put(c, r.Key, n-1); err != nil {
				return err
			}
			return paid.Forward(c, r.Key, r.Value)
		},
	})
	p.Output(paid).To(resultsTopic)
	return top
}

func TestProcessPairAgainstModel(t *testing.T) {
	slow.Extra(t)
	compareWithBatch(t, prepaid, func(s *scenario, random *rand.Rand, disturb func()) map[string][]string {
		credits := s.Driver.Input(creditsTopic)
		left := map[string]int64{}
		want := map[string][]string{}
		for at := range 300 {
			disturb()
			key := fmt.Sprint(random.IntN(8))
			if random.IntN(4) == 0 {
				left[key] = random.Int64N(5)
				credits.Send(key, left[key], atSecond(at))
				continue
			}
			s.events.Send(key, fmt.Sprint(at), atSecond(at))
			left[key]--
			if left[key] >= 0 {
				want[key] = append(want[key], fmt.Sprint(at))
			}
		}
		return want
	})
}
