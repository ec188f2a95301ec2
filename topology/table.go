package topology

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/statekey"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// Table has the latest value of each key. Aggregations, [ToTable] and [ToVersionedTable] return tables with a
// store. Operators on tables return tables that are computed from others.
type Table[K, V any] struct {
	t     *Topology
	node  int
	key   Serde[K]
	value Serde[V]
	// closesAt returns the event time at which the window of a key closes. It is nil if the keys
	// are not windows.
	closesAt func(K) int64
	// suppressed is set if updates are held back, so that the table cannot be looked up.
	suppressed bool
	// versioned is set if the table can be looked up as of a time.
	versioned bool
	// stored is the serde of the values in the table's own store, or nil if it has none. computed
	// returns the rows of a table that is computed from another one.
	stored   Serde[V]
	computed func() (Rows[K, V], error)
}

func (table *Table[K, V]) name() string { return table.t.graph.Nodes[table.node].Name }

// updates returns the stream of the updates without adding an operator.
func (table *Table[K, V]) updates() *Stream[K, V] {
	return &Stream[K, V]{table.t, table.node, table.key, table.value}
}

// Stream returns the updates of the table. By default that is the new value of each changed key, at most once
// for each commit. With [OnWindowClose] it is each result once. The value is null if a key was removed.
func (table *Table[K, V]) Stream() *Stream[K, V] {
	return streamAt(table.updates(), table.t.forward(table.node, "stream", "stream", 0, run.Forward[K, V]()))
}

// WithValueSerde sets the serde for the values. A computed table needs one to pass an internal
// topic or a store.
func (table *Table[K, V]) WithValueSerde(value Serde[V]) *Table[K, V] {
	with := *table
	with.value = value
	return &with
}

// ToTable keeps the latest value of each key of a stream. A null value removes the key. name is the
// name of the store, whose changelog is <app>-<name>-changelog. Records without a key are dropped
// and counted. If an operator before it changed the keys, use [Stream.Repartition] first.
//
// The latest value is the one that arrives last, whatever its timestamp is. [ToVersionedTable] uses
// the timestamps.
func ToTable[K, V any](name string, s *Stream[K, V], opts ...ToTableOption) *Table[K, V] {
	return tableOf(name, "to-table", s, state.Spec{}, run.Table[K, V], collect(opts))
}

// ToVersionedTable keeps the values of each key by their timestamps, as far back as history
// (KIP-889, KIP-914). [JoinTable] and [LeftJoinTable] then find the value that a key had at the
// time of the stream's record, also through [Table.Filter] and [MapTable]. Other operators, and the
// updates of the table, use the latest values. history must be whole milliseconds.
//
// The time of the table is the greatest timestamp of its records. Records that are older than this
// time minus history are dropped and counted as late. A lookup before the history finds the latest
// value if it is as old, or nothing.
func ToVersionedTable[K, V any](name string, s *Stream[K, V], history time.Duration, opts ...TableOption) *Table[K, V] {
	s.t.complain(name, historyComplaint(history))
	table := tableOf(name, "to-versioned-table", s, state.Spec{Kind: state.Versioned, Retention: history}, run.VersionedTable[K, V], collect(opts))
	table.versioned = true
	return table
}

func historyText(history time.Duration) string { return fmt.Sprintf("history %v", history) }

// historyComplaint returns what is wrong with a history, or "".
func historyComplaint(history time.Duration) string {
	return millisecondsComplaint("history", history)
}

func tableOf[K, V any](name string, kind graph.Kind, s *Stream[K, V], store state.Spec, compile func(run.Input[K, V], *run.Instance, *graph.Node) any, o *options) *Table[K, V] {
	t := s.t
	t.complain(name, flowOf(s).unwritable())
	policy := t.policyOf(name, o)
	store.KeyFormat, store.ValueFormat = run.NameOf(s.key), run.NameOf(s.value)
	n := t.storeNode(name, kind, policy, o, store, s.node)
	n.Ordered = true
	if store.Kind == state.Versioned {
		n.Detail = historyText(store.Retention)
	}
	spec := inputOf(s, policy)
	id := t.add(n, run.Code{Compile: func(i *run.Instance, n *graph.Node) any { return compile(spec, i, n) }})
	t.code[id].Rows = plan.NewRowFormat(s.key, s.value)
	return &Table[K, V]{t: t, node: id, key: s.key, value: s.value, stored: s.value}
}

// Filter returns the table with the rows that f accepts. If f stops accepting a row, its key is
// removed. The result of a versioned table is versioned.
func (table *Table[K, V]) Filter(f func(K, V) bool, opts ...StreamOption) *Table[K, V] {
	filtered := transformTable(table, "filter-table", f != nil, func(key K, v V) (V, bool) { return v, f(key, v) }, opts)
	filtered.value = table.value
	return filtered
}

// MapTable returns the table with other values. f runs for each update and again for each lookup.
// The result of a versioned table is versioned.
func MapTable[K, V, R any](table *Table[K, V], f func(K, V) R, opts ...StreamOption) *Table[K, R] {
	return transformTable(table, "map-table", f != nil, func(key K, v V) (R, bool) { return f(key, v), true }, opts)
}

func transformTable[K, V, R any](table *Table[K, V], kind graph.Kind, given bool, f func(K, V) (R, bool), opts []StreamOption) *Table[K, R] {
	updates := table.updates()
	op := flowOf(updates).stateless(graph.Node{Kind: kind}, given, opts)
	id := op.add(run.TransformTable(inputOf(updates, op.policy), table.node, f))
	return &Table[K, R]{
		t: table.t, node: id, key: table.key, closesAt: table.closesAt, suppressed: table.suppressed, versioned: table.versioned,
		computed: func() (Rows[K, R], error) {
			rows, err := table.Rows()
			return statekey.MapRows(rows, f), err
		},
	}
}
