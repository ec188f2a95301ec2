// Package badger keeps state stores in Badger, and verifies Badger's files.
//
// A store keeps its recent rows in a write buffer in memory. When memory is short, it spills them: it sorts them and writes them to
// a new Badger database, which never changes afterwards. Such a database is called a run. An app with 64 partitions and four stores
// has 256 stores, and most of those are small and have no run. Such a store costs its rows and a directory with two or three
// files. It has no goroutine, no timer and no open file.
//
// # The write buffer
//
// Writes go to a hash table (package rowtable), and reads look there first. If a store is scanned often, as those of windows and
// timers are, the table also keeps its keys sorted. Rows that expire while they are in the buffer never reach Badger.
//
// A checkpoint appends the new segments of the table to a file, and the next open reads them back (see savedBuffer). If the buffer
// has overflowed since the last checkpoint, its rows would soon be spilled too. So the checkpoint spills them instead, and they are
// written only once.
//
// # Runs
//
// A run is written with Badger's stream writer, which builds tables directly, without a write-ahead log. Badger's costs are mostly
// per key, so adjacent rows share one of its keys (page.go). A restore writes runs in the same way.
//
// A read tries the runs from the newest to the oldest. Each has a range of keys and a Bloom filter (filter.go), so that usually
// only the run with the row is searched. A scan merges the runs that its range touches.
//
// DeleteBefore writes nothing. It raises the lower bound of each run, and a run is dropped whole when its bound has passed its last
// key. The keys of windows and joins begin with a time, so their runs are segments of time that expire one after the other.
//
// Runs are merged in the background, to free the space of old values and to keep reads fast (merge.go). The rules are those of
// size-tiered compaction:
//
//   - Runs are merged when 16 of them overlap. It is 4 if a store that does not expire is scanned often, because filters do not
//     help scans, or if the open runs need too much memory.
//   - Runs that do not overlap are merged only when there are 48. So are the runs of a restore that is still under way.
//   - A run takes part only if the newer ones have at least as many rows together. So the number of times that a row is rewritten
//     grows only with the logarithm of the size of the store.
//   - A run also takes part if the newer ones may delete half of its rows.
//   - If merges fall behind, writes wait when the store has 96 runs.
//
// The price is disk space. A store whose rows are updated grows to twice its size, or to 16 spills if that is more, before all its runs
// are merged. The result then needs room next to them until the next checkpoint.
//
// # Why not one database for each store
//
// That was the first design: spills were write batches, and Badger compacted its levels by itself. But Badger's memtables and table
// builders must fit into the budget, so its first level was tiny compared with the store. Each row was written 15 to 20 times, and
// each expired row needed a tombstone (see BenchmarkLargeTable and BenchmarkLargeJoin for the workloads). Badger has no
// size-tiered compaction and no cheap way to drop a range of keys. One database for the whole process would have the same costs, and
// damage would affect all stores.
//
// # Memory
//
// Config.MemoryBytes is divided as follows (budget.go):
//
//   - A quarter is for sorting and writing runs. That limits the size of tables, the number of rows in a spill, and the number of
//     spills and merges at a time. One spill and one merge are always possible, which need up to 12 MiB.
//   - An open run needs about 200 KiB. Its tables and its filter are mapped, and the page cache has them.
//   - The write buffers share the rest, and at least an eighth. When they exceed that, the largest one spills, even if its store is
//     idle. A buffer of less than 1 MiB stays as it is.
//
// So the budget holds as long as it has about 3 MiB for each store that is larger than that, and room for the small ones. Otherwise the
// backend uses more and logs a warning. But the larger the buffers, the larger the runs, and the fewer merges are needed.
//
// A small budget also means small tables, from 4 MiB down to 512 KiB. Each is an open, mapped file, and Linux allows 65,530 mappings
// by default (vm.max_map_count). That is 32 GiB of files in the smallest tables, and 256 GiB in the largest. The limit of open files
// (ulimit -Hn) must allow as many.
//
// # Checkpoints
//
//	<dir>/LOCK                            locked while the backend is open
//	<dir>/<task>/<store>/checkpoint       see checkpoint.go
//	<dir>/<task>/<store>/*.buffer         the write buffer at the checkpoint
//	<dir>/<task>/<store>/badger/<number>/ a run: a database and its filter
//
// Badger 4.9 opens incomplete databases without an error. It ignores a table with a wrong checksum, and all tables that a missing
// or truncated MANIFEST does not name. So a checkpoint lists every file with its length and CRC-32C, and is written after all of
// them are synced. These rules make a store open with exactly the rows of its last checkpoint, whenever the process has crashed:
//
//   - The files of a run never change, and those of the buffer only grow.
//   - A file that the checkpoint lists is removed only after the next checkpoint is on disk.
//   - Opening a store removes the runs that the checkpoint does not list. Their rows are in the changelog or in listed runs.
//
// Before Badger opens a run, its files are compared with the checkpoint. If there is any difference, the directory of the store is
// removed, the store opens empty and without a position, and the reason is logged. Pages have a checksum, so a bit that flips in
// one while the store is open is found when it is read or merged. The checkpoint is then removed, and the next open starts with an
// empty store.
//
// Close does not keep the later writes either. They are in the changelog, unless the broker is restored from a backup, and then nothing would
// show that the store has rows from the lost records. A store without a changelog writes its checkpoint again after each Apply, at the same
// position, because nothing else would bring the writes back after a crash.
//
// # Full disks
//
// Badger writes to mapped files without allocated blocks. If the disk is full, such a write ends the process with SIGBUS, which Go
// code cannot prevent. There are two protections against other programs that fill the disk:
//
//   - Config.ReserveBytes. The free space is checked every few milliseconds. If less is free, all stores are closed. They can be
//     opened again when there is space (Backend.Room).
//   - The free space is checked before each table, and a merge gives up before it gets to the reserve.
//
// Tables cannot get their blocks in advance, because Badger creates and fills them in one step. If the disk becomes full within the
// milliseconds of that step, the process still ends.
package badger
