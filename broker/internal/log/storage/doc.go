// Package storage stores partitions on disk. A [Log] is one partition: a sequence of record batches
// in segments, which survives any crash. A [Directory] holds the logs of a disk, and a [Committer]
// syncs them in groups.
//
// # Files
//
// The layout and the formats are Kafka's, so Kafka's tools can read the files.
//
//	.lock                                     keeps other processes out
//	.probe                                    written now and then, to notice a hung disk
//	.kafka_cleanshutdown                      exists while the directory is closed cleanly
//	replication-offset-checkpoint             high watermarks, see committed.go
//	journal.0, journal.1                      new records of all logs, while the directory is open
//	<topic>-<partition>/
//	  partition.metadata                      id of the topic
//	  leader-epoch-checkpoint                 start offset of each leader epoch
//	  recovery-point-offset-checkpoint        batches and indexes below are durable
//	  log-start-offset-checkpoint             records below are deleted
//	  cleaner-offset-checkpoint               the log is compacted below
//	  removal-offset-checkpoint               tombstones and markers below may be missing
//	  segments-checkpoint                     sizes of the full segments, see inventory.go
//	  doubtful, incomplete                    what a recovery has found, see doubt.go
//	  00000000000000000042.log                batches from offset 42 on
//	  00000000000000000042.index              offset -> position, sparse
//	  00000000000000000042.timeindex          time -> offset, sparse
//	  00000000000000000042.txnindex           aborted transactions
//	  00000000000000000042.snapshot           idempotent producers before offset 42
//	<topic>-<partition>.<unique>-delete/      a deleted log, about to be removed
//	damaged/<time>/<topic>-<partition>/       the original of a repaired log
//	damaged/journal-<checksum>/               a journal of which a part was invalid
//	truncated/<time>/<topic>-<partition>/     committed records that the leader lacked, see truncated.go
//
// The active segment is preallocated, so that a sync writes no metadata of the file system. Zeros
// follow its last batch, and the sync point (sync_point.go) is at the end of the file. This tail is cut
// off when the segment is full or the log is closed.
//
// # What is durable
//
// Every record below SyncedOffset survives any crash. Only Sync, a [Committer], a new segment and a clean
// close move SyncedOffset, each after an fsync. The order of writes guarantees this:
//
//   - A Committer writes the new records of all logs to the journal and syncs that once (journal.go). The
//     logs are synced before the journal loses the records. After a crash, OpenDirectory copies them from the
//     journal to the logs, and the rest of the recovery finds them as if they had been synced there.
//   - The file of a new segment is created after the segment before it has been synced, with its
//     indexes, producer snapshot and epochs. The name of the new file is synced before the first
//     batch. So a segment with a successor is durable as a whole, and Sync only has to sync the
//     active segment.
//   - The names of a new log become durable with its first sync. So creating a log is cheap, and an
//     acknowledged record always has a file name.
//   - Retention and AdvanceStart store the new start durably before they remove segments, oldest
//     first. TruncateTo and ResetTo remove the newest segment first, and each removal is durable
//     before the next one. So a crash leaves no new gap.
//   - The sync point and the recovery point say what is durable. They are lowered, durably, before
//     data is cut, and raised after a sync.
//
// A failed fsync fences the log and its directory until the process restarts, because the kernel
// may have dropped the data and marked the pages as clean. For the same reason, recovery writes the
// unsynced tail again before it syncs it.
//
// # Torn tail or damage
//
// After a crash, the end of the active segment has any subset of the 4 KiB blocks that were written
// since the last sync. Recovery reads and checks the batches of the last segment from the recovery
// point on. It stops at the first batch that is invalid or does not follow the one before:
//
//   - At or after the last synced position, this is a torn tail, or damage to the last sync. Recovery
//     cuts it off and logs that. The log is doubtful (doubt.go).
//   - Before that position, this is damage: durable data has changed. Recovery cuts nothing. The log
//     opens fenced, Damaged returns a DamageError with file, position and offset, the records before
//     the damage can be read, and only ResetTo makes the log writable again.
//
// The sync point stores the last synced position in a few bytes at the end of the preallocated file.
// It is written after each successful sync, and becomes durable with the next one. After the
// process was killed the sync point is exact, because the page cache survives. After a power failure it
// may be one sync behind, and damage to the last synced batches then looks like a torn tail. The
// sync point is never ahead. In a trimmed segment, the recovery point replaces it. A segment with a
// successor needs neither. Recovery also cuts off any bytes after the last valid batch that are not
// zero, so that no later recovery reads them as batches.
//
// Indexes are caches. The log checks them when it first uses them and at each lookup, and rebuilds
// missing or wrong ones from the segment.
//
// # Costs
//
// An append computes one CRC, makes one pwrite and allocates nothing. A sync is one fdatasync and a
// write of 40 bytes. Through the journal, it is one fdatasync for all logs, but each record is written
// twice. So a log with more than 64 KiB of new records does not use the journal.
// A read is one pread, and usually a second one to find the end. A new segment costs about ten
// file operations while appends wait; with flush=interval or flush=os it also waits for the unsynced
// data of the last one. An idle log has no goroutine, no timer and no open file.
package storage
