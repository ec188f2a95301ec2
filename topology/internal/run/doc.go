// Package run is the core of the runtime: it connects the operators of a sub-topology in one task, and knows none of them.
// Package topology gives it a [Compile] function for each node of the graph, and [New] calls these to get an [Instance].
//
// An operator is a typed function, a [Sink]. It calls the sinks of its readers through an [Outlet], so a record passes from
// one operator to the next without a channel, an allocation or a conversion to an interface. This is a whole operator:
//
//	func(i *run.Instance, n *graph.Node) any {
//		next, in := run.Next[K, V](i, n), run.NewInlet(i, n, spec)
//		return run.Sink[K, V](func(r *run.Record[K, V]) error {
//			if err := check(r.Value); err != nil {
//				return in.Handle(err, r) // the error policy decides
//			}
//			return next.Send(r)
//		})
//	}
//
// The core does what all operators have in common:
//
//   - It reads and writes topics, which is how records enter and leave a task (source.go and sink.go).
//   - It applies error policies, writes dead letters and processes them again (failure.go and redrive.go).
//   - It passes watermarks from one operator to the next, see [EventTime], and fires timers between records, see [TimerService].
//   - It counts and samples records for the console (observe.go).
//   - It finds the operator and the record on which a function hangs (locate.go).
//
// For that it asks an operator only what its node declares (package prop), and which of the interfaces in operator.go it
// implements. The runtime has two more layers, and each imports only those before it:
//
//	run/timers, run/stores, run/backlog   building blocks: entries by time, cached tables and windows, waiting records
//	operator/...                          the operators
//
// The compiler compiles generic code again for each combination of types in a user's program. So generic code must stay
// small: see docs/contributing/style.md.
package run
