// Package transition is the state machine that takes an app from one generation to the next. A deploy, a reset, a
// restore, a rescale and a prune are all operations of this machine. It is pure: callers provide its [Log], and do the
// work of each phase.
//
// # The record
//
// An app has one [Record], which names the program that may write and has at most one [Operation]. The record is only
// ever replaced by compare-and-swap. That is the fence. A participant may be frozen for an hour just before it commits,
// but if anybody has abandoned its operation meanwhile, the commit fails.
//
// # Phases
//
//	deploy                     Drain <-> Hold -> Sealed -> commit
//	rescale by a deploy        Drain <-> Hold -----------> commit -> Finish
//	reset, restore, move                 Hold -----------> commit -> Finish
//	rescale in place, conversion         Hold -----------> commit -> Finish
//	prune                                                  commit -> Finish
//	save                                 Pause
//
// A deploy skips Drain if the previous generation has no process, and Sealed if it rebuilds nothing. Preparations such
// as a rebuild come before all of this. They change nothing that the app uses, so they need no phase.
//
// If a drain ends at offsets that don't suit the rebuild, the owner enters Drain again with [Operation.Targets].
//
// Some checks need a held app, but a refusal at the handover would come after a rollout has begun to stop old processes. So
// a candidate can first ask for a rehearsal: a deploy that needs no majority, and ends instead of committing.
//
// A save commits nothing, and only asks the processes to pause. Its owner joins the app's group meanwhile, so the
// processes notice if it dies. See [BeginPause].
//
// # Invariants
//
//  1. Only the processes of [Record.Program] receive tasks, and none do while the app is held. The leader of the
//     consumer group ensures that: it reads the record after all members have joined. See [TakeCensus].
//  2. An owner first records Hold, then sees that no member has a task, and only then reads the offsets on which it
//     bases its decision. A process that has dropped out of the group can't commit offsets (KIP-447). So the offsets
//     stay as they are until the record changes, and if the record changes, the commit fails.
//  3. Before the commit, an operation changes nothing that the previous generation needs, so anybody may abandon it.
//  4. The commit includes a description of the remaining work, so anybody may finish it.
//
// Safety never depends on time. Deadlines only decide when somebody tries to abandon an operation.
//
// An app's processes run a [Participant], and maintenance commands call [Commit]. The reasons for this design are in
// docs/contributing/decisions/transitions.md.
package transition
