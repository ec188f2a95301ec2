package topology_test

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// A timer reports each order that is not paid within an hour.
func ExampleTimers() {
	events := topology.NewTopic("order-events", serde.String, serde.String)
	unpaid := topology.NewOutput("unpaid", serde.String, serde.String)
	deadlines := topology.NewTimers("deadlines", serde.String, serde.String,
		func(c *topology.ProcessorContext, r *topology.Record[string, string]) error {
			return unpaid.Forward(c, r.Key, r.Value)
		})

	t := topology.New()
	watch := t.From(events).Process(topology.Processor[string, string]{
		Process: func(c *topology.ProcessorContext, r *topology.Record[string, string]) error {
			if r.Value == "paid" {
				return deadlines.Cancel(c, r.Key)
			}
			return deadlines.Set(c, r.Key, r.Time.Add(time.Hour), r.Value)
		},
		Stores:  []topology.ProcessorStore{deadlines},
		Outputs: []topology.ProcessorOutput{unpaid},
	})
	watch.Output(unpaid).To(topology.NewTopic("unpaid-orders", serde.String, serde.String))
	_, err := t.Build()
	fmt.Println(err)
	// Output: <nil>
}
