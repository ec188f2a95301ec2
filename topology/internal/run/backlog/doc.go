// Package backlog keeps waiting records in a store, so that their offsets can be committed.
//
// A [Backlog] holds a limited number of records, and keeps its queues in memory. [Queues] lives entirely in the
// store, so it has no such limit. Both preserve the order of each key's records, and store each record as a [Row].
package backlog
