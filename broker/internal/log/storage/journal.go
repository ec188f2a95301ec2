package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"math"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/mutant"
)

// The journal makes the new records of many logs durable with one sync, as in BookKeeper. They are in
// the files of their logs too, but not synced there. A sync costs the same for one log and for all of
// them, so the throughput does not depend on the number of partitions.
//
// The journal has two files, which it uses in turn. When one is full, the logs with records in it are
// synced in the background, and then the file is free again. A clean shutdown syncs all logs and removes
// the journal. After a crash, [OpenDirectory] copies the records from the journal to their logs before
// these are opened.
//
// # Format
//
// A file is a sequence of rounds. Each begins at a multiple of blockSize. All numbers are big-endian:
//
//	magic           8 bytes "LEATROUN"
//	sequence        uint64, one more than that of the round before
//	size            uint32, bytes of the round without the padding
//	header size     uint32, bytes up to and including the CRC
//	entries, each:
//	  base offset   int64, of the segment
//	  position      int64, in the segment; -1: forget the earlier entries of the log
//	  end           int64, offset after the last record
//	  size          uint32, bytes of the batches
//	  CRC-32C       uint32 of the batches
//	  name          uint16 length, and the name of the directory of the log
//	CRC-32C         uint32 of the header before
//	batches of all entries
//
// A used file keeps its old rounds after the new ones. Their sequence numbers do not continue those
// before, which ends the new part.
type journal struct {
	directory *Directory

	mu       sync.Mutex // held during a sync of the journal; take the locks of a log before
	settled  sync.Cond  // a file has been settled
	files    [2]journalFile
	current  int    // the file that gets the next round
	sequence uint64 // of the last round
	buffer   []byte
	retry    time.Time // of the next attempt to enlarge a file, after a failure
}

type journalFile struct {
	file vfs.File // nil before the first use
	size int64    // allocated bytes
	used int64
	// logs has the logs with records in the file, by directory. A start would copy them until the file is used
	// again.
	logs map[string]*Log
	busy bool // its logs are being synced
}

const (
	// journalGrowth is how much larger than Env.JournalBytes a file can become. Each new one is twice as large as
	// the one before: a broker without much to do needs little space, and after a crash there is little to read.
	journalGrowth = 16
	// journaledBytes is the size of new records from which a log is synced by itself: writing them twice
	// would take longer than a sync.
	journaledBytes = 256 << 10
	// roundBytes limits the records of a round, so that a file has space for some rounds.
	roundBytes = 512 << 10
	// journaledLogs is the number of logs from which a file is full. The segments of these logs stay open until
	// they are synced, and a process cannot open many files.
	journaledLogs = DefaultOpenFiles / 4

	journalHead  = 24 // bytes of a header before the entries
	journalEntry = 34 // bytes of an entry without the name
	journalRetry = time.Minute
)

var journalMagic = []byte("LEATROUN")

var journalNames = [2]string{"journal.0", "journal.1"}

func (j *journal) init(d *Directory) {
	j.directory = d
	// Each process begins with another number. So a client cannot guess the next one, and records that look like a
	// round are not taken for one.
	j.sequence = uint64(d.env.Now().UnixNano())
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
	head, size := journalHead+4, 0
	for i := range entries {
		head += journalEntry + len(path.Base(entries[i].log.dir))
		size += int(entries[i].size)
	}
	f, err := j.room(int64(head + size))
	if err != nil {
		return err
	}
	b, records := j.begin(head+size), head
	for i := range entries {
		e := &entries[i]
		if e.log.generation != e.generation {
			continue
		}
		batches := j.buffer[records : records+int(e.size)]
		if e.failed = vfs.ReadFull(e.file, batches, e.position); e.failed != nil {
			continue
		}
		b = appendEntry(b, path.Base(e.log.dir), e.segment.base, e.position, e.end, batches)
		records += len(batches)
		f.logs[e.log.dir] = e.log
	}
	if unused := head - 4 - len(b); unused > 0 { // entries were left out
		copy(j.buffer[len(b)+4:], j.buffer[head:records])
		records -= unused
	}
	err = j.end(f, b, records)
	if errors.Is(err, vfs.ErrNoSpace) {
		return errNoJournal // some file systems need new blocks to overwrite a file
	} else if err != nil {
		return j.directory.fence(err)
	}
	return nil
}

// begin returns the start of a header. It lies in buffer, which has room for size bytes.
func (j *journal) begin(size int) []byte {
	j.buffer = slices.Grow(j.buffer[:0], size)[:size]
	b := append(j.buffer[:0], journalMagic...)
	b = binary.BigEndian.AppendUint64(b, j.sequence+1)
	return append(b, 0, 0, 0, 0, 0, 0, 0, 0) // the sizes, see end
}

