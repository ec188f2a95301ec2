// Package badger keeps state stores in Badger, and verifies Badger's files.
//
// # One database for each store
//
// Every store of every task has its own Badger database. Measured with version 4.9.6 on two cores:
//
//	open, empty directory             6 ms alone, 20 ms in a row of 32
//	idle: resident, goroutines, files 0.2 MiB, 12, 6
//	with 5,000 keys of 112 bytes      2.8 MiB (memtable 1 MiB), 3.5 MiB (4 MiB)
//	write 1.9-2.7 us a key, get 1.5-4 us, open an iterator 1.3-9 us, sync 1-3 ms
//
// So a hundred stores are affordable. Compared with one database for the process:
//
//   - Damage affects one store only.
//   - A task that moves away is removed with its directory. DropPrefix takes a second for 100,000
//     keys and blocks every writer.
//   - A restore can use Badger's stream writer, which first drops the whole database, and takes
//     about a fifth of the time of write batches.
//   - The checkpoint of one store does not wait for the writes of another.
//
// The price is one sync for each store and checkpoint. Tasks spread their checkpoints over time.
// Blocks are neither compressed nor cached: the page cache has them, and reading a mapped block is
// faster than Badger's cache. The same holds for the indexes and bloom filters of tables. What remains
// are the memtables and the buffers in which Badger builds tables. Neither grows with the size of a
// store (see databaseOptions), and Config.MemoryBytes limits them for all stores together.
//
// # The write buffer
//
// Badger needs microseconds and several allocations for each key. So writes go to a hash table in
// memory first (package rowtable), and reads look there first. A checkpoint saves the new segments
// of the table as values of 32 KiB, which spreads Badger's costs over a thousand small rows. The
// checkpoint file names the segments, and the next open reads them back.
//
// A row is spilled, which means written to Badger under its own key, in two cases:
//
//   - The buffers exceed Config.BufferBytes. The rows that were written first leave first.
//   - The store is scanned often. The table has no order, so each scan reads all of it.
//
// The buffer takes precedence over spilled rows. After a crash, a saved segment can therefore hide
// a newer value that was spilled. That value was written after the checkpoint, so the restore
// writes it again.
//
// # Checkpoints
//
//	<dir>/LOCK                      locked while the backend is open
//	<dir>/<task>/<store>/checkpoint see checkpoint.go
//	<dir>/<task>/<store>/badger/    the database
//	<dir>/<task>/<store>/restore/   sorted runs of a current restore
//
// Badger 4.9 opens incomplete databases without an error. It ignores a table with a wrong checksum,
// and all tables that a missing or truncated MANIFEST does not name. A write-ahead log ends at its
// first damaged byte, and a key in an unreadable block seems not to exist. So a checkpoint lists
// every file with its length and CRC-32C, and is written after all of them are synced. Before
// Badger opens the directory, its files are compared with the checkpoint:
//
//   - MANIFEST, write-ahead logs and value logs only grow. The part that the checkpoint describes
//     must be unchanged.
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
// before, and replaying them gives the same result.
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
