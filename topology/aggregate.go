package topology

import (
	"cmp"
	"reflect"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/window"
	"github.com/leatlog/leat/topology/serde"
)

// Count counts the records of each key, or of each key and window. name is the name of the store, whose
// changelog is <app>-<name>-changelog. By default it emits the new count of each changed key at every commit:
//
//	views := topology.Count("page-views", byPage)
func Count[R, K, V any](name string, g Grouping[R, K, V], opts ...CountOption) *Table[R, int64] {
	return aggregate(name, "count", g, serde.Int64, true, func(n int64, _ bool, _ *Record[K, V]) (int64, error) {
		return n + 1, nil
	}, func(a, b int64, _ *Record[K, V]) (int64, error) { return a + b, nil }, collect(opts))
}

// Reduce combines the values of each key, or of each key and window, in the order in which they
// arrive. The first value is taken as it is. Sessions that a record joins are combined in the same
// way. name is the name of the store.
//
// f must return a new value and must not change its arguments, because other operators may use the
// same value. Use [Aggregate] to change a value in place.
func Reduce[R, K, V any](name string, g Grouping[R, K, V], f func(V, V) V, opts ...CountOption) *Table[R, V] {
	return ReduceRecord(name, g, ofAggregate[K](f), opts...)
}

// ReduceRecord is [Reduce] for a function of the record that can fail.
func ReduceRecord[R, K, V any](name string, g Grouping[R, K, V], f func(V, *Record[K, V]) (V, error), opts ...CountOption) *Table[R, V] {
	group, _ := g.grouped()
	return aggregate(name, "reduce", g, group.stream.value, f != nil, func(v V, found bool, r *Record[K, V]) (V, error) {
		if !found {
			return r.Value, nil
		}
		return f(v, r)
	}, func(a, b V, r *Record[K, V]) (V, error) {
		return f(a, &Record[K, V]{Key: r.Key, Value: b, Timestamp: r.Timestamp})
	}, collect(opts))
}

// Aggregate combines the values of each key, or of each key and window, into an aggregate, in the
// order in which they arrive. The first aggregate is the zero value, or the result of [Initial].
// name is the name of the store, and value the serde of the aggregates in it. A nil aggregate
// removes the key.
//
//	stats := topology.Aggregate("route-stats", byRoute, serde.JSON[Stats](), Stats.Add)
//
// The aggregate belongs to the operator, which keeps it in a cache between commits. So a pointer
// such as *Sketch is neither copied nor encoded for each record. f can change the aggregate in
// place and return it. It must not keep it elsewhere. The following operators get the same value:
// they can read it during the call, but must not keep or change it. If f fails and [OnError] drops
// the record, f must leave the aggregate unchanged.
func Aggregate[R, K, V, A any](name string, g Grouping[R, K, V], value Serde[A], f func(A, V) A, opts ...AggregateOption) *Table[R, A] {
	return AggregateRecord(name, g, value, ofAggregate[K](f), opts...)
}

// AggregateRecord is [Aggregate] for a function of the record that can fail.
func AggregateRecord[R, K, V, A any](name string, g Grouping[R, K, V], value Serde[A], f func(A, *Record[K, V]) (A, error), opts ...AggregateOption) *Table[R, A] {
	group, _ := g.grouped()
	o := collect(opts)
	initial, merge := initialOf[A](group.stream.t, name, o), mergerOf[A](name, g, o)
	return aggregate(name, "aggregate", g, value, f != nil, func(a A, found bool, r *Record[K, V]) (A, error) {
		if !found {
			a = initial()
		}
		return f(a, r)
	}, merge, o)
}

// initialOf returns the function that creates the first value of an aggregate.
func initialOf[A any](t *Topology, name string, o *options) func() A {
	initial, fits := o.initial.(func() A)
	if o.initial != nil && (!fits || initial == nil) {
		t.mistake(name, "Initial has a %T, but the aggregates are %s: give it a func() %[2]s that is not nil",
			o.initial, reflect.TypeFor[A]())
	}
	if initial == nil {
		return func() (zero A) { return zero }
	}
	return initial
}

