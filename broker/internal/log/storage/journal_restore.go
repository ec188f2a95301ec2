package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"path"
	"slices"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// maxJournalBytes limits the memory that a damaged file costs.
const maxJournalBytes = 64 << 20

// round is a round of the journal, as it was found after a crash.
type round struct {
	sequence uint64
	records  []journaled
	torn     bool // some batches are invalid
}

// journaled has records of a log.
type journaled struct {
	log                 string // the name of its directory
	base, position, end int64
	size                int64
	batches             []byte // nil if they are invalid
}

// restore copies the records of the journal to their logs, and removes the journal.
func (d *Directory) restore() error {
	rounds, older, err := d.readJournal()
	if err != nil {
		return err
	}
	// A crash tears only the last round, and nothing in that was acknowledged.
	if last := len(rounds) - 1; last >= 0 && rounds[last].torn {
		rounds = rounds[:last]
	}
	byLog := map[string][]journaled{}
	for _, r := range rounds {
		for _, records := range r.records {
			if records.position < 0 {
				delete(byLog, records.log)
			} else {
				byLog[records.log] = append(byLog[records.log], records)
			}
		}
	}
	together := together(len(byLog))
	for _, name := range slices.Sorted(maps.Keys(byLog)) {
		err := d.restoreLog(name, byLog[name], !together)
		if errors.Is(err, vfs.ErrNoSpace) {
			err = fmt.Errorf("%w: free some disk space and start again", err)
		}
		if err != nil {
			return fmt.Errorf("copy records from the journal to %s: %w", path.Join(d.root, name), err)
		}
	}
	if together {
		if err := d.env.FS.SyncAll(d.root); err != nil {
			return err
		}
	}
	return d.removeJournal(older)
}

// readJournal returns the rounds of both files in order, and the number of the older file.
func (d *Directory) readJournal() (all []round, older int, err error) {
	var files [2][]round
	damaged := false
	for n, name := range journalNames {
		data, err := vfs.ReadSmallFile(d.env.FS, path.Join(d.root, name), maxJournalBytes)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return nil, 0, err
		}
		var rest []byte
		if files[n], rest = decodeJournal(data); len(files[n]) > 0 {
			damaged = damaged || laterRound(rest, files[n][len(files[n])-1].sequence+1)
		}
	}
	if len(files[0]) > 0 && len(files[1]) > 0 {
		if files[0][0].sequence > files[1][0].sequence {
			older = 1
		}
		before, after := files[older], files[1-older]
		damaged = damaged || after[0].sequence != before[len(before)-1].sequence+1
	}
	if damaged {
		d.env.Logger.Error().Str("directory", d.root).
			Msg("the journal is damaged: the newest acknowledged records may be missing. Compare the logs with other replicas, or restore them from a backup")
	}
	return slices.Concat(files[older], files[1-older]), older, nil
}

// decodeJournal returns the rounds at the start of a file, and the rest.
func decodeJournal(data []byte) (rounds []round, rest []byte) {
	for {
		r, size := decodeRound(data)
		if size == 0 || len(rounds) > 0 && r.sequence != rounds[len(rounds)-1].sequence+1 {
			return rounds, data
		}
		rounds = append(rounds, r)
		data = data[min(roundUp(int64(size)), int64(len(data))):]
	}
}

// laterRound reports whether a round after the round next follows somewhere. A round is written only after
// the one before it is durable, so the round next was not torn by a crash.
func laterRound(data []byte, next uint64) bool {
	for ; len(data) > journalHead; data = data[min(blockSize, len(data)):] {
		if bytes.HasPrefix(data, journalMagic) && binary.BigEndian.Uint64(data[8:]) > next {
			if _, size := decodeRound(data); size > 0 {
				return true
			}
		}
	}
	return false
}

// decodeRound decodes the round at the start of data. size is 0 if there is none.
func decodeRound(data []byte) (r round, size int) {
	if len(data) < journalHead+4 || !bytes.HasPrefix(data, journalMagic) {
		return r, 0
	}
	r.sequence = binary.BigEndian.Uint64(data[8:])
	size, head := int(binary.BigEndian.Uint32(data[16:])), int(binary.BigEndian.Uint32(data[20:]))
	if head < journalHead+4 || size < head || size > len(data) ||
		crc32.Checksum(data[:head-4], castagnoli) != binary.BigEndian.Uint32(data[head-4:]) {
		return r, 0
	}
	batches := data[head:size]
	for b := data[journalHead : head-4]; len(b) >= journalEntry; {
		records := journaled{
			base:     int64(binary.BigEndian.Uint64(b)),
			position: int64(binary.BigEndian.Uint64(b[8:])),
			end:      int64(binary.BigEndian.Uint64(b[16:])),
		}
		length, sum := int(binary.BigEndian.Uint32(b[24:])), binary.BigEndian.Uint32(b[28:])
		records.size = int64(length)
		name := int(binary.BigEndian.Uint16(b[32:]))
		if b = b[journalEntry:]; name > len(b) || length > len(batches) {
			return r, 0
		}
		records.log, b = string(b[:name]), b[name:]
		if crc32.Checksum(batches[:length], castagnoli) == sum {
			records.batches = batches[:length]
		} else {
			r.torn = true
		}
		batches = batches[length:]
		r.records = append(r.records, records)
	}
	return r, size
}

// restoreLog copies records to the last segment of a log. Full segments were synced. It also marks them as
// durable, so that the log counts as damaged if they are not all there.
func (d *Directory) restoreLog(name string, records []journaled, sync bool) error {
	dir := path.Join(d.root, name)
	files, err := d.env.FS.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // deleted
	} else if err != nil {
		return err
	}
	s := &segment{base: -1}
	for _, file := range files {
		if base, ok := parseSegmentName(file, logSuffix); ok {
			s.base = max(s.base, base)
		}
	}
	s.file = handle{dir: dir, base: s.base, suffix: logSuffix}
	if last := records[len(records)-1]; last.base > s.base {
		d.env.Logger.Error().Str("directory", dir).Int64("offset", last.base).
			Msg("the last segment of a log is missing, with acknowledged records. Copy the partition from another replica or restore the file")
	}
	records = slices.DeleteFunc(records, func(r journaled) bool { return r.base != s.base })
	if len(records) == 0 {
		return nil
	}
	f, err := d.env.FS.OpenReadWrite(s.file.name())
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return err
	}
	mark, marked, err := s.readMark(f, size)
	if err != nil {
		return err
	}
	// The log may have been synced later than the journal.
	position, end := mark.position, max(mark.offset, s.base)
	for _, r := range records {
		position, end = max(position, r.position+r.size), max(end, r.end)
		if _, err := f.WriteAt(r.batches, r.position); errors.Is(err, vfs.ErrNoSpace) && holds(f, r.batches, r.position) {
			continue // a full disk prevents the start only if the log has lost the records
		} else if err != nil {
			return err
		}
	}
	if s.allocated = size; !marked || position > size-markSize {
		s.allocated = roundUp(max(size, position) + markSize)
	}
	s.marked = true
	if err := s.writeMark(f, position, end); err != nil && !errors.Is(err, vfs.ErrNoSpace) {
		return err
	}
	if !sync {
		return nil
	}
	return f.Sync()
}

// holds reports whether a file has these bytes at position.
func holds(f vfs.File, b []byte, position int64) bool {
	found := make([]byte, len(b))
	return vfs.ReadFull(f, found, position) == nil && bytes.Equal(found, b)
}
