package storage

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path"
	"slices"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/mutant"
)

// maxJournalBytes limits the memory that a damaged file costs.
const maxJournalBytes = 64 << 20

// restore copies the records of the journal to their logs, and removes the journal. If a part of the journal is
// invalid, it keeps a copy of the files, and marks the logs that may lack records (doubt.go):
//
//	what is invalid                           which logs                          they are
//	a header, and the next round has it       none
//	batches, and the segment has them         none
//	batches of the last round                 the log of the entry                doubtful
//	the header of the last round              all                                 doubtful
//	batches of an earlier round               the log of the entry                incomplete
//	an earlier header and its copy, a file    all without an entry after that     incomplete
//
// An entry after lost rounds proves how long its log was. If the segment lacks records before that entry,
// the recovery of the log finds the hole.
func (d *Directory) restore() error {
	if _, err := d.env.FS.Stat(path.Join(d.root, journalDoneName)); err == nil {
		return d.removeJournal()
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	var files journalFiles
	for n, name := range journalNames {
		data, err := vfs.ReadSmallFile(d.env.FS, path.Join(d.root, name), maxJournalBytes)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		files[n] = data
	}
	r := restoring{journalContent: decodeJournal(files), directory: d, disk: d.env.FS}
	err := r.run(files)
	if errors.Is(err, vfs.ErrNoSpace) {
		return fmt.Errorf("%w: free some disk space and start again", err)
	} else if err != nil {
		return err
	}
	return d.removeJournal()
}

// restoring is the state of restore.
type restoring struct {
	journalContent
	directory            *Directory
	disk                 vfs.FS
	together             bool   // one sync of the file system follows at the end
	kept                 string // directory with the copy of a damaged journal
	doubtful, incomplete int    // numbers of logs
}

func (r *restoring) run(files journalFiles) error {
	var unkept error
	if r.damaged {
		unkept = r.keep(files)
	}
	byLog := map[string][]journaled{}
	for _, e := range r.entries {
		// The generation also changes if the entry that cancels the earlier ones is lost.
		before := byLog[e.log]
		replaced := len(before) > 0 && (e.position == forgotten || e.generation != before[0].generation)
		if replaced && !(r.damaged && mutant.Is(mutant.JournalTrustsNames)) {
			byLog[e.log] = nil
		}
		byLog[e.log] = append(byLog[e.log], e)
	}
	names, err := r.disk.List(r.directory.root)
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		_, _, isLog := parseLogDir(name)
		return !isLog || (byLog[name] == nil && r.unknown == 0 && !r.lastUnknown)
	})
	r.together = together(len(names))
	for _, name := range names {
		if err := r.restoreLog(name, byLog[name]); err != nil {
			return fmt.Errorf("copy records from the journal to %s: %w", path.Join(r.directory.root, name), err)
		}
	}
	// The copy can help only with incomplete logs. Without any, a full disk must not prevent the start.
	if unkept != nil && (r.incomplete > 0 || !errors.Is(unkept, vfs.ErrNoSpace)) {
		return fmt.Errorf("keep a copy of the damaged journal: %w", unkept)
	}
	r.report()
	if r.together {
		return r.disk.SyncAll(r.directory.root)
	}
	return nil
}

// keep copies the files to the directory for damaged files. The name depends only on their content, so a start
// that fails again and again does not fill the disk.
func (r *restoring) keep(files journalFiles) error {
	sum := crc32.Update(crc32.Checksum(files[0], castagnoli), castagnoli, files[1])
	dir := path.Join(r.directory.root, damagedName, fmt.Sprintf("journal-%08x", sum))
	err := makeDir(r.disk, dir)
	for n, data := range files {
		if err == nil && data != nil {
			err = vfs.ReplaceFile(r.disk, dir, journalNames[n], data)
		}
	}
	if err != nil {
		return errors.Join(err, r.disk.RemoveAll(dir))
	}
	r.kept = dir
	return nil
}

