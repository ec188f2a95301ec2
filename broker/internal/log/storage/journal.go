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
	"github.com/leatlog/leat/internal/mutant"
)

// journal makes the new records of many logs durable with one sync.
//
// # The problem
//
// The broker acknowledges a record only when it is on disk, and a disk completes a few thousand syncs
// per second. If a Produce request has one small batch for each of 100 partitions, a sync of each log
// takes 25 ms. So the [Committer] copies the new batches of all logs into one write to the journal,
// called a round, and syncs only that. The batches are in their segments too, where consumers read them,
// but there they are only in the page cache. The journal is read only after a crash.
//
// # Outline
//
// The journal has two files, which it uses in turn:
//
//  1. write appends a round to the current file and syncs it. The records now count as durable.
//  2. When that file is full, room switches to the other one, and settle syncs the logs with records in
//     the full file, in the background. If the other file is still being settled, the logs are synced
//     one by one for a while. The journal never makes an append wait.
//  3. Before a settled file is overwritten, a round without entries declares its rounds obsolete.
//  4. Before a log is truncated, emptied or created again, forget writes an entry that cancels its
//     earlier ones.
//  5. A clean shutdown syncs all logs and removes the journal. After a crash, [OpenDirectory] copies the
//     records back to their logs before it opens them (journal_restore.go).
//
// # Invariants
//
//   - Each record below the SyncedOffset of its log is synced in its segment, or is in a round that is not
//     obsolete.
//   - A round is written only after the one before it is durable. So a crash can tear only the last round.
//     Any other invalid round was valid once, and its records may have been acknowledged.
//   - Each round repeats the header of the one before. So if a round is destroyed, the next one still
//     lists the logs that had records in it, and the other logs are not affected (journal_format.go).
//   - An entry identifies its log by the topic id, and by a generation that changes when the log loses
//     records. The name of the directory alone could mean a new topic with the name of a deleted one.
//   - The restore never overwrites a valid batch with another one.
//
// # Rejected designs
//
// One sync of the whole file system (syncfs) writes each record only once, but takes 10 to 20 ms and also
// waits for the files of other programs. It is used only where no client waits, or for many new logs.
//
// A shared log as the only copy, with an index for each partition, also writes each record once. But
// retention, compaction and reads of one partition would have to deal with the records of all others, and
// Kafka's tools could not read the files. BookKeeper has a journal for the same reason.
//
// A second sync after each round, of an entry that says that the round is complete, would prove that an invalid last
// round was never acknowledged. It would double the latency of each write. Instead, the logs of such a round
// are doubtful, and are compared with other replicas before they lead (doubt.go).
type journal struct {
	directory *Directory

	generations atomic.Uint32 // the last one that a log got

	mu       sync.Mutex // held during a sync of the journal; take the locks of a log before
	settled  sync.Cond  // a file has been settled
	files    [2]journalFile
	current  int    // the file that gets the next round
	id       uint64 // see header
	sequence uint64 // of the last round; the first one has 1
	oldest   uint64 // the rounds before this one are obsolete
	previous []byte // the header of the last round
	buffer   []byte
	retry    time.Time // of the next attempt to enlarge a file, after a failure
	crowded  bool      // a file has been given up because of Env.JournalLogs
}

type journalFile struct {
	file   vfs.File // nil before the first use
	size   int64    // allocated bytes
	length int64    // of the file; less than size if the file system cannot preallocate
	used   int64
	first  uint64 // sequence of its first round
	// logs has the logs with records in the file, by directory. A start would copy them until the file is used
	// again.
	logs map[string]*Log
	busy bool // its logs are being synced
}

const (
	// journalGrowth is how much larger than Env.JournalBytes a file can become. Each new one is twice as large as
	// the one before: a broker without much to do needs little space, and after a crash there is little to read.
	journalGrowth = 16
	// journaledBytes limits the records of an entry. Writing more twice would take longer than a sync of their log,
	// see Env.BulkBytes.
	journaledBytes = 64 << 10
	// roundBytes limits the records of a round, so that a file has space for some rounds.
	roundBytes = 512 << 10
	// roundEntryBytes limits the entries of a round, so that its header is below maxHeader.
	roundEntryBytes = maxHeader - headerFixed - headerSum

	journalRetry = time.Minute
)

var journalNames = [2]string{"journal.0", "journal.1"}

// journalDoneName is the name of a file of the journal during its removal, see removeJournal.
const journalDoneName = "journal.done"

func (j *journal) init(d *Directory) {
	j.directory = d
	j.id = uint64(d.env.Now().UnixNano())
	j.oldest = 1
	j.settled.L = &j.mu
}

