package topology

import (
	"reflect"

	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/tables"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
	"github.com/leatlog/leat/topology/serde"
)

// AnyOrder lets an aggregation or a processor take its records as they arrive.
//
// By default, a function with state gets its records in the order of time, also if they come from several partitions. So it
// waits for the slowest of these. With AnyOrder it waits for none, but if its results depend on the order, they can differ from run
// to run. If you can merge two aggregates, prefer a [Merger]: it promises that order does not matter, and also saves work.
//
// An aggregation keeps its order if an ordered operator looks it up or gets its updates, because that waits for the same records.
func AnyOrder() interface {
	Option
	TableOption
	WindowOption
} {
	return option(func(o *options) { o.anyOrder = true })
}

// Feedback says that the topic of a source gets results of its own records, as a queue of jobs does whose failed jobs return to it.
// [Topology.Build] refuses such a loop without this option. No operator can wait for a record that it may cause itself, so the
// records of this source are processed as they arrive, and their order among other records can differ from run to run.
func Feedback() SourceOption { return option(func(o *options) { o.feedback = true }) }

// setOrder applies [AnyOrder] to an operator whose other properties are complete.
func (t *Topology) setOrder(n *graph.Node, o *options) {
	switch {
	case !o.anyOrder:
	case n.Time == prop.EventTimers, n.Time == prop.TaskTime:
		t.mistake(n.Name, "it has timers or a time-to-live, which need the records in the order of time: remove AnyOrder")
	default:
		n.Order = prop.ArrivalOrder
		n.OutsideOfModel = []string{"AnyOrder"}
	}
}

// refuseAnyOrder adds a mistake if an operator that cannot do without order, or needs none, has got [AnyOrder].
func (t *Topology) refuseAnyOrder(operator string, o *options) {
	if o.anyOrder {
		t.mistake(operator, "AnyOrder is for aggregations and processors: remove it")
	}
}

// encodable gives the compiler the code for a topic with the records of s. An operator calls it for its inputs if it can be
// ordered or has several, because it may have to run in a later stage than they do. See insertStages in package pass.
//
//go:noinline
func encodable[K, V any](s flow) {
	if s, needed := s.forTopic(); needed {
		s.t.code[s.node].Topic = run.NewTopic(inputOf[K, V](s, s.t.policy.policy), nil)
		s.t.keyTypes[s.node] = reflect.TypeFor[K]()
	}
}

// forTopic returns s with the serdes for a topic. It returns false if they would lose data, or if the node has a topic already.
func (s flow) forTopic() (flow, bool) {
	s.value = forState(s.value)
	if s.value == nil || s.t.code[s.node].Topic != nil || serde.Check(s.key) != nil || serde.Check(s.value) != nil {
		return s, false
	}
	s.value = stores.Untagged(s.value)
	s.t.topicTypes[s.node] = s.types()
	return s, true
}

// copyable gives the compiler the code for a copy of a table with a store, whose updates are rows.
//
//go:noinline
func copyable[K, V any](rows flow) {
	encodable[K, V](rows)
	spec := inputOf[K, V](rows, run.Policy{})
	rows.t.code[rows.node].Copy = func(i *run.Instance, n *graph.Node) any { return tables.Table(spec, i, n) }
}
