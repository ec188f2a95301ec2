package topology

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/internal/engine/statekey"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/tables"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// Table has the latest value of each key. Aggregations, [Stream.ToTable] and [Stream.ToVersionedTable] return tables with a
// store. Operators on tables return tables that are computed from others.
type Table[K, V any] struct{ table table }

// table is a [Table] or a [WindowedTable] without its type parameters.
type table struct {
	// out has the updates.
	out flow
	// windows is nil unless the keys are windows.
	windows *tableWindows
	// suppressed is set if updates are held back, so that the table cannot be looked up.
	suppressed bool
	// versioned is set if the table can be looked up as of a time.
	versioned bool
	// hasStore is set if the store of its node has its rows. For a table that is computed from one other table, computed is
	// a func() (statekey.Rows[K, V], error).
	hasStore bool
	computed any
}

// isFinal reports whether the table emits each row once, when the row's window closes.
func (t table) isFinal() bool { return t.out.t.graph.EmitsFinalRows(t.out.node) }

// Stream returns every update of the table, in the order of time: one for each record that changes a row. The value is null if a
// key was removed. So a filter for the tenth purchase of a customer sees exactly one record.
//
// The table then needs its input in order, and waits for its slowest partition. If you only need the rows, [Table.To] is faster.
func (t *Table[K, V]) Stream() *Stream[K, V] { return &Stream[K, V]{updatesOf[K, V](t.table, false)} }

// To writes the rows of the table to a topic: the new value of each changed key, or null if it was removed. If a key changes several
// times between two commits, it may write only the last value. Declare the topic as [Compacted] to keep the latest value of each
// key in it.
func (t *Table[K, V]) To(topic Topic[K, V], opts ...Option) {
	writeTo(updatesOf[K, V](t.table, true), &topic, opts)
}

// updatesOf returns the updates of a table. skips is set if the last one of each key is enough.
//
//go:noinline
func updatesOf[K, V any](t table, skips bool) flow {
	n := pureStep("stream", prop.SameKeys, prop.Updates)
	n.SkipsUpdates = skips
	return t.out.at(t.out.t.forward(t.out.node, "stream", n, run.Forward[K, V]()))
}

// ToTable keeps the latest value of each key of a stream. A null value removes the key. name is the
// name of the store, whose changelog is <app>-<name>-changelog. Records without a key are dropped
// and counted. If an operator before it changed the keys, use [Stream.Repartition] first.
//
// The latest value is the one that arrives last, whatever its timestamp is. [Stream.ToVersionedTable] uses
// the timestamps.
func (s *Stream[K, V]) ToTable[_ onUse](name string, opts ...TableOption) *Table[K, V] {
	return &Table[K, V]{tableOf(s.out, name, "to-table", state.Spec{}, tables.Table[K, V], collect(opts))}
}

// ToVersionedTable keeps the values of each key by their timestamps, as far back as history (KIP-889, KIP-914).
// [Stream.JoinTable] and [Stream.LeftJoinTable] then find the value that a key had at the time of the stream's record, also
// through [Table.Filter] and [Table.MapValues]. Other operators, and the updates of the table, use the latest values. history
// must be whole milliseconds.
//
// The history counts back from the time of the partition from which the current record was read. An older record of the table is
// dropped and counted as late. An older lookup finds the latest value if that is as old. Otherwise it finds nothing, and the app
// reports how much more history it needs.
//
// A join finds only the versions that have had their turn. If the topic is not in the order of event time, give its source the
// option [Disorder]. Otherwise the app counts and reports the versions that come after a join has needed them.
func (s *Stream[K, V]) ToVersionedTable[_ onUse](name string, history time.Duration, opts ...StoreOption) *Table[K, V] {
	store := state.Spec{Kind: state.Versioned, Retention: history}
	return &Table[K, V]{tableOf(s.out, name, "to-versioned-table", store, tables.Versioned[K, V], collect(opts))}
}

