// Package plan defines the physical plan of a topology, and the contract between operators and tasks.
//
// Package topology compiles a user's program into operators. Package task feeds those operators with records and
// commits their results. Neither imports the other: both depend on this package.
//
// # The physical plan
//
// A [Physical] is an immutable list of sub-topologies. Each [SubTopology] reads some topics ([Source]), writes others
// ([Sink]) and owns some stores. A word count has two sub-topologies, because grouping by word re-keys the records:
//
//	lines ─▶ [0: split] ─▶ repartition topic ─▶ [1: count, with a store] ─▶ counts
//
// Start with physical.go, and continue with:
//
//	topic.go, operator.go        sources, sinks and operators
//	windows.go, calendar.go      window definitions
//	store.go, routing.go         what is in a store, and how a rescale redistributes it
//	names.go, topic_settings.go  how topics are named and created
//	upstream.go                  which sub-topologies feed which
//	schemas.go                   binding a plan to a Schema Registry
//	describe.go, draw.go         the plan as text and as a diagram; json.go has it as JSON
//
// # The contract
//
// A task implements [Context], and passes itself to SubTopology.New to get a [Processor]. From then on the two call
// each other, always on the task's goroutine:
//
//	the task calls   and the processor
//	Process          stamps each record (Context.Advance), runs the operators and writes results (Context.Emit)
//	Punctuate        closes windows and fires timers, according to Context.Watermark and Context.Clock
//	Flush            empties its caches into the stores and sinks, so that the task can commit
//	Close            releases its resources, without flushing
//
// The task decides which record comes next and when to commit, and sees only bytes. The processor knows the user's
// types and functions, and nothing about fetches or transactions.
//
// Start with context.go and processor.go, and continue with:
//
//	turn.go, stamp.go          a record's position in the processing order, and its lateness
//	watermark.go, progress.go  what a task knows about records that are still to come
//	calls.go, agent.go         asynchronous calls, and work without an input record
//	deployment.go              backfills and ranks after a deploy
//	errors.go, drops.go        failures and dropped records
//	observe.go, text.go        statistics and sample records for the console
//
// # Headers
//
// Part of the contract crosses topics, in record headers. These formats are stored, and other apps read some of them:
//
//	time_header.go  stamps and watermarks in repartition topics
//	handover.go     event time in output topics, for downstream apps
//	dead_letter.go  why a record failed, and how to redrive it
//	provisional.go  results of windows that were still open
//	trace.go        trace context
//
// # Related packages
//
// Package watermark explains how turns and watermarks make results deterministic. Package checkpoint defines what a
// task commits with its offsets. Package deploy compares a plan with the one that ran before.
package plan
