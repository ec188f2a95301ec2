package topology_test

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// A payment that is sent again within a day counts only once. The key is the payment's ID.
func ExampleStream_Distinct() {
	t := topology.New()
	payments := t.From(topology.NewTopic("payments", serde.String, serde.Int64))
	payments.Distinct("seen", 24*time.Hour).To(topology.NewTopic("unique", serde.String, serde.Int64))
	fmt.Println(t.Describe())
	// Output:
	// sub-topology 0: reads payments; writes unique
	//   from      payments        topic payments
	//   distinct  seen            <- payments; store seen; within 24h0m0s
	//     to      seen.to.unique  <- seen; topic unique
	//
	// two runs over the same input can differ only by
	//   delayed or redriven records, which the app counts: payments
	//  <nil>
}

// Each order waits up to a minute for the customer's address. Both topics are keyed by customer ID.
func ExampleStream_JoinTableWithin() {
	t := topology.New()
	orders := t.From(topology.NewTopic("orders", serde.String, serde.String))
	addresses := t.From(topology.NewTopic("moves", serde.String, serde.String)).ToTable("addresses")
	parcels, unknown := orders.JoinTableWithin("waiting", addresses, time.Minute,
		func(order, address string) string { return order + " to " + address })
	parcels.To(topology.NewTopic("parcels", serde.String, serde.String))
	unknown.To(topology.NewTopic("unknown", serde.String, serde.String))
	fmt.Println(t.Describe())
	// Output:
	// sub-topology 0: reads orders, moves; writes parcels, unknown; co-partitioned orders, moves
	//   from               orders                        topic orders
	//   from               moves                         topic moves
	//   to-table           addresses                     <- moves; store addresses
	//   join-table-within  waiting                       <- orders, addresses; store waiting; waits 1m0s
	//     unmatched        waiting.unmatched             <- waiting
	//     to               waiting.to.parcels            <- waiting; topic parcels
	//     to               waiting.unmatched.to.unknown  <- waiting.unmatched; topic unknown
	//
	// two runs over the same input can differ only by
	//   delayed or redriven records, which the app counts: orders, moves
	//   nondeterministic features that the program uses: waiting (the clock)
	//  <nil>
}

// A switch arms a sensor. The next reading above 100 raises an alarm and disarms it.
func ExampleStream_ProcessPair() {
	t := topology.New()
	switches := t.From(topology.NewTopic("switches", serde.String, serde.Bool))
	readings := t.From(topology.NewTopic("readings", serde.String, serde.Float64))
	armed := topology.NewKeyValueStore("armed", serde.String, serde.Bool)
	alarms := topology.NewOutput("alarms", serde.String, serde.Float64)
	watch := switches.ProcessPair(readings, topology.PairProcessor[string, bool, float64]{
		Stores: []topology.ProcessorStore{armed}, Outputs: []topology.ProcessorOutput{alarms},
		First: func(c *topology.ProcessorContext, r *topology.Record[string, bool]) error {
			return armed.Put(c, r.Key, r.Value)
		},
		Second: func(c *topology.ProcessorContext, r *topology.Record[string, float64]) error {
			if on, _, err := armed.Get(c, r.Key); err != nil || !on || r.Value <= 100 {
				return err
			}
			if err := armed.Delete(c, r.Key); err != nil {
				return err
			}
			return alarms.Forward(c, r.Key, r.Value)
		},
	}, topology.Named("watch"))
	watch.Output(alarms).To(topology.NewTopic("alarms", serde.String, serde.Float64))
	fmt.Println(t.Describe())
	// Output:
	// sub-topology 0: reads switches, readings; writes alarms; co-partitioned switches, readings
	//   from          switches                topic switches
	//   from          readings                topic readings
	//   store         armed                   store armed
	//   process-pair  watch                   <- switches, readings, armed
	//     output      watch.alarms            <- watch
	//     to          watch.alarms.to.alarms  <- watch.alarms; topic alarms
	//
	// two runs over the same input can differ only by
	//   delayed or redriven records, which the app counts: switches, readings
	//  <nil>
}

// Each process resolves up to 64 host names at a time.
func ExampleStream_MapValuesAsync() {
	resolve := func(ctx context.Context, r *topology.Record[string, string]) ([]string, error) {
		return net.DefaultResolver.LookupHost(ctx, r.Value)
	}
	t := topology.New()
	hosts := t.From(topology.NewTopic("hosts", serde.String, serde.String))
	addresses := hosts.MapValuesAsync("resolve", resolve, topology.Concurrency(64), topology.CallTimeout(5*time.Second),
		topology.OnError(topology.Retry(3, time.Second).Then(topology.DeadLetter("unresolved"))))
	addresses.To(topology.NewTopic("addresses", serde.String, serde.JSON[[]string]()))
	fmt.Println(t.Describe())
	// Output:
	// sub-topology 0: reads hosts; writes addresses, unresolved
	//   from              hosts                 topic hosts
	//   map-values-async  resolve               <- hosts; store resolve; concurrency 64, timeout 5s, dead letters to unresolved
	//     to              resolve.to.addresses  <- resolve; topic addresses
	//
	// two runs over the same input can differ only by
	//   delayed or redriven records, which the app counts: resolve
	//   nondeterministic features that the program uses: resolve (results of external calls)
	//  <nil>
}
