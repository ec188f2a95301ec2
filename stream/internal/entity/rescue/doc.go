// Package rescue keeps the last copy of an events topic or a vault that the cluster has lost, and hands it to an export.
// docs/operations/lost-topics.md describes the operator's side.
//
// The package upholds three rules:
//
//  1. A process uses only the topic whose ID is in the catalog, and only an import changes that ID. [CheckStart] refuses
//     to start on any other topic. The [Guard] then pins the ID, so that no task can open or commit with a replacement.
//  2. A running process survives the loss. The Guard halts its workers and standbys, which checkpoints their stores. The
//     process stays in its group, so that an export can find its query port.
//  3. An event leaves a state directory only if the topic has it. [Copies] writes all other events to a file before it
//     clears a store.
//
// # Why readers are reset
//
// An import gives the events new offsets. A reader's position can't be translated, because brokers delete the committed
// offsets along with a topic, and the stores don't keep the order between keys. So [CheckReader] refuses to start an
// app that has read the previous topic until the app has been reset.
//
// # Snapshots of lost events
//
// After an import with accepted losses, a key's snapshot can be ahead of its events. The entity uses a snapshot only if
// the snapshot's last event exists, and otherwise refuses the key's commands. So the app can't record other events with
// the lost versions until a reset has deleted the snapshot.
package rescue
