package topology

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/join"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// JoinWindows defines how far apart in event time two records may be to be joined. [Within] returns
// one. The zero value joins records of the same millisecond. Durations must be whole milliseconds.
type JoinWindows struct{ before, after, grace time.Duration }

// Within joins records whose timestamps differ by at most d.
func Within(d time.Duration) JoinWindows { return JoinWindows{before: d, after: d} }

// Before sets how much earlier the record of the second stream may be.
func (w JoinWindows) Before(d time.Duration) JoinWindows {
	w.before = d
	return w
}

// After sets how much later the record of the second stream may be.
func (w JoinWindows) After(d time.Duration) JoinWindows {
	w.after = d
	return w
}

// Grace sets how far the event time of a record may be behind the greatest one of its input partition.
// The default is 0. Later records are dropped and counted. A deploy can raise or lower the grace, but what was late before stays late.
func (w JoinWindows) Grace(grace time.Duration) JoinWindows {
	w.grace = grace
	return w
}

// describe returns a description such as "from 1m0s before to 1m0s after, grace 10s".
func (w JoinWindows) describe() string {
	return fmt.Sprintf("from %v before to %v after, grace %v", w.before, w.after, w.grace)
}

// expires is graph.Node.Expires: the time at which the partners of a record begin to expire.
func (w JoinWindows) expires(timestamp int64, input int) int64 {
	return timestamp + (max([]time.Duration{w.after, w.before}[input], 0) + w.grace).Milliseconds() + 1
}

// complaint returns what is wrong with the windows, or "".
func (w JoinWindows) complaint() string {
	whole := func(d time.Duration) bool { return d%time.Millisecond == 0 }
	switch {
	case !whole(w.before) || !whole(w.after) || w.before < -w.after:
		return fmt.Sprintf("the window is from %v before to %v after: both must be whole milliseconds, and before plus after not negative", w.before, w.after)
	case w.grace < 0 || !whole(w.grace):
		return fmt.Sprintf("the grace is %v: it must be whole milliseconds, and not negative", w.grace)
	}
	return ""
}

// Join joins each pair of records, one from each stream, that have the same key and lie
// within the windows. The result has the later timestamp of the two, and the headers of the record
// that arrived last.
//
//	paid := orders.Join("paid-orders", payments, topology.Within(time.Hour), Order.Pay)
//
// name is the name of the store that keeps the records while they can find partners. Its changelog
// is <app>-<name>-changelog. The topics of both streams must have the same number of partitions,
// which the app checks at its start. Records without a key or a value are dropped and counted. So are
// those without a partner, as "unmatched", when the store lets go of them.
func (s *Stream[K, V]) Join[B, R any](name string, other *Stream[K, B], within JoinWindows, f func(V, B) R, opts ...StoreOption) *Stream[K, R] {
	return joinStreams(name, "join-streams", s.out, other.out, within, f != nil, join.StreamJoin[K, V, B, R]{Both: f}, opts)
}

// LeftJoin is [Stream.Join] that also emits the records of the first stream that found no
// partner. It emits them when they cannot find one any more, because event time has passed the end
// of their window plus grace. For them found is false, and the value of the second stream is a zero
// value. The result has the timestamp of the record and no headers. Records of the first stream
// without a key never find a partner.
func (s *Stream[K, V]) LeftJoin[B, R any](name string, other *Stream[K, B], within JoinWindows, f func(v V, b B, found bool) R, opts ...StoreOption) *Stream[K, R] {
	var noB B
	return joinStreams(name, "left-join-streams", s.out, other.out, within, f != nil, join.StreamJoin[K, V, B, R]{
		Both:  func(v V, b B) R { return f(v, b, true) },
		OnlyA: func(v V) R { return f(v, noB, false) },
	}, opts)
}

// OuterJoin is [Stream.LeftJoin] that emits the records of both streams that found no
// partner. hasV and hasB report which values exist.
func (s *Stream[K, V]) OuterJoin[B, R any](name string, other *Stream[K, B], within JoinWindows, f func(v V, hasV bool, b B, hasB bool) R, opts ...StoreOption) *Stream[K, R] {
	var noV V
	var noB B
	return joinStreams(name, "outer-join-streams", s.out, other.out, within, f != nil, join.StreamJoin[K, V, B, R]{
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
	spec.Before = within.before.Milliseconds()
	spec.After = within.after.Milliseconds()
	spec.Grace = within.grace.Milliseconds()
	bucket := time.Duration(spec.Bucket()) * time.Millisecond
	types := append(a.types(), stores.ValueTypes("values of the second stream", b.value)...)
	holds := prop.HoldsNothing
	follows := prop.Watermark
	if spec.OnlyA != nil { // each record without a partner is a timer
		holds, follows = prop.HoldsWindows, prop.EventTimers
	}
	op := a.stateful(graph.Node{
		Name: name, Kind: kind, Types: types, Routing: routedBy(stores.TableOwner(state.Window), a.key), Detail: within.describe(),
		Windows: &plan.Windows{Kind: plan.JoinWindows, BeforeMS: spec.Before, AfterMS: spec.After, GraceMS: spec.Grace, OnClose: spec.OnlyA != nil},
		Properties: prop.Properties{
			Role: prop.Step, Keys: prop.ByKey, Emits: prop.Records, Order: prop.TimeOrder, State: prop.FromInputs, Past: prop.InWindows,
			Holds: holds, Time: follows, Clock: prop.NoClock, Calls: prop.NoCalls,
		},
	}, o, state.Spec{
		Kind: state.Window, WindowSize: bucket, Retention: run.Total(bucket, max(within.before, 0), max(within.after, 0), within.grace),
		KeyFormat: a.key.Name(), ValueFormat: "joined(" + a.value.Name() + "," + b.value.Name() + ")",
	})
	spec.Policy = op.policy
	spec.Key = a.key.(Serde[K])
	spec.A = a.value.(Serde[A])
	spec.B = b.value.(Serde[B])
	a.also(b, &op.node)
	encodable[K, A](a)
	encodable[K, B](b)
	op.node.Expires = within.expires
	if behind := spec.Behind(); behind > 0 {
		op.node.Behind = func(eventTime int64) int64 { return eventTime - behind }
	}
	return &Stream[K, R]{results[K, R](a, op.add(spec.Compile))}
}