//go:noinline
func tableOf[K, V any](s flow, name string, kind graph.Kind, store state.Spec, compile func(run.Input[K, V], *run.Instance, *graph.Node) any, o *options) table {
	op, rows := s.toTable(name, kind, store, o)
	spec := inputOf[K, V](rows, op.policy)
	encodable[K, V](rows)
	rows.node = op.addCode(run.Code{
		Compile: func(i *run.Instance, n *graph.Node) any { return compile(spec, i, n) },
		Rows:    plan.NewRowFormat(spec.Key, spec.Value),
	})
	encodable[K, V](rows)
	if store.Kind != state.Versioned {
		copyable[K, V](rows)
	}
	return table{out: rows, hasStore: true, versioned: store.Kind == state.Versioned}
}

// toTable returns an operator that keeps the records of s as rows, and the serdes of its store.
func (s flow) toTable(name string, kind graph.Kind, store state.Spec, o *options) (*operator, flow) {
	s = s.stored(name, o)
	s.t.refuseAnyOrder(name, o)
	s.t.checkWindowsFit(name, s.node, s.key)
	store.KeyFormat = s.key.Name()
	store.ValueFormat = s.value.Name()
	op := s.stateful(graph.Node{
		Name: name, Kind: kind, Types: s.types(), Layout: valueRows, Routing: routedBy(stores.TableOwner(store.Kind), s.key),
		Properties: graph.PlainTables,
	}, o, store)
	s.t.setHistory(&op.node)
	return op, s
}

// setHistory checks and describes the history of a node whose store is versioned.
func (t *Topology) setHistory(n *graph.Node) {
	if n.Store.Kind == state.Versioned {
		t.complain(n.Name, millisecondsComplaint("history", n.Store.Retention))
		n.Layout = ""
		n.Detail = fmt.Sprintf("history %v", n.Store.Retention)
		history := n.Store.Retention.Milliseconds()
		n.Expires = func(timestamp int64, _ int) int64 { return timestamp + history + 1 }
	}
}

// Filter returns the table with the rows whose value f accepts. If f stops accepting a row, its key is removed. The result
// has no store: f runs for each update and again for each lookup. The result of a versioned table is versioned.
func (t *Table[K, V]) Filter[_ onUse](f func(V) bool, opts ...Option) *Table[K, V] {
	return &Table[K, V]{transformTable(t.table, "filter-table", f != nil, func(_ K, v V) (V, bool) { return v, f(v) }, opts)}
}

// MapValues returns the table with other values. Like [Table.Filter], it has no store.
func (t *Table[K, V]) MapValues[V2 any](f func(V) V2, opts ...Option) *Table[K, V2] {
	return &Table[K, V2]{transformTable(t.table, "map-table", f != nil, func(_ K, v V) (V2, bool) { return f(v), true }, opts)}
}

// MapRows is [Table.MapValues] and [Table.Filter] in one, for a function that also needs the key. f returns the new value of a
// row, and whether to keep the row.
func (t *Table[K, V]) MapRows[V2 any](f func(K, V) (value V2, keep bool), opts ...Option) *Table[K, V2] {
	return &Table[K, V2]{transformTable(t.table, "map-table", f != nil, f, opts)}
}

//go:noinline
func transformTable[K, V, V2 any](from table, kind graph.Kind, given bool, f func(K, V) (V2, bool), opts []Option) table {
	op := from.out.stateless(pureStep(kind, prop.SameKeys, prop.MappedRows), given, opts)
	to := from
	op.node.Tables = []int{from.out.node}
	op.node.Optional = from.whyNotQueryable() == nil // a query can use the result, also after Build
	to.out = results[K, V2](from.out, op.add(tables.Transform(inputOf[K, V](from.out, op.policy), f, from.isFinal())))
	to.hasStore = false
	to.computed = func() (statekey.Rows[K, V2], error) {
		rows, err := rowsOf[K, V](from)
		return statekey.MapRows(rows, f), err
	}
	return to
}
