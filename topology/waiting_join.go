package topology

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/join"
	"github.com/leatlog/leat/topology/internal/run"
)

// JoinTableWithin is [JoinTable] for rows that can arrive after the records that need them. A record
// whose key is not in the table waits for it. If no row arrives in time, the record goes to
// unmatched. If nothing reads that stream, the record is dropped, counted and logged.
//
//	deliveries, unknown := topology.JoinTableWithin("waiting-orders", orders, customers, time.Minute, Order.To)
//
// A record waits until the event time of the task has advanced by more than wait, or until wait has
// passed on the clock and the app has processed the input of that time. So waiting ends without
// further input, but not because the app was stopped or is behind.
//
// The records of a key keep their order, timestamps and headers. name is the name of the store for
// waiting records, which stay on disk however many there are. Its changelog is <app>-<name>-changelog.
// Records without a key are unmatched at once. Records without a value are dropped and counted.
func JoinTableWithin[K, V, T, R any](name string, s *Stream[K, V], table *Table[K, T], wait time.Duration, f func(V, T) R,
	opts ...JoinOption) (joined *Stream[K, R], unmatched *Stream[K, V]) {
	t, o := s.t, collect(opts)
	policy := t.policyOf(name, o)
	n := t.storeNode(name, graph.WaitingJoin, policy, o, flowOf(s).backlogStore("queues"), s.node)
	n.Ordered, n.Detail = true, fmt.Sprintf("waits %v", wait)
	if f == nil {
		t.mistake(name, "the function of this %s is nil", n.Kind)
	}
	t.complain(name, millisecondsComplaint("time to wait", wait))
	t.complain(name, flowOf(s).unwritable())
	mustBeJoinable(table, t, name)
	if table.t == t {
		n.Inputs = append(n.Inputs, table.node)
	}
	spec := &join.WaitingJoin[K, V, T, R]{Input: inputOf(s, policy), Table: table.node, Wait: wait, F: f}
	id := t.add(n, run.Code{Compile: spec.Compile})
	unmatched = sideOutput(t, id, "unmatched", s.key, s.value)
	spec.Unmatched = unmatched.node
	return &Stream[K, R]{t, id, s.key, serdeOf[R](s.value)}, unmatched
}

// backlogStore describes a store in which records of the stream wait.
func (s *flow) backlogStore(keyFormat string) state.Spec {
	return state.Spec{KeyFormat: keyFormat, ValueFormat: "backlog(" + run.NameOf(s.key) + "," + run.NameOf(s.value) + ")"}
}
