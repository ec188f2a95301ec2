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

// defaultCallsPerTask applies without [Concurrency].
const defaultCallsPerTask = 16

// Concurrency sets how many calls a process makes at the same time. All of the operator's tasks in the
// process share the limit, and waiting for a free slot uses up no [CallTimeout]. Without this option
// there is no shared limit, and each task makes up to 16 calls.
func Concurrency(calls int) AsyncOption {
	return option(func(o *options) { o.concurrency = &calls })
}

// CallTimeout sets the time after which the context of a call ends. It applies to each attempt, and
// may be longer than the transaction timeout. The default is 30 seconds.
func CallTimeout(d time.Duration) AsyncOption {
	return option(func(o *options) { o.callTimeout = d })
}

// MapValuesAsync is [Stream.MapValuesRecord] for a function that waits, such as a call to a service. The
// task continues and commits while f runs on other goroutines.
//
//	scored := payments.MapValuesAsync("scoring", score, topology.Concurrency(64),
//		topology.OnError(topology.Retry(5, time.Second).Then(topology.DeadLetter("unscored"))))
//
// A task calls f for the records of a key one after the other, so their results keep their order.
// Records with different keys, or without a key, overtake each other. f must be safe for concurrent
// use and return when its context ends. With exactly-once each record has one result, but f is
// called again if the task stops before that result is committed.
//
// [Retry] repeats only the failed call, and its own task doesn't use that call's slot during the pause. The
// task stops reading while 16 times as many records as the concurrency have no result. name is the
// name of the store for these records, whose changelog is <app>-<name>-changelog.
func (s *Stream[K, V]) MapValuesAsync[R any](name string, f func(context.Context, *Record[K, V]) (R, error), opts ...AsyncOption) *Stream[K, R] {
	t, o := s.out.t, collect(append([]AsyncOption{CallTimeout(30 * time.Second)}, opts...))
	concurrency := defaultCallsPerTask
	if o.concurrency != nil {
		concurrency = *o.concurrency
	}
	in := s.out.stored(name, o)
	op := in.stateful(graph.Node{
		Name: name, Kind: "map-values-async", Types: in.types(), Routing: routedBy(backlog.RowOwner, in.key),
		Detail: fmt.Sprintf("concurrency %d, timeout %v", concurrency, o.callTimeout),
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
