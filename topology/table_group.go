package topology

import (
	"reflect"

	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/serde"
)

// GroupedTable is a table whose rows are grouped by a new key.
type GroupedTable[K, V any] struct {
	group *Grouped[K, run.Change[V]]
	value Serde[V]
}

// GroupTable groups the rows of a table by the key that f returns, with the value that f returns:
//
//	byCity := topology.GroupTable("by-city", customers, serde.String, serde.Float64, Customer.CityAndBalance)
//	balances := topology.ReduceTable("city-balances", byCity, add, subtract)
//
// An aggregation of the groups counts each row once. When a row changes, its old value is removed
// from its old group, and its new value is added to its new group. A row for which f returns a null
// key or a null value is in no group.
//
// name names the repartition topic, <app>-<name>-repartition, and the store that remembers the
// group and value of each row, whose changelog is <app>-<name>-changelog.
func GroupTable[K, V, K2, V2 any](name string, table *Table[K, V], key Serde[K2], value Serde[V2], f func(K, V) (K2, V2), opts ...RepartitionOption) *GroupedTable[K2, V2] {
	t, o := table.t, collect(opts)
	switch {
	case f == nil:
		t.mistake(name, "the function of this group-table is nil")
	case key == nil:
		t.mistake(name, "the serde of the new key is nil: give it one for %s", reflect.TypeFor[K2]())
	case value == nil:
		t.mistake(name, "the serde of the new value is nil: give it one for %s", reflect.TypeFor[V2]())
	case table.key == nil:
		t.mistake(name, "there is no serde for the keys of the table, of type %s: call WithKeySerde on its stream", reflect.TypeFor[K]())
	}
	t.complain(name, lossy(table.key, key, value))
	policy := t.policyOf(name, o)
	spec := run.TableGrouping[K, V, K2, V2]{Input: inputOf(table.updates(), policy), F: f, NewKey: key, NewValue: value}
	rows := t.storeNode(name, "group-table", policy, o, state.Spec{KeyFormat: run.NameOf(table.key)}, table.node)
	rows.Name, rows.Durable, rows.ChangesKey = t.defaultName(name+".rows"), false, true
	var changes Serde[run.Change[V2]]
	if key != nil && value != nil {
		rows.Store.ValueFormat, changes = spec.Format(), run.ChangeSerde[V2]{Value: value}
	}
	n := graph.Node{Name: name, Kind: graph.GroupBy, Durable: true, ChangesKey: true, Inputs: []int{t.add(rows, run.Code{Compile: spec.Compile})}}
	return &GroupedTable[K2, V2]{&Grouped[K2, run.Change[V2]]{addGroup(t.group(n, o, policy), run.Forward[K2, run.Change[V2]](), key, changes)}, value}
}

// CountTable counts the rows of each group. A group that loses its last row has a count of 0. name
// is the name of the store, whose changelog is <app>-<name>-changelog.
func CountTable[K, V any](name string, g *GroupedTable[K, V], opts ...TableOption) *Table[K, int64] {
	return aggregateTable(name, "count-table", g, serde.Int64, true, func(n int64, _ bool, c *run.Change[V]) int64 {
		if c.HasOld && n > 0 {
			n--
		}
		if c.HasNew {
			n++
		}
		return n
	}, collect(opts))
}

// ReduceTable combines the values of the rows of each group. add adds the value of a row, and
// subtract removes the value that a row had before. The first value of a group is taken as it is.
// Both functions must return a new value and not change their arguments. name is the name of the
// store.
func ReduceTable[K, V any](name string, g *GroupedTable[K, V], add, subtract func(V, V) V, opts ...TableOption) *Table[K, V] {
	return aggregateTable(name, "reduce-table", g, g.value, add != nil && subtract != nil, func(v V, found bool, c *run.Change[V]) V {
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

// AggregateTable combines the values of the rows of each group into an aggregate, like [Aggregate].
// add adds the value of a row, and subtract removes the value that a row had before.
func AggregateTable[K, V, A any](name string, g *GroupedTable[K, V], value Serde[A], add, subtract func(A, V) A, opts ...AggregateTableOption) *Table[K, A] {
	o := collect(opts)
	initial := initialOf[A](g.group.stream.t, name, o)
	return aggregateTable(name, "aggregate-table", g, value, add != nil && subtract != nil, func(a A, found bool, c *run.Change[V]) A {
		if !found {
			a = initial()
		}
		if c.HasOld && found {
			a = subtract(a, c.Old)
		}
		if c.HasNew {
			a = add(a, c.New)
		}
		return a
	}, o)
}

func aggregateTable[K, V, A any](name string, kind graph.Kind, g *GroupedTable[K, V], value Serde[A], given bool, f func(A, bool, *run.Change[V]) A, o *options) *Table[K, A] {
	return aggregate(name, kind, Grouping[K, K, run.Change[V]](g.group), value, given, func(a A, found bool, r *Record[K, run.Change[V]]) (A, error) {
		if !found && !r.Value.HasNew {
			return a, run.ErrUnchanged // the group has no aggregate to remove the old value from
		}
		return f(a, found, &r.Value), nil
	}, nil, o)
}
