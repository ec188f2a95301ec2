package topology

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/join"
	"github.com/leatlog/leat/topology/internal/run/backlog"
	"github.com/leatlog/leat/topology/internal/run/timers"
)

// JoinTableWithin is like [Stream.JoinTable], but a record whose key isn't in the table waits for the row to arrive.
// If the wait times out, the record goes to the unmatched stream. If nothing reads that stream, the record is
// dropped, counted and logged.
//
//	deliveries, unknown := orders.JoinTableWithin("waiting-orders", customers, time.Minute, Order.To)
//
// A record times out when the task's event time has advanced by more than wait. It also times out when that much
// wall-clock time has passed, provided that the app has processed all input up to that point. Records therefore time
// out even if the input goes quiet, but never just because the app was stopped or lagging.
//
// Waiting records are kept on disk, in a store with the given name. They retain their timestamps, headers and per-key
// order. A record with a null key is unmatched immediately, and a record with a null value is dropped and counted.
func (s *Stream[K, V]) JoinTableWithin[T, R any](name string, table *Table[K, T], wait time.Duration, f func(V, T) R, opts ...StoreOption) (joined *Stream[K, R], unmatched *Stream[K, V]) {
	o := collect(opts)
	in := s.out.stored(name, o)
	op := in.stateful(graph.Node{
		Name: name, Kind: "join-table-within", Types: in.types(), Routing: routedBy(timers.IndexOwner, in.key), Detail: fmt.Sprintf("waits %v", wait), Wait: wait,
		ReadsClock: true,
		Rewrite:    timers.EntryValues(backlog.RowValues(in.value)),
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

// backlogStore describes a store that queues the flow's records.
func (s flow) backlogStore(keyFormat string) state.Spec {
	return state.Spec{KeyFormat: keyFormat, ValueFormat: "backlog(" + s.key.Name() + "," + s.value.Name() + ")"}
}
