// Package badger keeps state stores in Badger, and verifies Badger's files.
//
// A store keeps its recent rows in a write buffer in memory, and the rest in a Badger database of its
// own. It creates that database only when its rows no longer fit into memory. An app with 64
// partitions and four stores has 256 stores, and most of those are small. Such a store costs its rows
// and a directory with two or three files. It has no goroutine, no timer and no open file.
//
// # Why not one database for the process
//
// With a prefix for each store, one database would need the same memory for any number of large
// stores. But it would lose four things:
//
//   - A restore can use Badger's stream writer, which takes about a fifth of the time of write
//     batches. It blocks all other writers, and needs an empty database or one without recent writes.
//   - Damage affects one store only.
//   - A store is cleared by removing its directory. DropPrefix takes a second for 100,000 keys and
//     blocks every writer.
//   - The checkpoint of one store does not wait for the writes of another.
//
// The price is that each large store needs 17 MiB or more, and that each checkpoint has its own syncs.
// Tasks spread their checkpoints over time.
//
// # The write buffer
//
// Badger needs microseconds and several allocations for each key. So writes go to a hash table in
// memory first (package rowtable), and reads look there first. A checkpoint appends the new segments
// of the table to a file, and the next open reads them back (see savedBuffer). If a store is scanned
// often, as those of windows and timers are, the table also keeps its keys sorted. Windows that expire
// while they are in the buffer never reach Badger, so Badger does not have to compact them away.
//
// A row is spilled, which means written to Badger, only if memory is short. The rows that were written
// first leave first. A store without a changelog spills every row at once, because nothing else would
// bring it back after a crash.
//
// The buffer takes precedence over spilled rows. After a crash, a saved segment can therefore hide
// a newer value that was spilled. That value was written after the checkpoint, so the restore
// writes it again.
//
// # Memory
//
// Config.MemoryBytes is divided as follows (budget.go):
//
//   - Databases get up to two thirds, in equal shares for all stores that are large. A database needs
//     memtables and buffers in which it builds tables, from 17 to 114 MiB. That does not grow with its
//     size (see databaseOptions). Blocks, indexes and bloom filters are neither compressed nor cached:
//     they are mapped, and the page cache has them.
//   - Restores that exceed the buffer share a quarter for sorting, while there are any.
//   - The write buffers share the rest, and at least an eighth. When they exceed that, the largest one
//     spills, even if its store is idle. A buffer that is smaller than a database stays as it is.
//
// So the budget holds as long as it has 20 MiB for each store that is larger than that, and room for the
// small ones. Otherwise the backend uses more and logs a warning.
//
// A small share also means small tables, down to 512 KiB. Each is a mapped file, and Linux allows 65,530
// of those by default (vm.max_map_count). That is 32 GiB of state in the smallest tables, and 256 GiB in
// the largest.
//
// # Checkpoints
//
//	<dir>/LOCK                      locked while the backend is open
//	<dir>/<task>/<store>/checkpoint see checkpoint.go
//	<dir>/<task>/<store>/*.buffer   the write buffer at the checkpoint
//	<dir>/<task>/<store>/badger/    the database, if there is one
//	<dir>/<task>/<store>/restore/   sorted runs of a current restore
//
// Badger 4.9 opens incomplete databases without an error. It ignores a table with a wrong checksum,
// and all tables that a missing or truncated MANIFEST does not name. A write-ahead log ends at its
// first damaged byte, and a key in an unreadable block seems not to exist. So a checkpoint lists
// every file with its length and CRC-32C, and is written after all of them are synced. Before
// Badger opens the directory, its files are compared with the checkpoint:
//
//   - MANIFEST, write-ahead logs, value logs and the files of the buffer only grow. The part that the
//     checkpoint describes must be unchanged.
//   - Tables never change. Those in the MANIFEST must be equal to those in the checkpoint. Newer
//     tables must pass Badger's own checksums.
//   - After opening, Badger must have loaded every table in the MANIFEST, and must contain the number
//     of this checkpoint. Checkpoint writes the number to the database just before it syncs, so this
//     shows that no earlier log or table is missing.
//
// If there is any difference, the directory is removed, the store opens empty and without a
// position, and the reason is logged. Values have a checksum, so a bit that flips while the store
// is open is found when the value is read. The checkpoint is then removed, and the next open starts
// with an empty store.
//
// Writes after the checkpoint that survive a crash do no harm: they were committed to the changelog
// before, and replaying them gives the same result. For the same reason, a database that was created
// after the checkpoint can simply be removed.
//
// # Full disks
//
// Badger writes to mapped files without allocated blocks. If the disk is full, such a write ends
// the process with SIGBUS, which Go code cannot prevent. There are three protections against other
// programs that fill the disk:
//
//   - Config.ReserveBytes. The free space is checked every few milliseconds. If less is free, all
//     databases are closed, because an open one may merge tables at any time. The stores can be
//     opened again when there is space (Backend.Room).
//   - The file "reserve". Its blocks are released when a database must be closed on a full disk and
//     needs space for its memtables.
//   - Spares. Write-ahead logs get all their blocks before Badger uses them.
//
// Tables cannot get their blocks in advance, because Badger creates and fills them in one step. If
// the disk becomes full within the milliseconds of that step, the process still ends.
package badger
