// Package badger implements on-disk state stores whose rows are in Badger tables.
//
// A store keeps its recent rows in an in-memory write buffer. When memory runs low, the store spills: it sorts the
// rows and writes them to a new, immutable file, called a run. An app with 64 partitions and four stateful
// operators has 256 stores, most of which are small and never spill. Such a store needs only the memory for its rows
// and a directory with two or three files. No store keeps a file descriptor open.
//
// # The write buffer
//
// Writes go to a hash table (package rowtable), which reads check first. For frequently scanned stores, such as
// window and timer stores, the table also keeps its keys sorted. Rows that expire while still in the buffer never
// reach Badger.
//
// A checkpoint appends the table's new segments to a file, which is read back when the store is reopened (see
// savedBuffer). If the buffer has overflowed since the last checkpoint, its rows would soon be spilled anyway, so the
// checkpoint spills them right away to avoid writing them twice.
//
// # Runs
//
// A run is a sequence of Badger tables in one memory-mapped file (table.go). Most of Badger's overhead is per key, so
// adjacent rows are packed into pages, each stored under a single Badger key (page.go).
//
// A lookup tries the runs from newest to oldest. Each table has a hash index (hash_index.go), which either rules out
// the key or points at its page. So if the page cache holds the indexes, about 6 bytes per row, a lookup usually needs
// one small disk read. A task announces its keys in advance, so that those reads overlap (prefetch.go).
//
// A scan uses Badger's iterators, and merges all runs that overlap its range.
//
// DeleteBefore writes nothing. It raises each run's lower bound, and drops a run once the bound passes the run's last
// key. Window and join keys start with a timestamp, so their runs cover successive time ranges and expire one after
// another.
//
// Runs are merged in the background, to reclaim space and keep reads fast (merge.go). The policy is size-tiered
// compaction:
//
//   - Runs are merged when 16 of them overlap. The threshold drops to 4 if a non-expiring store is scanned often,
//     since hash indexes don't help scans.
//   - For runs that don't overlap, and between a restore's checkpoints, the threshold is 48.
//   - A run is included only if the newer runs together have at least as many rows. Write amplification is therefore
//     logarithmic in the store's size.
//   - A run is also included if the newer runs contain enough deletions to remove half of its rows.
//   - If merges fall behind, writes are slowed down from 96 runs on.
//
// The trade-off is disk space. A frequently updated store grows to twice its live size, or to 16 spills if that is
// more, before all of its runs are merged. The merged run and its inputs then coexist until the next checkpoint.
//
// # Why not one database per store
//
// Badger's memtables and table builders must fit in the memory budget, which makes its first level tiny compared with
// the store. When we let Badger do its own compaction, each row was written 15 to 20 times, and each expired row
// needed a tombstone (see BenchmarkLargeTable and BenchmarkLargeJoin for the workloads). Badger has neither
// size-tiered compaction nor a cheap way to drop a key range. A single database per process would have the same
// costs, and corruption would affect all stores.
//
// # Memory
//
// Config.MemoryBytes is divided as follows (budget.go):
//
//   - A quarter is reserved for sorting and writing runs. This limits the rows per spill, and the
//     number of concurrent spills and merges. One spill and one merge are always allowed, and need up to 14 MiB.
//   - An open run needs about 100 bytes per MiB. Its tables and indexes use the page cache rather than the budget.
//   - The write buffers share the remainder, but always get at least an eighth. When they exceed their share, the
//     largest buffer spills, even if its store is idle. Buffers under 1 MiB aren't spilled.
//
// If that doesn't fit, the backend exceeds its budget and logs a warning. A larger budget produces larger runs and fewer
// merges.
//
// # Checkpoints
//
//	<dir>/LOCK                            locked while the backend is open
//	<dir>/<task>/<store>/checkpoint       see checkpoint.go
//	<dir>/<task>/<store>/*.buffer         the write buffer at the checkpoint
//	<dir>/<task>/<store>/badger/<number>/ a run, see table.go
//
// A checkpoint lists the store's files, and is written only after they are synced. Three rules ensure that after any
// crash, a store reopens with exactly the rows of its last checkpoint:
//
//   - Run files are immutable, and buffer files are append-only.
//   - A file listed in the checkpoint is removed only after the next checkpoint is on disk.
//   - Opening a store removes all unlisted runs. Their rows are also in the changelog or in listed runs.
//
// Even a clean Close discards the writes since the last checkpoint, because the changelog can restore them. Keeping
// them would be unsafe: if the broker were restored from a backup, the store could contain rows that the changelog
// had lost, and we couldn't detect it. A store without a changelog can't recover lost writes, so it rewrites its
// checkpoint after each Apply, at the same position.
//
// # Damage
//
// Opening a store verifies the saved buffer, and each run's size, table of contents and last page. On any mismatch, the
// backend logs the reason, deletes the store's directory, and returns an empty store without a position.
//
// Pages and indexes are verified each time they are read. If one is damaged, the read and all further writes fail with
// state.ErrDamaged. The checkpoint is retired, so the store will be empty when it is next opened.
//
// An event store can be the last copy of its topic. So a damaged one is opened with the rows that are still readable, but
// without a position, and keeps its files until it is cleared (salvage.go).
//
// # Full disks
//
// If the free space drops below Config.ReserveBytes, all stores are closed. They can be reopened once space is available
// (Backend.Room). A merge is abandoned before it would eat into the reserve.
package badger
