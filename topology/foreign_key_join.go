package topology

import (
	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/join"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// JoinForeign joins each row with the row of the other table whose key foreignKey returns, such as each order with its
// customer. The result has the keys of t. It changes when either row changes. The tables can have different numbers of
// partitions. A row whose foreign key is null has no result.
//
//	named := orders.JoinForeign("order-names", customers, Order.CustomerID, Order.WithCustomer)
//
// The join works as in KIP-213. It writes to the internal topics
// <app>-<name>-subscriptions-repartition and <app>-<name>-responses-repartition, and keeps the
// stores <name> and <name>-subscriptions. After a foreign key has changed, the table still has the
// old result until the answer arrives, but a lookup finds nothing.
func (t *Table[K, V]) JoinForeign[FK, B, R any](name string, other *Table[FK, B], foreignKey func(V) FK, f func(V, B) R, opts ...StoreOption) *Table[K, R] {
	return joinForeign[K](name, "join-foreign", t.table, other.table, foreignKey, f != nil, func(v V, b B, _ bool) R { return f(v, b) }, opts)
}

// LeftJoinForeign is [Table.JoinForeign] that keeps all rows of t. found reports whether other has the foreign key.
func (t *Table[K, V]) LeftJoinForeign[FK, B, R any](name string, other *Table[FK, B], foreignKey func(V) FK, f func(v V, b B, found bool) R, opts ...StoreOption) *Table[K, R] {
	return joinForeign[K](name, "left-join-foreign", t.table, other.table, foreignKey, f != nil, f, opts)
}

func joinForeign[K, A, FK, B, R any](name string, kind graph.Kind, first, second table, foreignKey func(A) FK, given bool,
	f func(A, B, bool) R, opts []StoreOption) *Table[K, R] {
	t, o := first.out.t, collect(opts)
	a, b := first.out, second.out
	t.needs(given && foreignKey != nil, name, kind)
	t.checkSerde(name, a.key)
	t.settleSerdes(name, o, &b.key, &b.value)
	first.mustBeJoinable(t, name)
	second.mustBeJoinable(t, name)
	policy := t.policyOf(name, o)
	spec := &join.ForeignJoin[K, A, FK, B, R]{
		Policy: policy, Name: name, A: a.node, B: b.node, Key: a.key.(Serde[K]), Foreign: b.key.(Serde[FK]), Value: b.value.(Serde[B]),
		ForeignKey: foreignKey, Left: kind == "left-join-foreign", F: f,
	}
	side := prop.Properties{
		Role: prop.Step, Keys: prop.ByKey, Emits: prop.Records, Order: prop.ArrivalOrder, State: prop.FromInputs, Past: prop.AllPast,
		Holds: prop.HoldsNothing, Time: prop.Timeless, Clock: prop.NoClock, Calls: prop.NoCalls, Needs: prop.Transactions,
	}
	rows := graph.Node{Name: name, Kind: kind, Properties: side, Durable: true, Inputs: []int{a.node}, DeadLetter: policy.DeadLetter,
		Store: &state.Spec{Name: name, InMemory: o.inMemory, KeyFormat: a.key.Name(), ValueFormat: "foreign-row(" + b.value.Name() + ")"}}
	subscribers := graph.Node{Name: t.defaultName(name + ".subscribers"), Kind: "subscribers", Properties: side, StoreSuffix: "-subscriptions",
		Store: &state.Spec{Name: name + "-subscriptions", InMemory: o.inMemory, KeyFormat: "foreign-key(" + b.key.Name() + "," + a.key.Name() + ")", ValueFormat: "none"}}
	requests := graph.Node{Name: name + "-subscriptions", Kind: graph.GroupBy, Properties: grouping, Durable: true, DeadLetter: policy.DeadLetter}
	answers := graph.Node{Name: name + "-responses", Kind: graph.GroupBy, Properties: grouping, Durable: true, DeadLetter: policy.DeadLetter}
	foreignKeys := stores.KeyType("foreign keys", b.key)
	rows.Types, requests.Types = append(storedTypes(a.key, b.value), foreignKeys), []plan.StoredType{stores.KeyType("keys", a.key), foreignKeys}
	answers.Types, subscribers.Types = rows.Types, requests.Types
	if o.formerly != nil {
		t.formerly(&rows, *o.formerly)
		t.formerly(&subscribers, *o.formerly+"-subscriptions")
		t.formerly(&requests, *o.formerly+"-subscriptions")
		t.formerly(&answers, *o.formerly+"-responses")
	}
	rows.Routing, subscribers.Routing = routedBy(stores.TableOwner(state.KeyValue), a.key), routedBy(stores.SizedKey, b.key)
	left := t.add(rows, run.Code{Compile: spec.Rows})
	requests.Inputs = []int{left}
	subscribers.Inputs = []int{t.add(requests, spec.Subscriptions())}
	a.also(b, &subscribers)
	answers.Inputs = []int{t.add(subscribers, run.Code{Compile: spec.Subscribers})}
	answered := t.add(answers, spec.Responses())
	spec.Node = t.add(graph.Node{Name: t.defaultName(name + ".result"), Kind: "join-foreign-result", Properties: prop.Pure(prop.Step, prop.ByKey, prop.Rows),
		Optional: true, // like the results of all operators with a store
		Inputs:   []int{answered, a.node, left}, Lookups: 2}, run.Code{Compile: spec.Result})
	return &Table[K, R]{table{out: results[K, R](a, spec.Node)}}
}
