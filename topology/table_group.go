package topology

import (
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/aggregate"
	"github.com/leatlog/leat/topology/internal/operator/tables"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
	"github.com/leatlog/leat/topology/serde"
)

// GroupedTable is a table whose rows are grouped by a new key, ready to be aggregated.
//
// If an aggregation skipped a change, its group would be wrong forever. So an error, or a panic in your function, stops the
// task even if the topology's default policy drops records, and [Topology.Build] rejects such a policy in an aggregation's options.
type GroupedTable[K, V any] struct {
	groupedFlow
	value Serde[V]
}

// groupedFlow is a [GroupedTable] without its type parameters.
type groupedFlow struct {
	// changes carries values of type tables.Change[V].
	changes    flow
	dropsEmpty bool
}

// GroupBy groups the table's rows by the key that f returns for each value:
//
//	residents := customers.GroupBy("by-city", Customer.City).Count("residents")
//
// An aggregation of the groups counts each row once. When a row changes, its old value is removed from its old group, and its
// new value is added to its new group. If f returns a null key, the row belongs to no group.
//
// The operator creates the topic <app>-<name>-repartition, and a store that remembers each row's group and value. The store's
// changelog is <app>-<name>-changelog.
func (t *Table[K, V]) GroupBy[K2 any](name string, f func(V) K2, opts ...RepartitionOption) *GroupedTable[K2, V] {
	t.table.out.t.needs(f != nil, name, "group-table")
	return t.GroupRows(name, func(_ K, v V) (K2, V) { return f(v), v }, opts...)
}

// GroupRows groups the table's rows like [Table.GroupBy], but f also receives the row's key, and returns both the group's key
// and the value to aggregate. Only that value is stored and repartitioned, which saves space if the rows are large:
//
//	balances := customers.GroupRows("by-city", cityAndBalance).Reduce("city-balances", add, subtract)
//
// If f returns a null key or a null value, the row belongs to no group.
func (t *Table[K, V]) GroupRows[K2, V2 any](name string, f func(K, V) (K2, V2), opts ...RepartitionOption) *GroupedTable[K2, V2] {
	return groupTable(t.table.out, name, f, collect(opts))
}

// GroupRows regroups the rows of all keys and windows. See [Table.GroupRows]. Its store keeps rows even after their windows
// have closed, so it grows without bound. Prefer [WindowedTable.Rewindow] or [WindowedTable.Top] where possible.
func (t *WindowedTable[K, V]) GroupRows[K2, V2 any](name string, f func(WindowedKey[K], V) (K2, V2), opts ...RepartitionOption) *GroupedTable[K2, V2] {
	return groupTable(t.table.out, name, f, collect(opts))
}

func groupTable[K, V, K2, V2 any](s flow, name string, f func(K, V) (K2, V2), o *options) *GroupedTable[K2, V2] {
	s.t.needs(f != nil, name, "group-table")
	s.t.checkSerde(name, s.key)
	op, out := results[K2, V2](s, s.node).regroup(graph.Node{Name: name, Kind: graph.GroupBy, Properties: grouping}, o)
	value := out.value.(Serde[V2])
	spec := tables.Grouping[K, V, K2, V2]{Input: inputOf[K, V](s, op.policy), F: f, NewKey: out.key.(Serde[K2]), NewValue: value}
	rows := s.t.withStore(graph.Node{
		Name: name, Kind: "group-table", Inputs: []int{s.node}, DeadLetter: op.policy.DeadLetter,
		Types: append(storedTypes(s.key, value), stores.KeyType("groups", out.key)), Routing: routedBy(stores.TableOwner(state.KeyValue), s.key),
		Rewrite: tables.ContributionValues(value),
		Properties: prop.Properties{
			Role: prop.Step, Keys: prop.ByKeyNewKeys, Emits: prop.Changes, Order: prop.TimeOrder, State: prop.FromInputs, Past: prop.AllPast,
			Holds: prop.HoldsNothing, Time: prop.Timeless, Clock: prop.NoClock, Calls: prop.NoCalls,
		},
	}, o, state.Spec{KeyFormat: s.key.Name(), ValueFormat: spec.Format()})
	rows.Name = s.t.defaultName(name + ".rows")
	rows.Durable = false
	encodable[K, V](s)
	op.node.Inputs = []int{s.t.add(rows, run.Code{Compile: spec.Compile})}
	if op.policy.Skip { // the store already counts the change as sent, so dropping it would leave its group wrong forever
		op.policy = Fail().policy
		op.node.DeadLetter = ""
	}
	out.value = tables.ChangeSerde[V2]{Value: value}
	changes := addRegroup[K2, tables.Change[V2]](op, out, run.Forward[K2, tables.Change[V2]]())
	return &GroupedTable[K2, V2]{groupedFlow{changes: changes}, value}
}

// DropEmpty returns the same groups, but their aggregations delete a group when it loses its last row:
//
//	residents := customers.GroupBy("by-city", Customer.City).DropEmpty().Count("residents")
//
// Outputs then receive a null value, and the group no longer takes up space. If it gets another row, its aggregate starts
// over. Without DropEmpty, the group keeps what is left after all its rows have been subtracted, such as a count of 0.
//
// If you add or remove DropEmpty, the next deploy recomputes the aggregations.
func (g *GroupedTable[K, V]) DropEmpty[_ onUse]() *GroupedTable[K, V] {
	return &GroupedTable[K, V]{groupedFlow{g.changes, true}, g.value}
}

