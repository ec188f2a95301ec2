// Package stores provides the building blocks for stateful operators: typed, cached views of a task's stores.
//
// A store holds only bytes. To count a million records for one key, an operator would have to decode and encode the
// count a million times, and write as many changelog records. Instead, a write-back cache keeps decoded values, and
// writes each at most once per flush.
//
//   - [KeyedTable] holds one value per key, with an optional time to live.
//   - [VersionedTable] holds each key's history of values, by event time.
//   - [WindowCache] holds one value per key and window. Its [EventClock] determines which windows have expired.
//
// Other operators query a table through [Lookup]. [Migrated] converts values stored by an earlier version of the
// program.
//
// The caches themselves aren't generic, so that programs compile faster. Each entry points to a cell that holds the
// typed key and value, and a few typed closures read and update that cell.
package stores
