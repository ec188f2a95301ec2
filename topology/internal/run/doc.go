// Package run is the core of the runtime. It connects a sub-topology's operators within one task, without depending
// on any particular operator. Package topology supplies a [Compile] function for each node of the graph, and [New]
// calls these functions to build an [Instance].
//
// An operator is a typed function, a [Sink]. It calls the downstream sinks through an [Outlet], so a record passes
// from one operator to the next without a channel, an allocation or an interface conversion. Here is a complete
// operator:
//
//	func(i *run.Instance, n *graph.Node) any {
//		next, in := run.Next[K, V](i, n), run.NewInlet(i, n, run.Erase(spec))
//		return run.Sink[K, V](func(r *run.Record[K, V]) error {
//			if err := check(r.Value); err != nil {
//				return in.Handle(err, r) // the error policy decides
//			}
//			return next.Send(r)
//		})
//	}
//
// The core handles everything that operators have in common:
//
//   - It reads and writes topics, which is how records enter and leave a task (source.go and sink.go).
//   - It applies error policies, and writes and redrives dead letters (failure.go and redrive.go).
//   - It propagates watermarks ([EventTime]) and fires timers between records ([TimerService]).
//   - It counts and samples records for the console (observe.go).
//   - It identifies the operator and record on which a user function is stuck (locate.go).
//
// To do this, it relies only on the properties that a node declares (package prop), and on the interfaces in
// operator.go. Two more layers build on this package, and each imports only the layers listed before it:
//
//	run/timers, run/stores, run/backlog   building blocks: entries by time, cached tables and windows, waiting records
//	operator/...                          the operators
//
// Comments in these packages often mention a record's turn. That is its position in the deterministic order in which
// a single thread would process all input; see plan.Turn.
//
// Generic code is recompiled for each combination of types in a user's program, so the core works on records whose
// types are erased (erased.go), and only an operator's own function is generic. See docs/contributing/style.md.
package run
