// Package worker is the stream engine. A [Worker] runs some of an app's tasks, commits them together, and rolls them
// back to their last commit when something fails.
//
// Apps (package runner), replays, package streamtest and the simulator all run this same code, so tests exercise the
// real engine. That is possible because a worker has no goroutine, clock or socket of its own. Its owner supplies
// them through a [Host] and a [Cluster], and runs the loop:
//
//	for {
//		// Apply what the group has decided: w.Open, w.Revoke, w.Lose or w.Stop.
//		// Arrange for w.Yield to be called at w.NextCommit().
//		worked, err := w.Step(ctx)
//		if err != nil {
//			// The app cannot continue. Call w.Stop.
//		}
//		if !worked {
//			// Sleep until w.Idle(), or until records arrive or a job or call returns.
//		}
//	}
//
// Cluster methods may block. Slow work for a single task, such as writing a restored store to disk, runs as a
// background [Job] so that the other tasks can continue.
//
// # The life of a task
//
//	opening     A job looks up the committed offsets, then the changelogs' end offsets, and opens the stores.
//	restoring   The stores read their changelogs up to those end offsets.
//	running     The task processes records in time slices. A time slice ends when a commit is due, or after 4,096
//	            records. A task that sorts a repartition topic gets through twice as many, to keep up with its writers.
//
// Offsets and state must come from the same commit, even if the task's previous owner is still running. The offset
// lookup blocks while that owner has offsets pending in a transaction, and the group rejects any offsets it sends
// later. So the lookup always finds the previous owner's final commit.
//
// That commit's changelog records were acknowledged before its transaction ended, so they are below the high
// watermark. A restore therefore reads up to the high watermark rather than the last stable offset, which another
// open transaction could hold back. A deposed leader can report a stale high watermark; changelog_ends.go explains
// how tasks detect that.
//
// # Commits
//
// All of a worker's tasks share one producer and one transaction. The worker commits when its tasks run out of work
// or when the commit interval expires, but may wait longer during a backlog (pace.go). A commit has five steps:
//
//  1. Each task flushes its caches, which appends output and changelog records to the producer.
//  2. The producer waits until all in-sync replicas have these records.
//  3. The producer adds the source offsets to the transaction. The group checks that this process is still a member.
//  4. The producer ends the transaction. This is the moment at which everything takes effect.
//  5. The stores apply the writes that they have buffered since the last commit.
//
// If callers are waiting for the commit, step 3 overlaps step 2 or precedes it, and the replies are sent after step 5
// (replies.go).
//
// Three invariants follow:
//
//   - A store is never ahead of its committed changelog, because step 5 comes last. So a crash never invalidates a
//     store.
//   - A transaction contains exactly the effects of the records whose offsets it commits. Nothing is processed
//     between steps 1 and 5. If a task leaves with uncommitted changes, the worker aborts the whole transaction.
//   - After an abort, every task's position, caches and stores return to the last commit.
//
// We rejected one producer per task, which Kafka Streams used before KIP-447. It would confine a failure to one task.
// But each task would need its own transaction ten times a second, with its own markers and small batches, so the
// cost would grow with the number of partitions instead of the number of workers.
//
// Without transactions, step 3 commits the offsets directly and there is no step 4. Output can't be aborted, so a
// task that returns to its last commit writes some output twice. Such tasks have no stores, see
// [plan.Physical.CheckAtLeastOnce].
//
// # Failures
//
// A worker is in one of five states. Deferring, Searching and SendingSingly each add a precaution to the state above.
//
//	Normal          Output is sent when a batch is full, or the worker is idle and does not commit early.
//	Deferring       Output is held back until the commit, so that slow functions run outside the transaction.
//	Searching       Operators check each result immediately, instead of when a cache is flushed.
//	SendingSingly   If a topic has refused a batch, its records are sent one at a time.
//	Failed          Nothing runs or commits. The owner stops the app.
//
// A failed task is in one of two states until it recovers:
//
//	isolating     It runs up to the record that failed, and commits. After a pause, it runs that record alone and commits
//	              again. So the error policy counts attempts for this record, and retries repeat no other record.
//	backing off   It doesn't run. Once a pause has passed and the other tasks have committed, it resumes from its last
//	              commit. Otherwise a task that fails often could keep the others from ever committing.
//
// An error is handled by the first matching row of this table. A dash means no change.
//
//	    state                     error                next state      failed task   action
//	1   any                       fenced               -               -             close
//	2   Normal, Deferring         refused batch        Searching       -             rewind
//	3   Searching, SendingSingly  refused batch        SendingSingly   -             rewind
//	4   Normal                    timeout              Deferring       -             reopen
//	5   any                       timeout by a record  -               isolating     reopen
//	6   any                       broken environment   -               -             reopen
//	7   any                       no way to continue   Failed          -             stop
//	8   Normal, Deferring         unknown record       Searching       -             rewind
//	9   any                       failed record        -               isolating     rewind
//	10  any                       failed task          -               backing off   rewind
//
// Row by row:
//
//  1. The group has removed this process, so other processes may already be running its tasks. It must rejoin.
//  2. The cluster refused a batch because of one record, but didn't say which. The new producer fetches the topic's
//     current limits. Each result is then checked against them, so the record fails in its operator, whose error
//     policy applies.
//  3. The limits don't explain the refusal, so only the cluster can identify the record. If it refuses a batch for a
//     topic whose records are already sent singly, row 6 applies.
//  4. The transaction timed out, perhaps because user functions ran while it was open.
//  5. The transaction timed out even though output was deferred, and one record took more than half of the timeout.
//  6. The producer failed, a topic was replaced, or a store is damaged or out of space. Reopening the tasks handles
//     all of these. The worker gives up if three attempts in a row end without a commit.
//  7. An internal topic has lost records, a task can't be opened, or the error is unknown and belongs to no task.
//  8. A flush failed or a function panicked. A cache combines many records, so the worker reprocesses them to find
//     the culprit.
//  9. An operator failed on a record, and its policy is to retry or to fail.
//  10. An operator failed on something else, such as a window's result.
//
// In rows 5, 9 and 10, Config.RestartTask can also decide to stop. A task can alternate between rows 9 and 10, so it
// counts the two kinds of failure separately. Otherwise neither retry limit would ever be reached.
//
// Every action except stop aborts the transaction, by replacing the producer:
//
//	rewind   All tasks discard their work since the last commit, and keep their stores open.
//	reopen   All tasks are closed and reopened. They read their offsets from the cluster, so this works even if the
//	         outcome of the last commit is unknown.
//	close    All tasks are closed.
//
// A task that fails during startup can't rewind. If it has written nothing, only that task is reopened.
//
// The worker returns to Normal only after a commit. It leaves Deferring once its functions have been fast for a
// minute. It leaves Searching and SendingSingly after 30 seconds, provided that no task is isolating a record.
package worker
