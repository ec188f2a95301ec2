// Package backlog keeps records in a store while they wait, so that their offsets can be committed.
//
// A [Backlog] is for a limited number of records, and has its queues in memory. [Queues] needs no memory for them. Both keep the
// records of a key in order, hold back the watermark while records wait, and store each record as a [Row].
package backlog
