package topology

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/join"
	"github.com/leatlog/leat/topology/internal/run"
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
// The default is 0. Later records are dropped and counted.
func (w JoinWindows) Grace(grace time.Duration) JoinWindows {
	w.grace = grace
	return w
}

// String returns a description such as "from 1m0s before to 1m0s after, grace 10s".
func (w JoinWindows) String() string {
	return fmt.Sprintf("from %v before to %v after, grace %v", w.before, w.after, w.grace)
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

// JoinStreams joins each pair of records, one from each stream, that have the same key and lie
// within the windows. The result has the later timestamp of the two, and the headers of the record
// that arrived last.
//
//	paid := topology.JoinStreams("paid-orders", orders, payments, topology.Within(time.Hour), Order.Pay)
//
// name is the name of the store that keeps the records while they can find partners. Its changelog
// is <app>-<name>-changelog. The topics of both streams must have the same number of partitions,
// which the app checks at its start. Records without a key or a value are dropped and counted.
func JoinStreams[K, A, B, R any](name string, a *Stream[K, A], b *Stream[K, B], within JoinWindows, f func(A, B) R, opts ...JoinOption) *Stream[K, R] {
	return joinStreams(name, "join-streams", a, b, within, f != nil, join.StreamJoin[K, A, B, R]{Both: f}, opts)
}

// LeftJoinStreams is [JoinStreams] that also emits the records of the first stream that found no
// partner. It emits them when they cannot find one any more, because event time has passed the end
// of their window plus grace. For them found is false, and the value of the second stream is a zero
// value. The result has the timestamp of the record and no headers. Records of the first stream
// without a key never find a partner.
func LeftJoinStreams[K, A, B, R any](name string, a *Stream[K, A], b *Stream[K, B], within JoinWindows, f func(a A, b B, found bool) R, opts ...JoinOption) *Stream[K, R] {
	var noB B
	return joinStreams(name, "left-join-streams", a, b, within, f != nil, join.StreamJoin[K, A, B, R]{
		Both:  func(a A, b B) R { return f(a, b, true) },
		OnlyA: func(a A) R { return f(a, noB, false) },
	}, opts)
}

// OuterJoinStreams is [LeftJoinStreams] that emits the records of both streams that found no
// partner. hasA and hasB report which values exist.
func OuterJoinStreams[K, A, B, R any](name string, a *Stream[K, A], b *Stream[K, B], within JoinWindows, f func(a A, hasA bool, b B, hasB bool) R, opts ...JoinOption) *Stream[K, R] {
	var noA A
	var noB B
	return joinStreams(name, "outer-join-streams", a, b, within, f != nil, join.StreamJoin[K, A, B, R]{
		Both:  func(a A, b B) R { return f(a, true, b, true) },
		OnlyA: func(a A) R { return f(a, true, noB, false) },
		OnlyB: func(b B) R { return f(noA, false, b, true) },
	}, opts)
}

func joinStreams[K, A, B, R any](name string, kind graph.Kind, a *Stream[K, A], b *Stream[K, B], within JoinWindows, given bool,
	spec join.StreamJoin[K, A, B, R], opts []JoinOption) *Stream[K, R] {
	t, o := a.t, collect(opts)
	if !given {
		t.mistake(name, "the function of this %s is nil", kind)
	}
	t.complain(name, within.complaint())
	t.complain(name, flowOf(a).unwritable())
	if b.value == nil {
		t.complain(name, flowOf(&Stream[K, B]{b.t, b.node, a.key, nil}).unwritable())
	}
	t.complain(name, lossy(b.value))
	spec.Policy, spec.Key, spec.A, spec.B = t.policyOf(name, o), a.key, a.value, b.value
	spec.Before, spec.After, spec.Grace = within.before.Milliseconds(), within.after.Milliseconds(), within.grace.Milliseconds()
	bucket := time.Duration(spec.Bucket()) * time.Millisecond
	n := t.storeNode(name, kind, spec.Policy, o, state.Spec{
		Kind: state.Window, WindowSize: bucket, Retention: run.Total(bucket, max(within.before, 0), max(within.after, 0), within.grace),
		KeyFormat: run.NameOf(a.key), ValueFormat: "joined(" + run.NameOf(a.value) + "," + run.NameOf(b.value) + ")",
	}, a.node)
	n.Ordered, n.Detail = true, within.String()
	n.Windows = &plan.Windows{Kind: "join", BeforeMS: spec.Before, AfterMS: spec.After, GraceMS: spec.Grace, OnClose: kind != "join-streams"}
	n.Final = n.Windows.OnClose
	if b.t == t {
		n.Inputs = append(n.Inputs, b.node)
	} else {
		t.mistake(name, "it joins with a stream of another topology: declare both in one")
	}
	return &Stream[K, R]{t: t, node: t.add(n, run.Code{Compile: spec.Compile}), key: a.key, value: serdeOf[R](a.value)}
}
