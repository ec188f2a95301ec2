// Package offline runs resets, restores, rescales and prunes on a cluster, as operations of package transition. It also
// has the topic operations that they share with other tools, and the [Pause] that a save needs.
//
// # Before the commit
//
// A command reads a [Basis], and then takes as long as it needs to check the change. [Basis.Commit] holds the app,
// verifies that the basis is still the same, and commits. So a refused command writes nothing, and a hold is brief.
//
// # After the commit
//
// Suppose that a reset freezes just before it deletes a changelog. A starting process takes the [Operation] over and
// finishes it. The app creates the changelog again, runs for a day, and stops. Then the reset wakes up. Two rules make it
// harmless:
//
//   - An owner looks up a topic's ID, confirms that it is still the owner, and then deletes the topic by that ID.
//   - An owner writes records and offsets in transactions, under one transactional ID for all of the app's operations.
//     It acquires that ID and then confirms that it is still the owner, so any later owner will fence it. It removes an
//     offset by committing -1, because DeleteOffsets and DeleteGroups can't be fenced.
//
// # What can't be fenced
//
// An owner confirms its ownership before each step, so only the step in which it was frozen can come late.
//
//   - Creating a topic, changing its settings and adding partitions only repeat what the next owner has done. They have
//     an effect if somebody has undone that work since, as when a restore undoes a rescale.
//   - Without transactions, a late step can set the offsets of an app that is stopped at that moment, clear its notes, or
//     repeat records. Such an app has no state.
//   - Without topic IDs (before Kafka 2.8), topics are deleted by name.
//   - A restore of several apps uses the first app's transactional ID, so resetting one of the others doesn't fence it.
package offline