func (r *restoring) report() {
	logger := r.directory.env.Logger.With().Str("directory", r.directory.root).Str("copy", r.kept).Logger()
	switch {
	case r.incomplete > 0:
		logger.Error().Int("fenced", r.incomplete).Int("doubtful", r.doubtful).
			Msg("the journal is damaged: logs that may lack acknowledged records are fenced. A cluster copies them from other replicas. " +
				"If there is no other replica, stop the broker and run `leat log repair`")
	case r.doubtful > 0:
		logger.Warn().Int("doubtful", r.doubtful).
			Msg("the last write to the journal is incomplete or damaged, and was dropped. " + doubtAdvice)
	case r.damaged:
		logger.Warn().Msg("a part of the journal is invalid, but all its records were restored. Check the disk unless the power has failed")
	}
}

// restoreLog copies the entries of a log to its last segment. Full segments were synced.
func (r *restoring) restoreLog(name string, entries []journaled) error {
	dir := path.Join(r.directory.root, name)
	files, err := r.disk.List(dir)
	if err != nil {
		return err
	}
	s := &segment{base: -1}
	for _, file := range files {
		if base, ok := parseSegmentName(file, logSuffix); ok {
			s.base = max(s.base, base)
		}
	}
	s.file = handle{dir: dir, base: s.base, suffix: logSuffix}
	// A log whose id cannot be read is fenced when it is opened. It gets the records for its repair.
	topic, err := r.directory.readTopicID(name)
	if err != nil && !errors.Is(err, errTopicID) {
		return err
	}
	if topic != [16]byte{} && !mutant.Is(mutant.JournalTrustsNames) {
		entries = slices.DeleteFunc(entries, func(e journaled) bool { return e.topic != topic && e.position != forgotten })
	}
	found := findings{doubtful: r.lastUnknown}
	if n := len(entries); r.unknown > 0 && (n == 0 || entries[n-1].sequence < r.unknown) {
		found.lost = "a part of the journal is lost, and may have had the last records of this log"
	}
	entries = slices.DeleteFunc(entries, func(e journaled) bool { return e.position == forgotten || e.base < s.base })
	if n := len(entries); n > 0 && entries[n-1].base > s.base {
		found.lost = fmt.Sprintf("the journal has records of the segment %s, which is missing", segmentName(entries[n-1].base, logSuffix))
	} else if n > 0 {
		if err := r.restoreSegment(s, entries, &found); err != nil {
			return err
		}
	}
	switch {
	case found.lost != "":
		r.incomplete++
		if r.kept != "" {
			found.lost += " (the journal is kept in " + r.kept + ")"
		}
		return writeFinding(r.disk, dir, incompleteName, found.lost, !r.together)
	case found.doubtful:
		r.doubtful++
		return writeFinding(r.disk, dir, doubtfulName, "", !r.together)
	}
	return nil
}

// findings say what the restore of a log could not prove.
type findings struct {
	doubtful bool
	lost     string // why the log is incomplete, or empty
}

// restoreSegment writes entries to a segment. It also moves the sync point to their end, so that the log counts
// as damaged if records before them are missing.
func (r *restoring) restoreSegment(s *segment, entries []journaled, found *findings) error {
	f, err := r.disk.OpenReadWrite(s.file.name())
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return err
	}
	point, hasSyncPoint, err := s.readSyncPoint(f, size)
	if err != nil {
		return err
	}
	target := restoreTarget{file: f, size: size, valid: -1}
	position, end := point.position, max(point.offset, s.base) // the log may have been synced later than the journal
	for i := range entries {
		e := &entries[i]
		outcome, err := target.restore(e, e.sequence == r.last)
		if err != nil {
			return err
		}
		if outcome == entryTorn {
			found.doubtful = true
			break
		}
		if outcome == entryConflicts {
			found.lost = fmt.Sprintf("the journal and the segment have different records before offset %d", e.end)
			break
		}
		if outcome == entryDamaged {
			found.lost = fmt.Sprintf("records before offset %d were only in the journal, and are damaged there", e.end)
		}
		position, end = max(position, e.position+e.size), max(end, e.end)
	}
	s.allocated = size
	if !hasSyncPoint || position > size-syncPointSize {
		s.allocated = roundUp(max(size, position) + syncPointSize)
	}
	s.hasSyncPoint = true
	if err := s.writeSyncPoint(f, position, end); err != nil && !errors.Is(err, vfs.ErrNoSpace) {
		return err
	}
	if r.together {
		return nil
	}
	return f.Sync()
}

