package topology

import (
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/join"
	"github.com/leatlog/leat/topology/serde"
)

// JoinTable joins each record of the stream with the value that the table has for its key at that
// moment. A versioned table is looked up at the event time of the record. Records whose key is not
// in the table are left out, and counted as dropped with the reason "unmatched". If no record finds a
// row any more, the app reports a problem.
//
//	priced := orders.JoinTable(prices, Order.WithPrice)
//
// The topics of both must have the same number of partitions, which the app checks at its start. f
// can read the value of the table during the call, but must not keep or change it.
func (s *Stream[K, V]) JoinTable[T, R any](table *Table[K, T], f func(V, T) R, opts ...Option) *Stream[K, R] {
	return s.joinTable(table, "join-table", f != nil, func(v V, of T, _ bool) R { return f(v, of) }, opts)
}

// LeftJoinTable is [Stream.JoinTable] that keeps the records whose key is not in the table. For them found
// is false, and the value of the table is a zero value.
func (s *Stream[K, V]) LeftJoinTable[T, R any](table *Table[K, T], f func(value V, of T, found bool) R, opts ...Option) *Stream[K, R] {
	return s.joinTable(table, "left-join-table", f != nil, f, opts)
}

func (s *Stream[K, V]) joinTable[T, R any](table *Table[K, T], kind graph.Kind, given bool, f func(V, T, bool) R, opts []Option) *Stream[K, R] {
	op := s.out.stateless(pureStep(kind, prop.ByKey, prop.Records), given, opts)
	op.node.Order = prop.TimeOrder // it finds the row of its time
	if s.out.joins(table.table, &op.node) {
		op.node.Lookups = 1
		op.node.Enriches = true
	}
	encodable[K, V](s.out)
	compile := join.JoinTable(inputOf[K, V](s.out, op.policy), kind == "left-join-table", f)
	return &Stream[K, R]{results[K, R](s.out, op.add(compile))}
}

// joins is [flow.also] for a table that the operator looks up.
func (s flow) joins(other table, n *graph.Node) bool {
	other.mustBeJoinable(s.t, n.Name)
	if !s.also(other.out, n) {
		return false
	}
	n.Tables = append(n.Tables, other.out.node)
	return true
}

// mustBeJoinable adds a mistake to top if an operator cannot look the table up.
func (t table) mustBeJoinable(top *Topology, operator string) {
	if t.suppressed {
		top.mistake(operator, "it joins with %q, which holds updates back: join first, and suppress the result", t.out.name())
	}
}

// Join returns the table of the keys that both tables have. Like all computed tables it has
// no store: f runs for each update of either table, and again for each lookup of the result. The
// topics of both must have the same number of partitions, which the app checks at its start. f can
// read its arguments during the call, but must not keep or change them.
func (t *Table[K, V]) Join[B, R any](other *Table[K, B], f func(V, B) R, opts ...Option) *Table[K, R] {
	return t.join(other, "join-tables", f != nil, func(v V, _ bool, b B, _ bool) R { return f(v, b) }, opts)
}

// LeftJoin is [Table.Join] for all keys of t. found reports whether other has the key, too.
func (t *Table[K, V]) LeftJoin[B, R any](other *Table[K, B], f func(v V, b B, found bool) R, opts ...Option) *Table[K, R] {
	return t.join(other, "left-join-tables", f != nil, func(v V, _ bool, b B, found bool) R { return f(v, b, found) }, opts)
}

// OuterJoin is [Table.Join] for the keys that at least one of the tables has. hasV and hasB report which.
func (t *Table[K, V]) OuterJoin[B, R any](other *Table[K, B], f func(v V, hasV bool, b B, hasB bool) R, opts ...Option) *Table[K, R] {
	return t.join(other, "outer-join-tables", f != nil, f, opts)
}

func (t *Table[K, V]) join[B, R any](other *Table[K, B], kind graph.Kind, given bool, f func(V, bool, B, bool) R, opts []Option) *Table[K, R] {
	s := t.table.out
	op := s.stateless(pureStep(kind, prop.ByKey, prop.Rows), given, opts)
	t.table.mustBeJoinable(s.t, op.node.Name)
	op.node.Tables = []int{s.node}
	s.joins(other.table, &op.node)
	encodable[K, V](s)
	encodable[K, B](other.table.out)
	spec := join.TableJoin[K, V, B, R]{NeedA: kind != "outer-join-tables", NeedB: kind == "join-tables", F: f}
	return &Table[K, R]{table{out: results[K, R](s, op.add(spec.Compile))}}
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
func (t *Topology) Global[K, V any](topic Topic[K, V]) *GlobalTable[K, V] {
	t.Declare(topic)
	if !t.globals[topic.Name] {
		t.globals[topic.Name] = true
		t.decodes(topic.Name, topic.Value)
		t.globalTopics = append(t.globalTopics, topic.Name)
		t.recoders[topic.Name] = func(r *serde.Registry) plan.Recoder { return plan.NewRecoder(r, topic.Name, topic.Key, topic.Value) }
	}
	return &GlobalTable[K, V]{t, topic}
}

// JoinGlobal joins each record of the stream with the value that the global table has at that
// moment for the key that key returns for its value. Records whose key is not in the table are left out. Records
// without a value, and those for which key returns null, are dropped and counted. f must not change
// the value of the table.
func (s *Stream[K, V]) JoinGlobal[G, T, R any](table *GlobalTable[G, T], key func(V) G, f func(V, T) R, opts ...Option) *Stream[K, R] {
	return s.joinGlobal(table, "join-global-table", key, f != nil, func(v V, of T, _ bool) R { return f(v, of) }, opts)
}

// LeftJoinGlobal is [Stream.JoinGlobal] that keeps the records whose key is null or not in the table. For
// them found is false, and the value of the table is a zero value.
func (s *Stream[K, V]) LeftJoinGlobal[G, T, R any](table *GlobalTable[G, T], key func(V) G, f func(value V, of T, found bool) R, opts ...Option) *Stream[K, R] {
	return s.joinGlobal(table, "left-join-global-table", key, f != nil, f, opts)
}

func (s *Stream[K, V]) joinGlobal[G, T, R any](table *GlobalTable[G, T], kind graph.Kind, key func(V) G, given bool, f func(V, T, bool) R, opts []Option) *Stream[K, R] {
	topic := table.topic
	op := s.out.stateless(pureStep(kind, prop.SameKeys, prop.Records), given && key != nil, opts)
	op.node.Calls = prop.GlobalLookup
	op.node.Detail = "global table of " + topic.Name
	if table.t != s.out.t {
		s.out.t.mistake(op.node.Name, "it joins with a global table of another topology: declare both in one")
	}
	compile := join.JoinGlobal(inputOf[K, V](s.out, op.policy), topic.Name, topic.Key, topic.Value, kind == "left-join-global-table", key, f)
	return &Stream[K, R]{results[K, R](s.out, op.add(compile))}
}
