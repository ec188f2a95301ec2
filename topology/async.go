package topology

import (
	"context"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/deferred"
	"github.com/leatlog/leat/topology/internal/run/backlog"
)

// defaultCallsPerTask limits each task's concurrent calls if [Concurrency] isn't set.
const defaultCallsPerTask = 16

// Concurrency limits how many calls [Stream.MapValuesAsync] has in flight in each process. The operator's tasks share
// the limit. Time spent waiting for a free slot doesn't count toward the [CallTimeout]. By default there is no shared
// limit, and each task makes up to 16 concurrent calls.
func Concurrency(calls int) AsyncOption {
	return option(func(o *options) { o.concurrency = &calls })
}

// CallTimeout sets how long a call in [Stream.MapValuesAsync] may take before its context is canceled. It applies to
// each attempt separately, and may exceed the transaction timeout. The default is 30 seconds.
func CallTimeout(d time.Duration) AsyncOption {
	return option(func(o *options) { o.callTimeout = d })
}

// MapValuesAsync transforms each value with a function that may block, such as a call to a remote service. f runs on
// separate goroutines while the task keeps processing and committing.
//
//	scored := payments.MapValuesAsync("scoring", score, topology.Concurrency(64),
//		topology.OnError(topology.Retry(5, time.Second).Then(topology.DeadLetter("unscored"))))
//
// A task handles records with the same key one at a time, so their results stay in order. Records with different keys
// or no key may overtake each other. f must be safe for concurrent use, and must return when its context is canceled.
// Each record's result is emitted exactly once, but f is called again if the task stops before that result is
// committed.
//
// Each task runs up to 16 calls at once, unless you set another limit with [Concurrency]. [Retry] repeats only the
// failed call, which still counts toward its task's limit during the backoff.
//
// Pending records wait in a store with the given name, which is backed by the topic <app>-<name>-changelog. By default,
// a task pauses its input while 256 records are pending. With Concurrency(n), it pauses at 16 × n.
func (s *Stream[K, V]) MapValuesAsync[R any](name string, f func(context.Context, *Record[K, V]) (R, error), opts ...AsyncOption) *Stream[K, R] {
	t, o := s.out.t, collect(append([]AsyncOption{CallTimeout(30 * time.Second)}, opts...))
	concurrency := defaultCallsPerTask
	if o.concurrency != nil {
		concurrency = *o.concurrency
	}
	in := s.out.stored(name, o)
	op := in.stateful(graph.Node{
		Name: name, Kind: "map-values-async", Types: in.types(), Routing: routedBy(backlog.RowOwner, in.key),
		Rewrite: backlog.RowValues(in.value),
		Detail:  fmt.Sprintf("concurrency %d, timeout %v", concurrency, o.callTimeout),
		Properties: prop.Properties{
			Role: prop.Step, Keys: prop.SameKeys, Emits: prop.OneEach, Order: prop.AnyOrder, State: prop.Queue, Past: prop.NoPast,
			Holds: prop.HoldsCalls, Time: prop.Timeless, Clock: prop.NoClock, Calls: prop.ForAnswers,
		},
	}, o, in.backlogStore("sequence"))
	t.needs(f != nil, name, "map-values-async")
	if concurrency < 1 {
		t.mistake(name, "Concurrency is %d: use at least 1", concurrency)
	}
	if o.callTimeout < time.Millisecond {
		t.mistake(name, "CallTimeout is %v: use at least 1ms", o.callTimeout)
	}
	spec := deferred.Async[K, V, R]{
		Input: inputOf[K, V](in, op.policy), Concurrency: concurrency, Shared: o.concurrency != nil, Timeout: o.callTimeout, F: innerCall(f),
	}
	return &Stream[K, R]{results[K, R](in, op.add(spec.Compile))}
}
