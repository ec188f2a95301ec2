// Package upgrade converts an app that release 1363a66, afc7905 or 5b39a483 has stored. Package legacy explains why later
// releases need no such step, apart from 656e61fb's rollups (rollups.go) and
// its way of reading standard input (stdin.go).
//
// Their manifests say too little about their operators. So the conversion runs when the program starts, which must have been
// ported with the same names. The converted manifest is the program's description, with the formats and windows of the
// old stores. An ordinary deploy follows, and keeps, migrates or recomputes each store. That is also how a foreign-key join,
// whose rows can't be converted, is recomputed from its tables.
//
// # Steps
//
//  1. [Propose] matches the old stores with the program's (match.go), and tries the conversion of all rows (check.go). It
//     changes nothing, and lists what would be lost.
//  2. [Proposal.Commit] commits the new manifest, as an operation of package transition. It fails while a process is running.
//  3. [Finish] locks the old release out, and records the old offsets. It then completes the entities (entities.go), copies
//     each store to a new changelog (stores.go, rollups.go), copies the unread records of each repartition topic to its end
//     (repartitions.go) and the unread lines of standard input to its source (stdin.go), and commits today's checkpoints (offsets.go).
//
// # Why a kill does no harm
//
// The old changelogs, and the old records in all other topics, stay as they are. The old offsets are in the operation's
// record before they are replaced. So any process can repeat step 3 from its start, and will write the same rows in the same
// order. The app is held until the step is complete, and package offline fences an owner that was frozen. `leat app prune`
// deletes the old changelogs.
package upgrade