// Count counts the rows in each group, and keeps the counts in a store with the given name. A group that loses its
// last row remains in the table with a count of 0, unless you call [GroupedTable.DropEmpty].
func (g *GroupedTable[K, V]) Count[_ onUse](name string, opts ...StoreOption) *Table[K, int64] {
	step := func(n int64, found bool, r *run.Record[K, tables.Change[V]]) (int64, error) {
		if !found && !r.Value.HasNew {
			return n, aggregate.ErrUnchanged
		}
		n = rowsAfter(n, r.Value.HasOld, r.Value.HasNew)
		if n == 0 && g.dropsEmpty {
			return n, aggregate.ErrDelete
		}
		return n, nil
	}
	counts := aggregator[K, tables.Change[V], int64]{traits: g.traits("count-table", true), serde: serde.Int64, step: step}
	return newTable[K, int64](aggregateByKey(g.changes, name, counts, g.withoutDrops(name, collect(opts))))
}

// rowsAfter returns the number of a group's rows after a change.
func rowsAfter(rows int64, hasOld, hasNew bool) int64 {
	if hasOld && rows > 0 {
		rows--
	}
	if hasNew {
		rows++
	}
	return rows
}

// traits describes an aggregation of the groups. One that drops empty groups has its own kind and fold, so that a deploy
// doesn't give it a store that contains such groups.
func (g *groupedFlow) traits(kind graph.Kind, given bool) traits {
	t := traits{kind: kind, given: given, inPlace: kind == "aggregate-table"}
	if g.dropsEmpty {
		t.kind += "-drop-empty"
		t.fold = string(t.kind)
	}
	return t
}

// Reduce combines the values in each group, and keeps the results in a store with the given name. A group's first
// value becomes its initial result. When a row changes, subtract removes its old value from the result, and add
// includes its new value. Neither function may modify its arguments.
func (g *GroupedTable[K, V]) Reduce[_ onUse](name string, add, subtract func(V, V) V, opts ...StoreOption) *Table[K, V] {
	return g.aggregate(name, "reduce-table", g.value, add != nil && subtract != nil, func(v V, found bool, c *tables.Change[V]) V {
		if c.HasOld && found {
			v = subtract(v, c.Old)
		}
		switch {
		case c.HasNew && found:
			v = add(v, c.New)
		case c.HasNew:
			v = c.New
		}
		return v
	}, collect(opts))
}

// Aggregate folds the values in each group into an aggregate, following the rules of [Grouped.Aggregate]. When a row
// changes, subtract removes its old value from the aggregate, and add includes its new value.
func (g *GroupedTable[K, V]) Aggregate[A any](name string, add, subtract func(A, V) A, opts ...StoreOption) *Table[K, A] {
	return g.aggregate(name, "aggregate-table", serdeOf[A](g.value), add != nil && subtract != nil, func(a A, found bool, c *tables.Change[V]) A {
		if !found {
			a = *new(A)
		}
		if c.HasOld && found {
			a = subtract(a, c.Old)
		}
		if c.HasNew {
			a = add(a, c.New)
		}
		return a
	}, collect(opts))
}

func (g *GroupedTable[K, V]) aggregate[A any](name string, kind graph.Kind, value Serde[A], given bool, f func(A, bool, *tables.Change[V]) A, o *options) *Table[K, A] {
	o = g.withoutDrops(name, o)
	if g.dropsEmpty {
		return newTable[K, A](aggregateAndCount[K](&g.groupedFlow, name, g.traits(kind, given), value, f, o))
	}
	step := func(a A, found bool, r *run.Record[K, tables.Change[V]]) (A, error) {
		if !found && !r.Value.HasNew {
			return a, aggregate.ErrUnchanged // the group has no aggregate to remove the old value from
		}
		return f(a, found, &r.Value), nil
	}
	return newTable[K, A](aggregateByKey(g.changes, name, aggregator[K, tables.Change[V], A]{traits: g.traits(kind, given), serde: value, step: step}, o))
}

// aggregateAndCount adds an aggregation that also counts each group's rows, so that it can delete the empty groups.
//
//go:noinline
func aggregateAndCount[K, V, A any](g *groupedFlow, name string, t traits, value Serde[A], f func(A, bool, *tables.Change[V]) A, o *options) table {
	value = flow{t: g.changes.t, key: g.changes.key, value: value}.stored(name, o).value.(Serde[A])
	o.serdes = nil // these options are about the user's aggregates, and not about their wrappers
	o.migrations = nil
	null := run.NullCheck[A]()
	step := func(a aggregate.Counted[A], found bool, r *run.Record[K, tables.Change[V]]) (aggregate.Counted[A], error) {
		if !found && !r.Value.HasNew {
			return a, aggregate.ErrUnchanged
		}
		a.Rows = rowsAfter(a.Rows, r.Value.HasOld, r.Value.HasNew)
		if a.Rows == 0 {
			return a, aggregate.ErrDelete
		}
		if hasValue := found && !run.IsNull(null, a.Value); hasValue || r.Value.HasNew {
			a.Value = f(a.Value, hasValue, &r.Value)
		}
		return a, nil
	}
	counted := aggregator[K, tables.Change[V], aggregate.Counted[A]]{traits: t, serde: aggregate.NewCountedSerde(value), step: step}
	return resultsOf[K](aggregateByKey(g.changes, name, counted, o), func(a aggregate.Counted[A]) A { return a.Value }, value)
}
