package topology

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/join"
	"github.com/leatlog/leat/topology/internal/run/timers"
)

// JoinTableWithin is [Stream.JoinTable] for rows that can arrive after the records that need them. A record
// whose key is not in the table waits for it. If no row arrives in time, the record goes to
// unmatched. If nothing reads that stream, the record is dropped, counted and logged.
//
//	deliveries, unknown := orders.JoinTableWithin("waiting-orders", customers, time.Minute, Order.To)
//
// A record waits until the event time of the task has advanced by more than wait, or until wait has
// passed on the clock and the app has processed the input of that time. So waiting ends without
// further input, but not because the app was stopped or is behind.
//
// The records of a key keep their order, timestamps and headers. name is the name of the store for
// waiting records, which stay on disk however many there are. Its changelog is <app>-<name>-changelog.
// Records without a key are unmatched at once. Records without a value are dropped and counted.
func (s *Stream[K, V]) JoinTableWithin[T, R any](name string, table *Table[K, T], wait time.Duration, f func(V, T) R, opts ...StoreOption) (joined *Stream[K, R], unmatched *Stream[K, V]) {
	o := collect(opts)
	in := s.out.stored(name, o)
	op := in.stateful(graph.Node{
		Name: name, Kind: "join-table-within", Types: in.types(), Routing: routedBy(timers.IndexOwner, in.key), Detail: fmt.Sprintf("waits %v", wait), Wait: wait,
		Properties: prop.Properties{
			Role: prop.Step, Keys: prop.ByKey, Emits: prop.Records, Order: prop.TimeOrder, State: prop.Queue, Past: prop.NoPast,
			Holds: prop.HoldsUnmatched, Time: prop.TaskTime, Clock: prop.ClockWhenIdle, Calls: prop.NoCalls,
		},
	}, o, in.backlogStore("queues"))
	in.t.needs(f != nil, name, "join-table-within")
	in.t.complain(name, millisecondsComplaint("time to wait", wait))
	op.node.Enriches = in.joins(table.table, &op.node)
	encodable[K, V](in)
	encodable[K, T](table.table.out)
	spec := &join.WaitingJoin[K, V, T, R]{Input: inputOf[K, V](in, op.policy), Wait: wait, F: f}
	id := op.add(spec.Compile)
	unmatched = &Stream[K, V]{sideOutput[K, V](in, id, "unmatched", prop.SideOutput)}
	spec.Unmatched = unmatched.out.node
	return &Stream[K, R]{results[K, R](in, id)}, unmatched
}

// backlogStore describes a store in which records of the stream wait.
func (s flow) backlogStore(keyFormat string) state.Spec {
	return state.Spec{KeyFormat: keyFormat, ValueFormat: "backlog(" + s.key.Name() + "," + s.value.Name() + ")"}
}
