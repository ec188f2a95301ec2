// Package checkpoint defines what a task commits along with its offsets, and how that is stored.
//
// An offset tells a restarted task where to read, but that isn't enough to continue with the same results. The task
// also needs to know how far event time had advanced, and which records past the offset it had already processed.
// Kafka stores a short metadata string with each committed offset, and a task keeps its [Checkpoint] there. So the
// checkpoint commits in the same transaction as the offset, the output and the changelogs.
//
// Checkpoints are also how tasks learn about each other. Package progress reads all checkpoints of an app to compute
// watermarks, and to decide whether the app has finished its work.
//
// (The local checkpoint of a state store, which says how much of the changelog is on disk, is unrelated.)
//
// # The life of a checkpoint
//
//  1. At a commit, the task fills in [Task], [Work] and [Input] for each source partition that has changed.
//  2. The worker adds [ChangelogEnds] and [Provenance], and calls [Checkpoint.Encode].
//  3. Whoever fetches committed offsets decodes them right away, usually with plantopic.DecodeOffsets, and passes
//     typed values on.
//
// Three commands rewrite the checkpoints of a stopped app. A reset replaces them. Restoring a savepoint copies records
// to new offsets, and calls [Checkpoint.Translate]. A rescale splits partitions; see split.go.
//
// The writer of an external sink isn't a task, and commits a [Sink] instead.
//
// # Adding a field
//
// The structs are the schema. Encoding, decoding, comparing and printing all follow from them.
//
//  1. Choose the struct by when the value must be rewritten: see [Checkpoint].
//  2. Give the field the next free number in its struct: `cbor:"7,keyasint,omitzero"`. Never reuse a number.
//     Existing checkpoints will decode with the field's zero value, so zero must be a safe default.
//  3. If the field is an int64, say what it measures: `unit:"time"` for milliseconds since the Unix epoch,
//     `unit:"offset"` for an offset in the source topic, and `unit:"number"` for anything else.
//
// The tests will fail if a tag is missing, or if [Checkpoint.Translate] leaves an offset unchanged. A rescale copies
// the new field from each parent partition to its heirs.
//
// Earlier versions of Leat will refuse a checkpoint in which the new field is set. If you change the meaning of an
// existing field, raise the version in codec.go.
package checkpoint
