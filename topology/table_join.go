package topology

import (
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/join"
)

// JoinTable joins each record of the stream with the value that the table has for its key at that
// moment. A versioned table is looked up at the event time of the record. Records whose key is not
// in the table are left out.
//
//	priced := topology.JoinTable(orders, prices, Order.WithPrice)
//
// The topics of both must have the same number of partitions, which the app checks at its start. f
// can read the value of the table during the call, but must not keep or change it.
func JoinTable[K, V, T, R any](s *Stream[K, V], table *Table[K, T], f func(V, T) R, opts ...StreamOption) *Stream[K, R] {
	return joinTable(s, table, "join-table", f != nil, func(v V, of T, _ bool) R { return f(v, of) }, opts)
}

// LeftJoinTable is [JoinTable] that keeps the records whose key is not in the table. For them found
// is false, and the value of the table is a zero value.
func LeftJoinTable[K, V, T, R any](s *Stream[K, V], table *Table[K, T], f func(value V, of T, found bool) R, opts ...StreamOption) *Stream[K, R] {
	return joinTable(s, table, "left-join-table", f != nil, f, opts)
}

func joinTable[K, V, T, R any](s *Stream[K, V], table *Table[K, T], kind graph.Kind, given bool, f func(V, T, bool) R, opts []StreamOption) *Stream[K, R] {
	n := graph.Node{Kind: kind, ByKey: true, Ordered: true}
	if table.t == s.t {
		n.Inputs, n.Lookups = []int{table.node}, 1
	}
	op := flowOf(s).stateless(n, given, opts)
	id := op.add(join.JoinTable(inputOf(s, op.policy), table.node, kind == "left-join-table", f))
	mustBeJoinable(table, s.t, op.node.Name)
	return &Stream[K, R]{t: s.t, node: id, key: s.key, value: serdeOf[R](s.value)}
}

// mustBeJoinable adds a mistake if an operator cannot look the table up.
func mustBeJoinable[K, V any](table *Table[K, V], t *Topology, operator string) {
	switch {
	case table.t != t:
		t.mistake(operator, "it joins with a table of another topology: declare both in one")
	case table.suppressed:
		t.mistake(operator, "it joins with %q, which holds updates back: join first, and suppress the result", table.name())
	case table.closesAt != nil:
		t.mistake(operator, "it joins with %q, whose keys are windows: only tables whose keys have one value can be joined", table.name())
	}
}

// JoinTables returns the table of the keys that both tables have. Like all computed tables it has
// no store: f runs for each update of either table, and again for each lookup of the result. The
// topics of both must have the same number of partitions, which the app checks at its start. f can
// read its arguments during the call, but must not keep or change them.
func JoinTables[K, A, B, R any](a *Table[K, A], b *Table[K, B], f func(A, B) R, opts ...StreamOption) *Table[K, R] {
	return joinTables(a, b, "join-tables", f != nil, func(a A, _ bool, b B, _ bool) R { return f(a, b) }, opts)
}

// LeftJoinTables returns the table of the keys that a has. found reports whether b has the key, too.
func LeftJoinTables[K, A, B, R any](a *Table[K, A], b *Table[K, B], f func(a A, b B, found bool) R, opts ...StreamOption) *Table[K, R] {
	return joinTables(a, b, "left-join-tables", f != nil, func(a A, _ bool, b B, found bool) R { return f(a, b, found) }, opts)
}

// OuterJoinTables returns the table of the keys that at least one of the tables has. hasA and hasB
// report which.
func OuterJoinTables[K, A, B, R any](a *Table[K, A], b *Table[K, B], f func(a A, hasA bool, b B, hasB bool) R, opts ...StreamOption) *Table[K, R] {
	return joinTables(a, b, "outer-join-tables", f != nil, f, opts)
}

func joinTables[K, A, B, R any](a *Table[K, A], b *Table[K, B], kind graph.Kind, given bool, f func(A, bool, B, bool) R, opts []StreamOption) *Table[K, R] {
	n := graph.Node{Kind: kind, ByKey: true}
	if b.t == a.t {
		n.Inputs = []int{b.node}
	}
	op := flowOf(a.updates()).stateless(n, given, opts)
	id := op.add(join.TableJoin[K, A, B, R]{A: a.node, B: b.node, NeedA: kind != "outer-join-tables", NeedB: kind == "join-tables", F: f}.Compile)
	joined := &Table[K, R]{t: a.t, node: id, key: a.key}
	mustBeJoinable(a, a.t, joined.name())
	mustBeJoinable(b, a.t, joined.name())
	return joined
}

// GlobalTable has the latest value of each key of a topic. Every process of the app has the whole
// table in memory. Use it for small tables that a stream looks up by other keys than its own: a
// join needs no repartition, and the topics can have different numbers of partitions.
type GlobalTable[K, V any] struct {
	t     *Topology
	topic Topic[K, V]
}

// Global returns the table of a whole topic, which must exist. A null value removes its key.
// Records without a key are left out.
//
// Each process reads the topic at its start, before it processes the first record. After that the
// table follows the topic independently of event time, so the result of a join depends on when it
// looks the table up.
func Global[K, V any](t *Topology, topic Topic[K, V]) *GlobalTable[K, V] {
	Declare(t, topic)
	if !t.globals[topic.Name] {
		t.globals[topic.Name] = true
		t.globalTopics = append(t.globalTopics, topic.Name)
	}
	return &GlobalTable[K, V]{t, topic}
}

// JoinGlobal joins each record of the stream with the value that the global table has at that
// moment for the key that key returns. Records whose key is not in the table are left out. Records
// without a value, and those for which key returns null, are dropped and counted. f must not change
// the value of the table.
func JoinGlobal[K, V, G, T, R any](s *Stream[K, V], table *GlobalTable[G, T], key func(K, V) G, f func(V, T) R, opts ...StreamOption) *Stream[K, R] {
	return joinGlobal(s, table, "join-global-table", key, f != nil, func(v V, of T, _ bool) R { return f(v, of) }, opts)
}

// LeftJoinGlobal is [JoinGlobal] that keeps the records whose key is null or not in the table. For
// them found is false, and the value of the table is a zero value.
func LeftJoinGlobal[K, V, G, T, R any](s *Stream[K, V], table *GlobalTable[G, T], key func(K, V) G, f func(value V, of T, found bool) R, opts ...StreamOption) *Stream[K, R] {
	return joinGlobal(s, table, "left-join-global-table", key, f != nil, f, opts)
}

func joinGlobal[K, V, G, T, R any](s *Stream[K, V], table *GlobalTable[G, T], kind graph.Kind, key func(K, V) G, given bool, f func(V, T, bool) R, opts []StreamOption) *Stream[K, R] {
	topic := table.topic
	op := flowOf(s).stateless(graph.Node{Kind: kind, Detail: "global table of " + topic.Name}, given && key != nil, opts)
	id := op.add(join.JoinGlobal(inputOf(s, op.policy), topic.Name, topic.Key, topic.Value, kind == "left-join-global-table", key, f))
	if table.t != s.t {
		s.t.mistake(op.node.Name, "it joins with a global table of another topology: declare both in one")
	}
	return &Stream[K, R]{t: s.t, node: id, key: s.key, value: serdeOf[R](s.value)}
}
