// Package stores has the building blocks for operators with state: typed, cached views of the stores of a task.
//
// A store has only bytes. To count a million records of one key, an operator would decode and encode the count a million times,
// and write as many changelog records. So a write-back cache keeps decoded values, and writes each at most once for a commit.
//
//   - [KeyedTable] has one value for each key, with an optional time-to-live.
//   - [VersionedTable] has the values of each key by event time.
//   - [WindowCache] has one value for each key and window, and an [EventClock] that says which windows have expired.
//
// Other operators find a table through [Lookup]. [Migrated] converts the values that an earlier version of the program has stored.
//
// The caches themselves aren't generic, so that programs compile faster. Each entry points to a cell that holds the
// typed key and value, and a few typed closures read and update that cell.
package stores
