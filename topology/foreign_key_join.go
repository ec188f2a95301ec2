package topology

import (
	"reflect"

	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/join"
	"github.com/leatlog/leat/topology/internal/run"
)

// JoinForeign joins each row of table a with the row of table b whose key foreignKey returns, such
// as each order with its customer. The result has the keys of a. It changes when the row of a or
// the row of b changes. The tables can have different numbers of partitions. A row whose foreign
// key is null has no result.
//
//	named := topology.JoinForeign("order-names", orders, customers, Order.CustomerOf, Order.WithCustomer)
//
// The join works as in KIP-213. It writes to the internal topics
// <app>-<name>-subscriptions-repartition and <app>-<name>-responses-repartition, and keeps the
// stores <name> and <name>-subscriptions. After a foreign key has changed, the table still has the
// old result until the answer arrives, but a lookup finds nothing.
func JoinForeign[K, A, FK, B, R any](name string, a *Table[K, A], b *Table[FK, B], foreignKey func(K, A) FK, f func(A, B) R, opts ...ForeignJoinOption) *Table[K, R] {
	return joinForeign(name, "join-foreign", a, b, foreignKey, f != nil, func(a A, b B, _ bool) R { return f(a, b) }, opts)
}

// LeftJoinForeign is [JoinForeign] that keeps all rows of a. found reports whether b has the foreign key.
func LeftJoinForeign[K, A, FK, B, R any](name string, a *Table[K, A], b *Table[FK, B], foreignKey func(K, A) FK, f func(a A, b B, found bool) R, opts ...ForeignJoinOption) *Table[K, R] {
	return joinForeign(name, "left-join-foreign", a, b, foreignKey, f != nil, f, opts)
}

func joinForeign[K, A, FK, B, R any](name string, kind graph.Kind, a *Table[K, A], b *Table[FK, B], foreignKey func(K, A) FK, given bool,
	f func(A, B, bool) R, opts []ForeignJoinOption) *Table[K, R] {
	t, o := a.t, collect(opts)
	if !given || foreignKey == nil {
		t.mistake(name, "a function of this %s is nil", kind)
	}
	switch {
	case a.key == nil:
		t.mistake(name, "there is no serde for the keys of the first table, of type %s: call WithKeySerde on its stream", reflect.TypeFor[K]())
	case b.key == nil:
		t.mistake(name, "there is no serde for the keys of the second table, of type %s: call WithKeySerde on its stream", reflect.TypeFor[FK]())
	case b.value == nil:
		t.mistake(name, "there is no serde for the values of the second table, of type %s: call WithValueSerde on it", reflect.TypeFor[B]())
	}
	t.complain(name, lossy(a.key, b.key, b.value))
	policy := t.policyOf(name, o)
	spec := &join.ForeignJoin[K, A, FK, B, R]{
		Policy: policy, Name: name, A: a.node, B: b.node, Key: a.key, Foreign: b.key, Value: b.value,
		ForeignKey: foreignKey, Left: kind == "left-join-foreign", F: f,
	}
	rows := graph.Node{Name: name, Kind: kind, Durable: true, ByKey: true, Inputs: []int{a.node}, DeadLetter: policy.DeadLetter,
		Store: &state.Spec{Name: name, KeyFormat: run.NameOf(a.key), ValueFormat: "foreign-row(" + run.NameOf(b.value) + ")"}}
	subscribers := graph.Node{Name: t.defaultName(name + ".subscribers"), Kind: "subscribers", ByKey: true,
		Store: &state.Spec{Name: name + "-subscriptions", KeyFormat: "foreign-key(" + run.NameOf(b.key) + "," + run.NameOf(a.key) + ")", ValueFormat: "none"}}
	requests := graph.Node{Name: name + "-subscriptions", Kind: graph.GroupBy, Durable: true, ChangesKey: true, DeadLetter: policy.DeadLetter}
	answers := graph.Node{Name: name + "-responses", Kind: graph.GroupBy, Durable: true, ChangesKey: true, DeadLetter: policy.DeadLetter}
	if o.formerly != nil {
		t.formerly(&rows, *o.formerly)
		t.formerly(&subscribers, *o.formerly+"-subscriptions")
		t.formerly(&requests, *o.formerly+"-subscriptions")
		t.formerly(&answers, *o.formerly+"-responses")
	}
	left := t.add(rows, run.Code{Compile: spec.Rows})
	requests.Inputs = []int{left}
	subscribers.Inputs = []int{t.add(requests, spec.Subscriptions())}
	if b.t == t {
		subscribers.Inputs = append(subscribers.Inputs, b.node)
	}
	answers.Inputs = []int{t.add(subscribers, run.Code{Compile: spec.Subscribers})}
	answered := t.add(answers, spec.Responses())
	spec.Node = t.add(graph.Node{Name: t.defaultName(name + ".result"), Kind: "join-foreign-result", ByKey: true,
		Inputs: []int{answered, a.node, left}, Lookups: 2}, run.Code{Compile: spec.Result})
	mustBeJoinable(a, t, name)
	mustBeJoinable(b, t, name)
	return &Table[K, R]{t: t, node: spec.Node, key: a.key}
}
