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

var heartbeats = topology.NewTopic("heartbeats", serde.String, serde.String)

func detectSilence() *topology.Topology {
	t := topology.New()

	silent := topology.NewOutput("silent", serde.String, serde.String)
	alarms := topology.NewTimers("alarms", serde.String, serde.String,
		func(c *topology.ProcessorContext, r *topology.Record[string, string]) error {
			return silent.Forward(c, r.Key, "silent at "+r.Time.Format("15:04"))
		}, topology.WallClock(5*time.Second))
	t.From(heartbeats).Process(topology.Processor[string, string]{
		Stores:  []topology.ProcessorStore{alarms},
		Outputs: []topology.ProcessorOutput{silent},
		Process: func(c *topology.ProcessorContext, r *topology.Record[string, string]) error {
			return alarms.Set(c, r.Key, r.Time.Add(2*time.Minute), "")
		},
	}).Output(silent).To(notes)

	return t
}

// Both sensors report every minute until 12:09, except that b pauses from 12:02 to 12:07.
func TestSilence(t *testing.T) {
	send := func(d *streamtest.Driver, pause time.Duration) {
		for m := range 10 {
			d.Input(heartbeats).Send("a", "", minute(m))
			if m <= 2 || m >= 7 {
				d.Input(heartbeats).Send("b", "", minute(m))
			}
			d.Advance(pause)
		}
	}
	check := func(t *testing.T, d *streamtest.Driver) {
		d.Commit()
		expect(t, d, notes, "b silent at 12:04")
		d.Advance(2 * time.Minute)
		d.Commit()
		expect(t, d, notes, "b silent at 12:04", "a silent at 12:11", "b silent at 12:11")
	}
	t.Run("live", func(t *testing.T) {
		d := streamtest.New(t, detectSilence(), streamtest.StartAt(noon))
		send(d, time.Minute)
		check(t, d)
	})
	t.Run("through downtime", func(t *testing.T) {
		d := streamtest.New(t, detectSilence(), streamtest.StartAt(noon), streamtest.ManualCommit())
		d.Input(heartbeats).Send("a", "", noon)
		d.Input(heartbeats).Send("b", "", noon)
		d.Commit()
		send(d, 0)
		d.Crash() // leaves the two timers for 12:02, and all other heartbeats unread
		d.Advance(10 * time.Minute)
		check(t, d)
	})
	t.Run("on old data", func(t *testing.T) {
		d := streamtest.New(t, detectSilence(), streamtest.StartAt(noon.AddDate(1, 0, 0)))
		d.Advance(time.Hour)
		send(d, time.Second)
		check(t, d)
	})
}
