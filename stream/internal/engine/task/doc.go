// Package task runs one partition of a sub-topology. A task takes the records of its source partitions, decides in
// which order they run, passes them through the operators, and says which offsets and checkpoints to commit.
//
// A task has no goroutine, clock or connection. Its owner, a worker, passes in records, time and outputs, so tests and
// simulations can run a task step by step.
//
// # Life cycle
//
// The owner calls:
//
//	Begin            for each source, with its committed offset and checkpoint
//	Start            after all stores are restored
//	Add, Process     for new records, and Punctuate at least once a second
//	Correct          in turns with Process, while a deploy's corrections are pending
//	Prepare          before a commit, to flush the caches
//	Offsets          to learn what to commit
//	Committed        after the commit, to apply the changes to the stores
//	Close            at the end
//
// After an error from Start, Process, Punctuate or Prepare, the task must neither continue nor commit. The owner aborts
// the transaction and calls Rewind, or creates a new task. Isolate then separates the failed record from the others.
//
// # How the next record is chosen
//
// Every record has a turn ([plan.Turn]), which is its position in the app's processing order. Turns are computed from
// the input alone, so a task that runs records by turn gives the same results whatever the timing was. A source is
// ordered if it leads to an operator that depends on this order, such as a join.
//
// Records pass three layers:
//
//		Add ─▶ fetchBuffer ─▶ input ─┐
//		Add ─▶ fetchBuffer ─▶ input ─┼─▶ merge ─▶ operators ─▶ sinks
//		Add ─▶ fetchBuffer ─▶ input ─┘
//
//	 1. A fetchBuffer (buffer.go) holds one partition's fetched records, in offset order.
//	 2. An input (input.go) offers the partition's next record, called its head. It also knows how early the records
//	    that it hasn't seen yet can be. There is one type for each kind of input, and some of them sort.
//	 3. The merge (merge.go) picks the head with the earliest turn. If that head is ordered, it runs only once no ordered
//	    input can still deliver an earlier record.
//
// A quiet partition would make step 3 wait forever. The wait therefore also ends when the cluster's offsets prove that
// no record is on its way (proof.go). If an earlier record is written after that, it runs late and is counted as out of
// order. A head whose lookup would find no row waits longer (miss.go). Where a fetch happens to end never affects the order.
//
// Deadlines on the wall clock wait for earlier records in much the same way, see clock.go.
//
// Package watermark describes event time across all tasks of an app, and package checkpoint describes what a task
// stores with its offsets.
package task