// mergerOf returns the function of [Merger], which only sessions need.
func mergerOf[A, R, K, V any](name string, g Grouping[R, K, V], o *options) run.Merger[K, V, A] {
	group, windows := g.grouped()
	t := group.stream.t
	needed := windows != nil && windows.kind == sessionWindows
	merge, fits := o.merger.(func(A, A) A)
	switch {
	case o.merger == nil && needed:
		t.mistake(name, "a record can join two sessions: set the function that combines their aggregates, %s, with Merger", reflect.TypeFor[A]())
	case o.merger == nil:
	case !needed:
		t.mistake(name, "Merger is for sessions: group with Window(Session(...)) first, or remove it")
	case !fits || merge == nil:
		t.mistake(name, "Merger has a %T, but the aggregates are %s: give it a func(%[2]s, %[2]s) %[2]s that is not nil", o.merger, reflect.TypeFor[A]())
	}
	return func(a, b A, _ *Record[K, V]) (A, error) { return merge(a, b), nil }
}

// aggregate adds an aggregation.
func aggregate[R, K, V, A any](name string, kind graph.Kind, g Grouping[R, K, V], value Serde[A], given bool, step run.Step[K, V, A], merge run.Merger[K, V, A], o *options) *Table[R, A] {
	group, windows := g.grouped()
	s := group.stream
	op, timing := flowOf(s).aggregate(name, kind, windows, value, reflect.TypeFor[A](), given, o)
	spec := run.Aggregation[R, K, V, A]{
		Input: inputOf(s, op.policy), Aggregate: value, Windows: timing,
		Step: step, Merge: merge, ResultKey: g.result, OnClose: o.onClose, Mutable: kind == "aggregate",
	}
	compile := func(i *run.Instance, n *graph.Node) any {
		if windows == nil {
			return run.Keyed(spec, i, n)
		}
		return window.Windowed(spec, i, n)
	}
	table := &Table[R, A]{t: s.t, node: op.addCode(run.Code{Compile: compile, Rows: plan.NewRowFormat(s.key, value)}), key: g.resultSerde(), value: value, stored: value}
	if windows != nil {
		table.closesAt = g.closesAt
	}
	return table
}

// aggregate returns an aggregation, and its windows for the runtime. value and valueType describe the aggregates.
func (s *flow) aggregate(name string, kind graph.Kind, windows *Windows, value run.Format, valueType reflect.Type, given bool, o *options) (op *operator, timing run.Windows) {
	t := s.t
	if !given {
		t.mistake(name, "the function of this %s is nil", kind)
	}
	if s.key == nil {
		t.mistake(name, "there is no serde for its keys, of type %s: call WithKeySerde on the stream before it is grouped", s.keyType)
	}
	if value == nil {
		t.mistake(name, "there is no serde for its values, of type %s: this %s needs one, from its argument or from WithValueSerde on the stream before it is grouped",
			valueType, kind)
	}
	t.complain(name, lossy(s.key, value))
	policy := t.policyOf(name, o)
	store := state.Spec{KeyFormat: run.NameOf(s.key), ValueFormat: run.NameOf(value)}
	detail := ""
	var planned *plan.Windows
	switch {
	case windows == nil && (o.onClose || o.retention != 0):
		t.mistake(name, "OnWindowClose and Retention need windows: group with Window first, or remove them")
	case windows == nil:
	case windows.complaint() != "":
		t.mistake(name, "%s", windows.complaint())
	case o.retention != 0 && o.retention < windows.retention():
		t.mistake(name, "the retention is %v: it must be at least %v", o.retention, windows.retentionText())
	default:
		retention := max(o.retention, windows.retention())
		timing, planned, detail = windows.run(retention), windows.plan(o.onClose), windows.String()+", emits on update"
		if o.onClose {
			detail = windows.String() + ", emits on close"
		}
		if idle := t.idleOf(name, s.node, o); idle > 0 {
			timing.Idle, planned.IdleMS = idle, idle
			detail += " or when idle for " + o.idle.String()
		}
		// Without transactions, a commit that closed windows may not complete. After a restart the
		// operator needs the rows of these windows again.
		store.Kind, store.WindowSize, store.Retention = state.Window, windows.size, run.Total(retention, windows.retention())
		if windows.kind == sessionWindows {
			store.Kind, store.WindowSize = state.Session, 0
		}
	}
	n := t.storeNode(name, kind, policy, o, store, s.node)
	n.Final = o.onClose
	n.Windows, n.Detail = planned, cmp.Or(detail, n.Detail)
	return &operator{t, n, policy}, timing
}

// storeNode returns the node of an operator with a store of the same name.
func (t *Topology) storeNode(name string, kind graph.Kind, policy run.Policy, o *options, store state.Spec, inputs ...int) graph.Node {
	store.Name, store.InMemory = name, o.inMemory
	n := graph.Node{Name: name, Kind: kind, Durable: true, ByKey: true, Inputs: inputs, DeadLetter: policy.DeadLetter, Store: &store}
	t.setFormerName(&n, o)
	t.setTTL(&n, o)
	return n
}
