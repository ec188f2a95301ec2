package topology

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/join"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// JoinWindows defines how close in event time two records must be for [Stream.Join] to pair them. Create one with
// [Within]. The zero value pairs only records with equal timestamps. Durations must be whole milliseconds.
//
// A deploy that changes the window keeps the join's store. A narrower window applies at once, and a wider one only to
// records whose whole window the store still covers.
type JoinWindows struct {
	before, after time.Duration
	grace         gracePeriod
}

// Within joins records whose timestamps differ by at most d.
func Within(d time.Duration) JoinWindows { return JoinWindows{before: d, after: d} }

// Before sets how much earlier the second stream's record may be than the first stream's.
func (w JoinWindows) Before(d time.Duration) JoinWindows {
	w.before = d
	return w
}

// After sets how much later the second stream's record may be than the first stream's.
func (w JoinWindows) After(d time.Duration) JoinWindows {
	w.after = d
	return w
}

// Grace sets how far a record may lag behind the latest event time in its input partition. Records that lag further
// are dropped and counted as late. The default is ten seconds, as for [Windows.Grace]. It delays only the unmatched
// records of a left or outer join. You can change the grace period in a deploy, but records that were already late stay
// late.
func (w JoinWindows) Grace(grace time.Duration) JoinWindows {
	w.grace = chosenGrace(grace)
	return w
}

// describe returns a description such as "from 1m0s before to 1m0s after, grace 10s".
func (w JoinWindows) describe() string {
	return fmt.Sprintf("from %v before to %v after, grace %v", w.before, w.after, w.grace.length)
}

// complaint returns what is wrong with the windows, or "".
func (w JoinWindows) complaint() string {
	whole := func(d time.Duration) bool { return d%time.Millisecond == 0 }
	if !whole(w.before) || !whole(w.after) || w.before < -w.after {
		return fmt.Sprintf("the window is from %v before to %v after: both must be whole milliseconds, and their sum must not be negative", w.before, w.after)
	}
	return w.grace.complaint()
}

// Join calls f for each pair of records, one from each stream, that have the same key and fall within the join
// window. The result carries the later of the two timestamps, and the headers of the record that arrived last.
//
//	paid := orders.Join("paid-orders", payments, topology.Within(time.Hour), Order.Pay)
//
// Records are kept in a store with the given name for as long as they can still find a match. A record that expires
// without a match is counted as dropped, with the reason "unmatched". Records with a null key or value are dropped
// and counted too.
//
// Both streams' topics must have the same number of partitions, which the app checks at startup.
func (s *Stream[K, V]) Join[B, R any](name string, other *Stream[K, B], within JoinWindows, f func(V, B) R, opts ...StoreOption) *Stream[K, R] {
	return joinStreams(name, plan.InnerJoin, s.out, other.out, within, f != nil, join.StreamJoin[K, V, B, R]{Both: f}, opts)
}

// LeftJoin is like [Stream.Join], but also emits a result for each unmatched record in s. Once event time passes the
// end of the record's window plus the grace period, f is called with a zero b and found set to false. That result
// carries the record's timestamp and no headers. Records in s with a null key are always unmatched.
func (s *Stream[K, V]) LeftJoin[B, R any](name string, other *Stream[K, B], within JoinWindows, f func(v V, b B, found bool) R, opts ...StoreOption) *Stream[K, R] {
	var noB B
	return joinStreams(name, plan.LeftJoin, s.out, other.out, within, f != nil, join.StreamJoin[K, V, B, R]{
		Both:  func(v V, b B) R { return f(v, b, true) },
		OnlyA: func(v V) R { return f(v, noB, false) },
	}, opts)
}

// OuterJoin is like [Stream.LeftJoin], but emits results for the unmatched records in both streams. hasV and hasB
// report which values are present.
func (s *Stream[K, V]) OuterJoin[B, R any](name string, other *Stream[K, B], within JoinWindows, f func(v V, hasV bool, b B, hasB bool) R, opts ...StoreOption) *Stream[K, R] {
	var noV V
	var noB B
	return joinStreams(name, plan.OuterJoin, s.out, other.out, within, f != nil, join.StreamJoin[K, V, B, R]{
		Both:  func(v V, b B) R { return f(v, true, b, true) },
		OnlyA: func(v V) R { return f(v, true, noB, false) },
		OnlyB: func(b B) R { return f(noV, false, b, true) },
	}, opts)
}

func joinStreams[K, A, B, R any](name string, kind graph.Kind, a, b flow, within JoinWindows, given bool, spec join.StreamJoin[K, A, B, R], opts []StoreOption) *Stream[K, R] {
	t, o := a.t, collect(opts)
	t.needs(given, name, kind)
	t.complain(name, within.complaint())
	t.settleSerdes(name, o, &a.key, &a.value, &b.value)
	within.grace = within.grace.orDefaultFor(a, b)
	spec.Before = within.before.Milliseconds()
	spec.After = within.after.Milliseconds()
	spec.Grace = within.grace.length.Milliseconds()
	bucket := time.Duration(spec.Bucket()) * time.Millisecond
	types := append(a.types(), stores.ValueTypes("values of the second stream", b.value)...)
	holds := prop.HoldsNothing
	follows := prop.Watermark
	if spec.OnlyA != nil { // each unmatched record acts as a timer
		holds, follows = prop.HoldsWindows, prop.EventTimers
	}
	op := a.stateful(graph.Node{
		Name: name, Kind: kind, Types: types, Routing: routedBy(stores.TableOwner(state.Window), a.key), Detail: within.describe(),
		Rewrite: join.StreamValues(a.value, b.value),
		Windows: &plan.Windows{Kind: plan.JoinWindows, BeforeMS: spec.Before, AfterMS: spec.After, GraceMS: spec.Grace, OnClose: spec.OnlyA != nil},
		Properties: prop.Properties{
			Role: prop.Step, Keys: prop.ByKey, Emits: prop.Records, Order: prop.TimeOrder, State: prop.FromInputs, Past: prop.InWindows,
			Holds: holds, Time: follows, Clock: prop.NoClock, Calls: prop.NoCalls,
		},
	}, o, state.Spec{
		Kind: state.Window, WindowSize: bucket, Retention: run.Total(bucket, max(within.before, 0), max(within.after, 0), within.grace.length),
		KeyFormat: a.key.Name(), ValueFormat: "joined(" + a.value.Name() + "," + b.value.Name() + ")",
	})
	spec.Policy = op.policy
	spec.Key = a.key.(Serde[K])
	spec.A = a.value.(Serde[A])
	spec.B = b.value.(Serde[B])
	a.also(b, &op.node)
	encodable[K, A](a)
	encodable[K, B](b)
	op.node.Expires = true
	if behind := op.node.Windows.LagMS(string(kind)); behind > 0 {
		op.node.Behind = func(eventTime int64) int64 { return eventTime - behind }
	}
	return &Stream[K, R]{results[K, R](a, op.add(spec.Compile))}
}