func appendEntry(b []byte, name string, base, position, end int64, batches []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(base))
	b = binary.BigEndian.AppendUint64(b, uint64(position))
	b = binary.BigEndian.AppendUint64(b, uint64(end))
	b = binary.BigEndian.AppendUint32(b, uint32(len(batches)))
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(batches, castagnoli))
	b = binary.BigEndian.AppendUint16(b, uint16(len(name)))
	return append(b, name...)
}

// end completes the header, which begin returned, and writes and syncs a round of size bytes.
func (j *journal) end(f *journalFile, header []byte, size int) error {
	binary.BigEndian.PutUint32(header[16:], uint32(size))
	binary.BigEndian.PutUint32(header[20:], uint32(len(header)+4))
	binary.BigEndian.AppendUint32(header, crc32.Checksum(header, castagnoli))
	if _, err := f.file.WriteAt(j.buffer[:size], f.used); err != nil {
		return fmt.Errorf("storage: write the journal of %s: %w", j.directory.root, err)
	}
	if err := f.file.Sync(); err != nil {
		return fmt.Errorf("storage: sync the journal of %s: %w", j.directory.root, err)
	}
	j.sequence++
	f.used += roundUp(int64(size))
	return nil
}

// room returns the file for a round. It returns errNoJournal if both files are in use, or if the disk is
// full.
func (j *journal) room(size int64) (*journalFile, error) {
	f := &j.files[j.current]
	if f.file != nil && f.used+roundUp(size) <= f.size && len(f.logs) < journaledLogs {
		return f, nil
	}
	next, first := j.current, j.directory.env.JournalBytes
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
		j.directory.env.Go(func() { j.settle(f, logs) })
	}
	return &j.files[next], nil
}

// prepare makes a file ready for new rounds, if possible with size bytes. It reports false if there is none.
func (j *journal) prepare(n int, size int64) bool {
	d, f := j.directory, &j.files[n]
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
		// After a crash, a start must not find a part of the old rounds.
		if err := j.blank(f); errors.Is(err, vfs.ErrNoSpace) {
			return false
		} else if err != nil {
			_ = d.fence(err) // fence logs it
			return false
		}
	}
	f.used, f.logs = 0, map[string]*Log{}
	return true
}

// blank overwrites the first header of a file, durably. Without it, the rounds of the file do not count.
func (j *journal) blank(f *journalFile) error {
	_, err := f.file.WriteAt(make([]byte, blockSize), 0)
	if err == nil {
		err = f.file.Sync()
	}
	if err != nil {
		return fmt.Errorf("storage: clear the journal of %s: %w", j.directory.root, err)
	}
	return nil
}

// enlarge preallocates a file, which it creates if it is missing.
func (j *journal) enlarge(f *journalFile, name string, size int64) error {
	env := &j.directory.env
	free, _, err := env.FS.Space(j.directory.root)
	if err == nil && int64(min(free, math.MaxInt64)) < env.KeepFree+size {
		return fmt.Errorf("%w: %d bytes are free, and %d are reserved for the metadata", vfs.ErrNoSpace, free, env.KeepFree)
	}
	if f.file == nil {
		if f.file, err = env.FS.Create(name); err != nil {
			return err
		}
		if err := env.FS.SyncDir(j.directory.root); err != nil {
			return j.directory.fence(fmt.Errorf("storage: sync %s: %w", j.directory.root, err))
		}
	}
	if err := f.file.Preallocate(size); err != nil {
		return err
	}
	f.size = size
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
	l.generation++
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
	name, f := path.Base(dir), &j.files[j.current]
	size := journalHead + journalEntry + len(name) + 4
	f.size = max(f.size, f.used+roundUp(int64(size))) // it may grow, because the other file may be busy
	if err := j.end(f, appendEntry(j.begin(size), name, 0, -1, 0, nil), size); err != nil {
		return err
	}
	delete(j.files[0].logs, dir)
	delete(j.files[1].logs, dir)
	return nil
}

// close closes the files when they are not needed to sync logs any more. It returns the number of the older one.
func (j *journal) close() (older int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for j.files[0].busy || j.files[1].busy {
		j.settled.Wait()
	}
	for i := range j.files {
		closeFile(j.files[i].file)
		j.files[i] = journalFile{}
	}
	return 1 - j.current
}

// removeJournal removes the files of the journal, the older one first: the newer one may say that records in it
// were truncated.
func (d *Directory) removeJournal(older int) error {
	for _, n := range []int{older, 1 - older} {
		err := d.env.FS.Remove(path.Join(d.root, journalNames[n]))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			err = d.env.FS.SyncDir(d.root)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
