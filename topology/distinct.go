package topology

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/window"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// Distinct passes on the first record of each key at once. It drops and counts other records with
// that key until the time of the input partitions has advanced by within. Duplicates do not extend
// this time, and no record is late.
//
//	unique := payments.Distinct("seen-payments", 24*time.Hour)
//
// name is the name of the store for the keys, whose changelog is <app>-<name>-changelog. Records
// without a key or a value always pass. If the id of a record is in its value, use [Stream.SelectKey] and
// [Stream.Repartition] first.
func (s *Stream[K, V]) Distinct[_ onUse](name string, within time.Duration, opts ...StoreOption) *Stream[K, V] {
	op := s.out.distinct(name, within, collect(opts))
	encodable[K, V](s.out)
	return &Stream[K, V]{s.out.at(op.add(window.Distinct(inputOf[K, V](s.out, op.policy), within.Milliseconds())))}
}

func (s flow) distinct(name string, within time.Duration, o *options) *operator {
	t := s.t
	t.settleSerdes(name, o, &s.key)
	if complaint := millisecondsComplaint("time range", within); complaint != "" {
		t.complain(name, complaint)
		within = time.Millisecond // the store would report it again
	}
	return s.stateful(graph.Node{
		Name: name, Kind: "distinct", Types: []plan.StoredType{stores.KeyType("keys", s.key)}, Routing: routedBy(stores.TableOwner(state.Window), s.key),
		Detail: fmt.Sprintf("within %v", within), Windows: &plan.Windows{Kind: "tumbling", SizeMS: within.Milliseconds()},
		Properties: prop.Properties{
			Role: prop.Step, Keys: prop.ByKey, Emits: prop.Records, Order: prop.TimeOrder, State: prop.FromInputs, Past: prop.OwnResults,
			Holds: prop.HoldsNothing, Time: prop.Watermark, Clock: prop.NoClock, Calls: prop.NoCalls,
		},
	}, o, state.Spec{Kind: state.Window, WindowSize: within, Retention: run.Total(within, within), KeyFormat: s.key.Name(), ValueFormat: "seen"})
}

// millisecondsComplaint returns what is wrong with a span of event time, or "".
func millisecondsComplaint(what string, d time.Duration) string {
	if d >= time.Millisecond && d%time.Millisecond == 0 {
		return ""
	}
	return fmt.Sprintf("the %s is %v: it must be whole milliseconds, at least one", what, d)
}
