package storage

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"math"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// journal makes new records in many logs durable with a single sync.
//
// # The problem
//
// The broker acknowledges a record only once it is on disk, and a disk manages a few thousand syncs per second. If a
// Produce request has one small batch for each of 100 partitions, syncing every log takes 25 ms. So the [Committer]
// copies all of the new batches into one journal write, called a round, and syncs only the journal. The batches are
// also written to their segments, where consumers read them, but those writes stay in the page cache for now. The
// journal is read only after a crash.
//
// # Outline
//
// The journal alternates between two files:
//
//  1. The write method appends a round to the current file and syncs it. The records are now durable.
//  2. When that file is full, the room method switches to the other one. The full file is then settled in the
//     background: every log that has records in it is synced. If the other file is still being settled, logs bypass
//     the journal for a while, so it never blocks an append.
//  3. Before a settled file is overwritten, an empty round declares its contents obsolete.
//  4. Before a log is truncated, emptied or recreated, the forget method writes an entry that cancels the log's
//     earlier entries.
//  5. A clean shutdown syncs all logs and removes the journal. After a crash, [OpenDirectory] copies the records back
//     to their logs before opening them (journal_restore.go).
//
// # Invariants
//
//   - Every record below its log's SyncedOffset is either synced in its segment or stored in a round that isn't
//     obsolete.
//   - A round is written only after the previous round is durable, so a crash can tear only the last one. Any other
//     invalid round was once valid, and its records may have been acknowledged.
//   - Each round repeats the previous round's header. If a round is destroyed, the next one still shows which logs
//     had records in it, so the other logs are unaffected (journal_format.go).
//   - An entry identifies its log by topic ID, and by a generation that changes whenever the log is truncated. The
//     directory name isn't enough, because a topic can be deleted and recreated under the same name.
//   - Restoring the journal never overwrites a valid batch with a different one.
//
// # Rejected designs
//
// Syncing the whole file system (syncfs) writes each record only once, but takes 10 to 20 ms and also waits for other
// programs' files. We use it only when no client is waiting, or for many new logs at once.
//
// Keeping all records in one shared log, with an index per partition, also writes each record once. But retention,
// compaction and reads for one partition would have to deal with every other partition's records, and Kafka's tools
// couldn't read the files. BookKeeper has a journal for the same reason.
//
// Syncing a separate commit entry after each round would prove that an invalid last round was never acknowledged, but
// would double write latency. Instead, the logs in such a round are marked doubtful, and are compared with other
// replicas before they can lead (doubt.go).
type journal struct {
	directory *Directory

	generations atomic.Uint32 // the last generation assigned to any log

	mu       sync.Mutex // held while the journal syncs; acquire after any log locks
	settled  sync.Cond  // signaled when all logs with records in a full file have been synced
	files    [2]journalFile
	current  int    // the file that the next round is written to
	id       uint64 // written to every round's header; see header.id
	sequence uint64 // sequence number of the last round, counting from 1
	oldest   uint64 // the rounds before this one are obsolete
	previous []byte // the header of the last round
	buffer   []byte
	parts    []journaled // the result of split
	retry    time.Time   // when to retry after failing to enlarge a file
	crowded  bool        // the warning about reaching Env.JournalLogs has been logged
}

type journalFile struct {
	file   vfs.File // nil before the first use
	size   int64    // allocated bytes
	length int64    // actual file length; less than size if the file system can't preallocate
	used   int64
	first  uint64 // sequence of its first round
	// logs holds the logs that have records in this file, keyed by directory. Until the file is reused, crash recovery
	// would restore those records.
	logs map[string]*Log
	busy bool // its logs are being synced
}

