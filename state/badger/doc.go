// Package badger implements on-disk state stores on top of Badger, and verifies Badger's files against checksums.
//
// A store keeps its recent rows in an in-memory write buffer. When memory runs low, the store spills: it sorts the
// rows and writes them to a new, immutable Badger database, called a run. An app with 64 partitions and four stateful
// operators has 256 stores, most of which are small and never spill. Such a store needs only the memory for its rows
// and a directory with two or three files. It uses no goroutines, timers or file descriptors.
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
// Spills and restores use Badger's stream writer, which builds tables directly, without a write-ahead log. Most of
// Badger's overhead is per key, so adjacent rows are packed into pages, each stored under a single Badger key
// (page.go).
//
// A lookup tries the runs from newest to oldest. Each run has a key range and a Bloom filter (filter.go), so usually
// only the run that contains the row is searched. A scan merges all runs that overlap its range.
//
// DeleteBefore writes nothing. It raises each run's lower bound, and drops a run once the bound passes the run's last
// key. Window and join keys start with a timestamp, so their runs cover successive time ranges and expire one after
// another.
//
// Runs are merged in the background, to reclaim space and keep reads fast (merge.go). The policy is size-tiered
// compaction:
//
//   - Runs are merged when 16 of them overlap. The threshold drops to 4 if open runs use too much memory, or if a
//     non-expiring store is scanned often, since Bloom filters don't help scans.
//   - For runs that don't overlap, and during a restore, the threshold is 48.
//   - A run is included only if the newer runs together have at least as many rows. Write amplification is therefore
//     logarithmic in the store's size.
//   - A run is also included if the newer runs contain enough deletions to remove half of its rows.
//   - If merges fall behind, writes block at 96 runs.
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
//   - A quarter is reserved for sorting and writing runs. This limits the table size, the rows per spill, and the
//     number of concurrent spills and merges. One spill and one merge are always allowed, and need up to 12 MiB.
//   - Each open run needs about 200 KiB. Its tables and filter are memory-mapped, so they use the page cache rather
//     than the budget.
//   - The write buffers share the remainder, but always get at least an eighth. When they exceed their share, the
//     largest buffer spills, even if its store is idle. Buffers under 1 MiB aren't spilled.
//
// The budget must therefore cover all small stores, plus about 3 MiB per large store. Otherwise the backend exceeds
// it and logs a warning. A larger budget produces larger runs and fewer merges.
//
// Table size also depends on the budget, and ranges from 512 KiB to 4 MiB. Each table is an open, memory-mapped file,
// and Linux allows 65,530 mappings by default (vm.max_map_count). This limits a process to between 32 GiB and 256 GiB
// of runs. The open file limit (ulimit -Hn) must also allow one file per table.
//
// # Checkpoints
//
//	<dir>/LOCK                            locked while the backend is open
//	<dir>/<task>/<store>/checkpoint       see checkpoint.go
//	<dir>/<task>/<store>/*.buffer         the write buffer at the checkpoint
//	<dir>/<task>/<store>/badger/<number>/ a run: a database and its filter
//
// Badger 4.9 opens incomplete databases without an error. It silently ignores tables that have a bad checksum or are
// missing from a truncated MANIFEST. A checkpoint therefore lists every file with its length and CRC-32C, and is
// written only after those files are synced. Three rules ensure that after any crash, a store reopens with exactly
// the rows of its last checkpoint:
//
//   - Run files are immutable, and buffer files are append-only.
//   - A file listed in the checkpoint is removed only after the next checkpoint is on disk.
//   - Opening a store removes all unlisted runs. Their rows are also in the changelog or in listed runs.
//
// A run's files are verified against the checkpoint before Badger opens them. On any mismatch, the backend logs the
// reason, deletes the store's directory, and returns an empty store without a position. Corruption that occurs while
// the store is open is caught by page checksums during a read or merge. The checkpoint is then removed, so the store
// will be empty when it is next opened.
//
// Even a clean Close discards the writes since the last checkpoint, because the changelog can restore them. Keeping
// them would be unsafe: if the broker were restored from a backup, the store could contain rows that the changelog
// had lost, and we couldn't detect it. A store without a changelog can't recover lost writes, so it rewrites its
// checkpoint after each Apply, at the same position.
//
// # Full disks
//
// Badger writes to sparse memory-mapped files. On a full disk, such a write kills the process with SIGBUS. There are
// two safeguards:
//
//   - Free space is checked every few milliseconds. If it drops below Config.ReserveBytes, all stores are closed.
//     They can be reopened once space is available (Backend.Room).
//   - Free space is also checked before each table is written, and a merge is abandoned before it would eat into the
//     reserve.
//
// Table files can't be preallocated, because Badger creates and fills them in one step. If the disk fills up during
// those few milliseconds, the process will still crash.
package badger