// restoreTarget is a segment that gets the batches of entries.
type restoreTarget struct {
	file  vfs.File
	size  int64 // before the restore
	valid int64 // size of the valid batches at the start of the file; -1 until that is needed
}

type entryOutcome int8

const (
	entryRestored  entryOutcome = iota
	entryTorn                   // its batches are invalid, and it is in the last round
	entryDamaged                // its batches are invalid, and were durable
	entryConflicts              // the segment has other valid batches in its place
)

// restore writes the batches of an entry, unless that would destroy valid ones.
func (t *restoreTarget) restore(e *journaled, last bool) (entryOutcome, error) {
	have := make([]byte, e.size)
	if err := vfs.ReadFull(t.file, have[:min(max(t.size-e.position, 0), e.size)], e.position); err != nil {
		return 0, err
	}
	switch {
	case e.matches(have):
		// After a failed sync, the kernel may have the bytes only in its cache, and not write them by itself. A
		// full disk prevents the start only if the log has lost records.
		if _, err := t.file.WriteAt(have, e.position); !errors.Is(err, vfs.ErrNoSpace) {
			return entryRestored, err
		}
		return entryRestored, nil
	case e.matches(e.batches):
		if conflict, err := t.conflicts(e, have); conflict || err != nil {
			return entryConflicts, err
		}
		_, err := t.file.WriteAt(e.batches, e.position)
		return entryRestored, err
	case last:
		return entryTorn, nil
	}
	// Usually only one of the batches is damaged. The others go to the segment for `leat log repair`, after the
	// last valid batch that it has.
	from := 0
	for found := record.Find(have); found.Batch != nil; found = record.Find(found.Rest) {
		from = len(have) - len(found.Rest)
	}
	if conflict, err := t.overlaps(e.position+int64(from), have[from:], e.batches[min(from, len(e.batches)):]); conflict || err != nil {
		return entryDamaged, err
	}
	_, err := t.file.WriteAt(e.batches[min(from, len(e.batches)):], e.position+int64(from))
	return entryDamaged, err
}

// conflicts reports whether the valid batches of an entry would replace other valid batches. have is what the
// segment has in their place.
func (t *restoreTarget) conflicts(e *journaled, have []byte) (bool, error) {
	if mutant.Is(mutant.JournalTrustsNames) {
		return false, nil
	}
	for at := 0; at < len(e.batches); {
		b, _, err := record.Parse(e.batches[at:])
		if err != nil {
			return false, err
		}
		// With the same checksum it is the same batch. Then the journal corrects any damage in the segment.
		if there := record.Batch(have[at : at+len(b)]); there.CRC() != b.CRC() {
			if conflict, err := t.overlaps(e.position+int64(at), there, b); conflict || err != nil {
				return conflict, err
			}
		}
		at += len(b)
	}
	return false, nil
}

// overlaps reports whether a write of next would change the valid batches at the start of the segment, which has
// the bytes have at that position. Where a crash has lost a write, the segment usually has zeros. It is read
// from its start only if other bytes would change.
func (t *restoreTarget) overlaps(position int64, have, next []byte) (bool, error) {
	if slices.EqualFunc(have[:len(next)], next, func(old, new byte) bool { return old == 0 || old == new }) {
		return false, nil
	}
	if t.valid < 0 {
		valid, _, err := scan(t.file, 0, t.size, func(record.Batch, int64) error { return nil })
		if err != nil {
			return false, err
		}
		t.valid = valid
	}
	return position < t.valid, nil
}