const (
	// journalGrowth caps a journal file at this multiple of Env.JournalBytes. The size doubles with each switch between
	// files, so a quiet broker uses little space and has little to read after a crash.
	journalGrowth = 16
	// journaledBytes is the maximum size of a stored entry's records. It is part of the format: recovery treats a larger
	// entry as damage, and so does version 0.3, to which a broker may be rolled back after a crash.
	journaledBytes = 64 << 10
	// splitFactor is the multiple of Env.BulkBytes up to which a log's new records are split into several stored entries.
	// Beyond that, writing them twice is slower than syncing their log. The resulting 128 KiB leave room for the five
	// batches of 16 KiB that a Java producer has in flight, so its rounds don't pay for both kinds of sync. The result must
	// not exceed roundBytes, on which recovery relies (see withoutRounds).
	splitFactor = 2
	// roundBytes limits the size of a round's records, so that a file can hold several rounds.
	roundBytes = 512 << 10
	// roundEntryBytes limits the encoded size of a round's entries, so that its header fits in maxHeader.
	roundEntryBytes = maxHeader - headerFixed - headerSum

	journalRetry = time.Minute
)

var journalNames = [2]string{"journal.0", "journal.1"}

// journalDoneName is the temporary name of a journal file while the journal is being removed (see removeJournal).
const journalDoneName = "journal.done"

func (j *journal) init(d *Directory) {
	j.directory = d
	j.id = uint64(d.env.Now().UnixNano())
	j.oldest = 1
	j.settled.L = &j.mu
}

// entry describes one log's new records in a journal round. It is stored as one or more parts (see journal.split).
type entry struct {
	log        *Log
	segment    *segment
	file       vfs.File // the segment's file, already acquired
	generation uint32   // the log's generation when the round began
	position   int64
	size       int64
	end        int64
	failed     error
}

// headerBytes returns how much of a round's header the entry can need. Any two adjacent parts exceed Env.BulkBytes
// together, which bounds their number.
func (e *entry) headerBytes() int {
	parts := 1 + 2*int((e.size-1)/e.log.env.BulkBytes)
	return parts * entrySize(path.Base(e.log.dir))
}

// errNoJournal tells the caller to bypass the journal and sync the logs directly. It isn't a failure.
var errNoJournal = errors.New("storage: no journal")

