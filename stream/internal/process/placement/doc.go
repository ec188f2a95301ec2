// Package placement stops an app's keyed operators before a record whose key is in the wrong partition. Package keys has the
// rule that identifies such a stray.
//
// # The check
//
// Each source's feed passes its chunks through a [Reader], which judges every record before the task sees the chunk. If a
// record is a stray, the reader keeps the chunk, and the [Guard] holds all of the sub-topology's tasks in this process.
// No operator has seen the record, so error policies don't apply. The tasks continue when `leat app skip` covers the
// record. Otherwise a deploy has to add a repartition, after which the topic needs no check. A [survey] finds the
// other topics that this deploy should cover.
//
// Two verdicts need a search of the topic first. A stray may be a heartbeat without a header, which has copies in all
// partitions. And in a group with one input, a key that defies the hash is a stray only if it is also where the hash puts it.
//
// # Records that other tasks read
//
// Suppose that a customer's row belongs in partition 1, but is in partition 2. Task 1 never reads that row, and would
// publish the customer's orders as unmatched. So a join also depends on the partitions that its task doesn't read.
//
// Each process tracks how far every partition of a join has been checked. A committed offset counts, because its task has
// checked the records before it.
//
// A lookup publishes its result at once. So its reader withholds it until all rows that were written before it have been
// checked, see [clearance]. If the table is quiet, that takes only two snapshots. If it is busy, a [scout] reads the new rows.
//
// Other joins don't wait record by record. A stream join declares a record unmatched only after its grace period, and a join
// of tables corrects its results once the row arrives. But the task with the stray may have a backlog, or be restoring, or
// belong to a process that has died.
//
// If records stay unchecked for a [checkInterval], the process asks the plan topic whether another process has stopped at a
// stray. If they are records that a join looks up, it also reads them itself, and holds the tasks that might need them
// meanwhile. It does the same before a join's first record. After a long scan, it notes the offsets in the plan topic, so that
// later processes needn't repeat it.
package placement