// entry describes the new records of a log in a round.
type entry struct {
	log        *Log
	segment    *segment
	file       vfs.File // the acquired file of segment
	generation uint32   // of the log
	position   int64
	size       int64
	end        int64
	failed     error
}

// errNoJournal says that the logs must be synced by themselves. The reason is no failure.
var errNoJournal = errors.New("storage: no journal")

// write makes the records of entries durable. It sets failed where records could not be read. It leaves
// out logs that were truncated in the meantime: what is left of them is durable.
func (j *journal) write(entries []entry) error {
	if len(entries) == 1 && entries[0].size < blockSize {
		// The log itself needs less time: its last block gets more records, and the journal would begin a new one.
		return errNoJournal
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	head, size := 0, 0
	for i := range entries {
		head += entrySize(path.Base(entries[i].log.dir))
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
		if e.failed != nil {
			continue
		}
		b = (&journaled{log: path.Base(e.log.dir), topic: e.log.topicID, generation: e.generation, base: e.segment.base,
			position: e.position, end: e.end, size: e.size, sum: crc32.Checksum(batches, castagnoli)}).appendTo(b)
		end += len(batches)
		f.logs[e.log.dir] = e.log
	}
	err = j.end(b, end)
	if errors.Is(err, vfs.ErrNoSpace) {
		return errNoJournal // some file systems need new blocks to overwrite a file
	} else if err != nil {
		return j.directory.fence(err)
	}
	return nil
}

// startOfBatches returns the position of the batches in the next round, if its entries need so many bytes.
func (j *journal) startOfBatches(entries int) int {
	return headerFixed + entries + headerSum + len(j.previous)
}

// begin starts a round of the current file in buffer, with room for so many bytes of entries and batches. It
// returns the header, to which the caller appends the entries, and the position of the first batch.
func (j *journal) begin(entries, batches int) (head []byte, start int) {
	f := &j.files[j.current]
	start = j.startOfBatches(entries)
	j.buffer = slices.Grow(j.buffer[:0], start+batches)[:start+batches]
	clear(j.buffer[:start]) // entries may be left out
	h := header{id: j.id, sequence: j.sequence + 1, oldest: j.oldest, file: j.current, length: f.length, position: f.used, start: int64(start)}
	return h.appendTo(j.buffer[:0]), start
}

// end completes the header, which begin returned, and writes and syncs a round of size bytes.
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

// room returns the file for a round. It returns errNoJournal if both files are in use, or if the disk is
// full.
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
				Msg("more partitions are being written than can stay open, so the disk has much more to write. Raise the limit of open files (ulimit -n)")
		}
	}
	next := j.current
	first := env.JournalBytes
	if f.file != nil {
		next = 1 - next
	}
	// If a log could not be synced, the directory is fenced, and the next start needs both files.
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

// prepare makes a file ready for new rounds, if possible with size bytes. It reports false if there is none.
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
		// Without this round, a start would take the overwritten rounds for damage. It goes to the current
		// file, which may grow for it.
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

// enlarge preallocates a file, which it creates if it is missing.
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

// settle syncs the logs with records in a full file, so that it can be used again.
func (j *journal) settle(f *journalFile, logs []*Log) {
	if !mutant.Is(mutant.JournalReusedEarly) {
		j.directory.syncLogs(logs, func(l *Log, err error) {
			if err != nil && j.directory.Damaged() == nil { // only this log is fenced
				l.syncDamaged()
			}
		})
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	f.busy = false
	j.settled.Broadcast()
}

// leave keeps a log out of a round that is about to be written. The caller holds mu of the log.
func (j *journal) leave(l *Log) {
	j.mu.Lock()
	l.generation = j.generations.Add(1)
	j.mu.Unlock()
}

// forget makes sure that a later start does not copy the earlier records of a log from the journal, because they
// are about to be removed or replaced.
func (j *journal) forget(dir string) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.files[0].logs[dir] == nil && j.files[1].logs[dir] == nil {
		return nil
	}
	// The current file may grow for this round, because the other one may be busy.
	forget := journaled{log: path.Base(dir), position: forgotten}
	b, size := j.begin(entrySize(forget.log), 0)
	if err := j.end(forget.appendTo(b), size); err != nil {
		return err
	}
	delete(j.files[0].logs, dir)
	delete(j.files[1].logs, dir)
	return nil
}

// close closes the files when they are not needed to sync logs any more.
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

// removeJournal removes the files of the journal when the logs have all their records. If a crash left only one
// of them, the next start would report the other as lost. So it first gives one the name journalDoneName,
// which makes both obsolete, and removes that one last.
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
