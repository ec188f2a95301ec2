// Package worker is the stream engine. A [Worker] runs some tasks of an app, commits them together, and brings them
// back to their last commit when something fails.
//
// There is one engine. Apps (package runner), replays, package streamtest and the simulator all run this code, so a test of
// one of them says something about the others. That is possible because a worker has no goroutine, clock or socket of
// its own. It gets them from its owner, as a [Host] and a [Cluster], and the owner runs the loop:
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
// Methods of the Cluster may block. Everything that can take minutes and concerns one task, such as writing a restored
// store to disk, runs as a [Job] of the Host, so that the other tasks continue.
//
// # The life of a task
//
//	opening     A job looks up the committed offsets, then the ends of the changelogs, and opens the stores.
//	restoring   The stores read their changelogs up to these ends.
//	running     The task processes records in time slices. A time slice ends after 4,096 records, or when a commit is due.
//
// The offsets and the state must belong to the same commit, although the former owner may still be running. The lookup
// of offsets waits while one of its transactions has offsets pending, and the group refuses offsets that it sends later.
// So the lookup finds its last commit. The changelog records of that commit were acknowledged before its transaction
// ended, so they are below the high watermarks. The restores end there, and not at the last stable offsets, which a
// transaction that will be aborted can hold back. A broker that has been replaced as the leader can report an older high
// watermark, so the commit also says how far its changelogs go, see changelog_ends.go.
//
// # Commits
//
// All tasks of a worker share one producer and one transaction. The worker commits when its tasks have nothing more to do, or
// else after the commit interval, or later during a backlog, see pace.go. A commit has five steps:
//
//  1. Each task flushes its caches, which appends output and changelog records to the producer.
//  2. The producer waits until all in-sync replicas have these records.
//  3. It adds the offsets of the sources to the transaction. The group checks that this process is still a member.
//  4. It ends the transaction. This is the moment at which everything takes effect.
//  5. The stores apply the writes that they have kept in memory since the last commit.
//
// If an entity's callers wait for the commit, steps 2 and 3 can overlap, and the replies are sent after step 5 (replies.go).
//
// Three invariants follow:
//
//   - A store is never ahead of its committed changelog, because step 5 comes last. So a crash never invalidates it.
//   - A transaction has all effects of the records before its offsets, and none of later records. Nothing is processed
//     between steps 1 and 5. A task that leaves with uncommitted changes takes the transaction with it: the worker aborts it.
//   - After an abort, no task continues from where it was. Its position, caches and stores all return to the last commit.
//
// The rejected design is one producer for each task, which Kafka Streams used before KIP-447. A failure would then
// concern only one task. But each task would need its own transaction ten times a second, with its own markers and
// small batches, and the cost would grow with the number of partitions instead of the number of processors.
//
// Without transactions, step 3 commits the offsets directly and there is no step 4. Output can't be aborted, so a task
// that returns to its last commit writes some output twice. Such tasks have no stores, see [plan.Physical.CheckAtLeastOnce].
//
// # Failures
//
// A worker is in one of these states. Each of the first four does what the one before it does, and something more.
//
//	Normal          Output is sent when a batch is full, or the worker is idle and does not commit early.
//	Deferring       Output is held back until the commit, so that slow functions run outside of the transaction.
//	Searching       Operators check each result at once, instead of when a cache is flushed.
//	SendingSingly   Each record for a topic that has refused a batch is sent alone.
//	Failed          Nothing runs or commits. The owner stops the app.
//
// A task that has failed is in one of two states until it has recovered:
//
//	isolating     It runs up to the record that failed and commits. After a pause it runs that record alone and commits
//	              again. So the error policy counts attempts for this record, and no other record runs twice.
//	backing off   It does not run. After a pause, and a commit of the other tasks, it continues at its last commit. Without
//	              that commit, a task that fails often could keep the others from ever committing.
//
// An error takes the first row of this table that matches it. A dash means no change.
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
// The reasons:
//
//  1. The group has removed this process, so others may run its tasks by now. It must ask for tasks again.
//  2. The cluster has refused a batch because of one record, and does not say which. The new producer learns the
//     present limits of the topic. With checks of each result, the record then fails in its operator, whose policy applies.
//  3. The limits do not explain the refusal. Only the cluster can tell which record it dislikes. If it refuses a batch
//     for a topic whose records are already sent singly, row 6 applies.
//  4. The transaction has timed out, perhaps because user functions ran while it was open.
//  5. It has timed out although it began late, and one record has taken more than half of the timeout.
//  6. The producer has failed, a topic was replaced, or a store is damaged or has no space. Opening the tasks again
//     cures all of these. After three such errors without a commit in between, the worker gives up.
//  7. An internal topic has lost records, a task cannot be opened, or the error is unknown and belongs to no task.
//  8. A flush has failed or a function has panicked. A cache combines many records, so the worker processes them again
//     to find the one to blame.
//  9. An operator has failed on a record, and its policy is to retry or to fail.
//  10. An operator has failed on something else, for example on the result of a window.
//
// In rows 5, 9 and 10, Config.RestartTask can also decide to stop. A task can alternate between rows 9 and 10, so it
// counts the two kinds of failures separately. Otherwise neither of its retry policies would ever come to an end.
//
// Every action except stop aborts the transaction, by replacing the producer:
//
//	rewind   All tasks discard what they have done since the last commit, and keep their stores open.
//	reopen   All tasks are closed and opened again. This also works if the worker does not know whether its last commit
//	         has succeeded, because the cluster knows.
//	close    All tasks are closed.
//
// A task that fails before it runs cannot rewind. If it has written nothing, only that task is opened again.
//
// The worker returns to Normal after a commit: from Deferring when its functions have been fast for a minute, and from
// the two later states after 30 seconds, as soon as no task is isolating a record.
package worker