// write makes the entries' records durable. If an entry's records can't be read or split, it sets that entry's failed
// field. It skips logs that have been truncated in the meantime, since truncation already synced them.
func (j *journal) write(entries []entry) error {
	if len(entries) == 1 && entries[0].size < blockSize {
		// Syncing the log directly is faster: it only updates its last block, whereas the journal would start a new one.
		return errNoJournal
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	head, size := 0, 0
	for i := range entries {
		head += entries[i].headerBytes()
		size += int(entries[i].size)
	}
	f, err := j.room(int64(j.startOfBatches(head) + size))
	if err != nil {
		return err
	}
	b, end := j.begin(head, size)
	for i := range entries {
		e := &entries[i]
		if e.log.generation != e.generation {
			continue
		}
		batches := j.buffer[end : end+int(e.size)]
		e.failed = vfs.ReadFull(e.file, batches, e.position)
		if e.failed == nil {
			e.failed = j.split(e, batches)
		}
		if e.failed != nil {
			continue
		}
		for _, part := range j.parts {
			b = part.appendTo(b)
		}
		end += len(batches)
		f.logs[e.log.dir] = e.log
	}
	if len(b) == headerFixed {
		return nil // no entry is left, so save the sync
	}
	err = j.end(b, end)
	if errors.Is(err, vfs.ErrNoSpace) {
		return errNoJournal // the disk is full; some file systems need new blocks even to overwrite a file
	} else if err != nil {
		return j.directory.fence(err)
	}
	return nil
}

// split divides an entry's batches into j.parts, each with whole batches of at most Env.BulkBytes in total. It returns
// errNoJournal if a single batch is larger than that.
func (j *journal) split(e *entry, batches []byte) error {
	j.parts = j.parts[:0]
	part := journaled{log: path.Base(e.log.dir), topic: e.log.topicID, generation: e.generation, base: e.segment.base, position: e.position}
	for len(batches) > 0 {
		part.size = int64(len(batches))
		part.end = e.end
		if limit := e.log.env.BulkBytes; part.size > limit {
			part.size, part.end = wholeBatches(batches[:limit])
		}
		if part.size == 0 {
			return errNoJournal
		}
		part.sum = crc32.Checksum(batches[:part.size], castagnoli)
		j.parts = append(j.parts, part)
		part.position += part.size
		batches = batches[part.size:]
	}
	return nil
}

// wholeBatches returns the size of the complete batches at the start of data, and the offset that follows them.
func wholeBatches(data []byte) (size, end int64) {
	for {
		batch, _, err := record.Parse(data[size:])
		if err != nil {
			return size, end
		}
		size += int64(len(batch))
		end = batch.NextOffset()
	}
}

// startOfBatches returns where the batches will begin within the next round, given the encoded size of its entries.
func (j *journal) startOfBatches(entries int) int {
	return headerFixed + entries + headerSum + len(j.previous)
}

// begin starts building a round in j.buffer, given the sizes of its entries and batches in bytes. It returns the
// header, to which the caller appends the entries, and the position of the first batch.
func (j *journal) begin(entries, batches int) (head []byte, start int) {
	f := &j.files[j.current]
	start = j.startOfBatches(entries)
	j.buffer = slices.Grow(j.buffer[:0], start+batches)[:start+batches]
	clear(j.buffer[:start]) // the entries may leave a gap, which must not hold stale bytes
	h := header{id: j.id, sequence: j.sequence + 1, oldest: j.oldest, file: j.current, length: f.length, position: f.used, start: int64(start)}
	return h.appendTo(j.buffer[:0]), start
}

// end seals a round's header, then writes the first size bytes of j.buffer to the journal and syncs it.
func (j *journal) end(head []byte, size int) error {
	f := &j.files[j.current]
	head = sealHeader(head)
	copy(j.buffer[len(head):], j.previous)
	if _, err := f.file.WriteAt(j.buffer[:size], f.used); err != nil {
		return fmt.Errorf("storage: write the journal of %s: %w", j.directory.root, err)
	}
	if err := f.file.Sync(); err != nil {
		return fmt.Errorf("storage: sync the journal of %s: %w", j.directory.root, err)
	}
	j.sequence++
	j.previous = append(j.previous[:0], head...)
	f.used += roundUp(int64(size))
	return nil
}

// room returns a file with room for a round of the given size. It returns errNoJournal if neither file is available
// or the disk is full.
func (j *journal) room(size int64) (*journalFile, error) {
	f := &j.files[j.current]
	env := &j.directory.env
	if f.file != nil && f.used+roundUp(size) <= f.size {
		if len(f.logs) < env.JournalLogs {
			return f, nil
		}
		if !j.crowded {
			j.crowded = true
			env.Logger.Warn().Int("partitions", env.JournalLogs).
				Msg("too many partitions are being written to keep all their files open, which causes many extra disk writes. Raise the limit of open files (ulimit -n)")
		}
	}
	next := j.current
	first := env.JournalBytes
	if f.file != nil {
		next = 1 - next
	}
	// Don't reuse a file if the directory is fenced. A log may have failed to sync, so recovery will need both files.
	if j.files[next].busy || j.directory.Damaged() != nil || !j.prepare(next, max(min(2*f.size, journalGrowth*first), first, roundUp(size))) {
		return nil, errNoJournal
	}
	if next != j.current {
		j.current = next
		f.busy = true
		logs := make([]*Log, 0, len(f.logs))
		for _, dir := range slices.Sorted(maps.Keys(f.logs)) {
			logs = append(logs, f.logs[dir])
		}
		env.Go(func() { j.settle(f, logs) })
	}
	return &j.files[next], nil
}

// prepare readies file n for new rounds, growing it to size bytes if possible. It returns false if the file can't be
// used.
func (j *journal) prepare(n int, size int64) bool {
	d := j.directory
	f := &j.files[n]
	if now := d.env.Now(); f.size < size && now.After(j.retry) {
		if err := j.enlarge(f, path.Join(d.root, journalNames[n]), size); err != nil {
			j.retry = now.Add(journalRetry)
			if f.size == 0 {
				d.env.Logger.Warn().Err(err).Msg("there is no journal, so writes are slower. Free some disk space")
			}
		}
	}
	if f.size == 0 {
		return false
	}
	if f.used > 0 {
		// Declare the file's old rounds obsolete, or recovery would see the overwritten rounds as damage. The declaration is
		// written to the current file, even if that has to grow.
		j.oldest = j.files[j.current].first
		if err := j.end(j.begin(0, 0)); errors.Is(err, vfs.ErrNoSpace) {
			return false
		} else if err != nil {
			_ = d.fence(err) // fence logs it
			return false
		}
	}
	f.used = 0
	f.first = j.sequence + 1
	f.logs = map[string]*Log{}
	return true
}

// enlarge preallocates a journal file, creating it if necessary.
func (j *journal) enlarge(f *journalFile, name string, size int64) error {
	env := &j.directory.env
	free, _, err := env.FS.Space(j.directory.root)
	if err == nil && int64(min(free, math.MaxInt64)) < env.KeepFree+size {
		return fmt.Errorf("%w: %d bytes are free, and %d are reserved for the metadata", vfs.ErrNoSpace, free, env.KeepFree)
	}
	if f.file == nil {
		f.file, err = env.FS.Create(name)
		if err != nil {
			return err
		}
		if err := env.FS.SyncDir(j.directory.root); err != nil {
			return j.directory.fence(fmt.Errorf("storage: sync %s: %w", j.directory.root, err))
		}
	}
	if err := f.file.Preallocate(size); err != nil {
		return err
	}
	length, err := f.file.Size()
	if err != nil {
		return err
	}
	f.size = size
	f.length = length
	return nil
}

// settle syncs every log that has records in a full journal file, so that the file can be reused.
func (j *journal) settle(f *journalFile, logs []*Log) {
	j.directory.syncLogs(logs, func(l *Log, err error) {
		if err != nil && j.directory.Damaged() == nil { // the log is fenced but the disk works, so sync its records anyway
			l.syncDamaged()
		}
	})
	j.mu.Lock()
	defer j.mu.Unlock()
	f.busy = false
	j.settled.Broadcast()
}

// leave excludes a log from any round that is about to be written. The caller holds the log's mu.
func (j *journal) leave(l *Log) {
	j.mu.Lock()
	l.generation = j.generations.Add(1)
	j.mu.Unlock()
}

// forget cancels a log's journal entries, so that crash recovery won't restore them. Call it before removing or
// replacing the log's records.
func (j *journal) forget(dir string) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.files[0].logs[dir] == nil && j.files[1].logs[dir] == nil {
		return nil
	}
	// Write to the current file even if it is full, because the other file may be busy.
	forget := journaled{log: path.Base(dir), position: forgotten}
	b, size := j.begin(entrySize(forget.log), 0)
	if err := j.end(forget.appendTo(b), size); err != nil {
		return err
	}
	delete(j.files[0].logs, dir)
	delete(j.files[1].logs, dir)
	return nil
}

// close waits for background syncs to finish, and then closes the journal files.
func (j *journal) close() {
	j.mu.Lock()
	defer j.mu.Unlock()
	for j.files[0].busy || j.files[1].busy {
		j.settled.Wait()
	}
	for i := range j.files {
		closeFile(j.files[i].file)
		j.files[i] = journalFile{}
	}
}

// removeJournal deletes the journal. All of its records must already be durable in their logs.
//
// If a crash left just one of the two files behind, recovery would report the other as lost. So removeJournal first
// renames one file to journalDoneName, which marks both as obsolete, and removes that file last.
func (d *Directory) removeJournal() error {
	disk := d.env.FS
	done := path.Join(d.root, journalDoneName)
	for _, change := range []func() error{
		func() error { return disk.Rename(path.Join(d.root, journalNames[0]), done) },
		func() error { return disk.Remove(path.Join(d.root, journalNames[1])) },
		func() error { return disk.Remove(done) },
	} {
		err := change()
		if err == nil {
			err = disk.SyncDir(d.root)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
