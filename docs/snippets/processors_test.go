package snippets

import (
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func findRecords() *topology.Topology {
	t := topology.New()

	largest := topology.NewKeyValueStore("largest", serde.String, serde.JSON[int]())
	highs := topology.NewOutput("highs", serde.String, serde.JSON[int]())
	t.From(sales).Process(topology.Processor[string, Sale]{
		Stores:  []topology.ProcessorStore{largest},
		Outputs: []topology.ProcessorOutput{highs},
		Process: func(c *topology.ProcessorContext, r *topology.Record[string, Sale]) error {
			before, _, err := largest.Get(c, r.Key)
			if err != nil || r.Value.Cups <= before {
				return err
			}
			if err := largest.Put(c, r.Key, r.Value.Cups); err != nil {
				return err
			}
			return highs.Forward(c, r.Key, r.Value.Cups)
		},
	}).Output(highs).To(cups)

	return t
}

func TestProcessor(t *testing.T) {
	d := streamtest.New(t, findRecords())
	for _, n := range []int{2, 1, 6} {
		d.Input(sales).Send("latte", Sale{Cups: n}, noon)
	}
	expect(t, d, cups, "latte 2", "latte 6")
}

func remind() *topology.Topology {
	t := topology.New()

	unpaid := topology.NewOutput("unpaid", serde.String, serde.String)
	deadlines := topology.NewTimers("deadlines", serde.String, serde.JSON[Order](),
		func(c *topology.ProcessorContext, r *topology.Record[string, Order]) error {
			return unpaid.Forward(c, r.Key, r.Value.Customer+" has not paid")
		})
	t.From(orders).ProcessPair(t.From(payments), topology.PairProcessor[string, Order, string]{
		Stores:  []topology.ProcessorStore{deadlines},
		Outputs: []topology.ProcessorOutput{unpaid},
		First: func(c *topology.ProcessorContext, order *topology.Record[string, Order]) error {
			return deadlines.Set(c, order.Key, order.Time.Add(time.Hour), order.Value)
		},
		Second: func(c *topology.ProcessorContext, payment *topology.Record[string, string]) error {
			return deadlines.Cancel(c, payment.Key)
		},
	}).Output(unpaid).To(notes)

	return t
}

func TestTimers(t *testing.T) {
	d := streamtest.New(t, remind())
	d.Input(orders).Send("o-1", Order{"ann", 1}, noon)
	d.Input(orders).Send("o-2", Order{"ben", 1}, noon)
	d.Input(payments).Send("o-1", "visa", minute(30))
	d.Input(orders).Send("o-3", Order{"eve", 1}, minute(61))
	expect(t, d, notes, "o-2 ben has not paid")
}
