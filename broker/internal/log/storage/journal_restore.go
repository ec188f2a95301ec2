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
)

// maxJournalBytes limits how much memory is spent on reading a journal file, in case its size is corrupt.
const maxJournalBytes = 64 << 20

// restore copies the journal's records back to their logs, and removes the journal. If part of the journal is
// invalid, it saves a copy of the files and marks the logs that may be missing records (doubt.go):
//
//	what is invalid                              affected logs                marked as
//	a header, but the next round has a copy      none
//	batches, but the segment has them intact     none
//	batches in the last round                    the entry's log              doubtful
//	the last round's header                      all                          doubtful
//	batches in an earlier round                  the entry's log              incomplete
//	an earlier header and its copy, or a file    all with no later entry      incomplete
//
// A log that has an entry after the lost rounds needs no mark, because that entry shows how long the log was. If any
// earlier records are missing, the log's own recovery will find the hole.
func (d *Directory) restore(decode func(journalFiles) (journalContent, error)) error {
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
	content, err := decode(files)
	if err != nil {
		return err
	}
	r := restoring{journalContent: content, directory: d, disk: d.env.FS}
	err = r.run(files)
	if errors.Is(err, vfs.ErrNoSpace) {
		return fmt.Errorf("%w: free some disk space and start again", err)
	} else if err != nil {
		return err
	}
	return d.removeJournal()
}

// restoring holds the state of a journal restore.
type restoring struct {
	journalContent
	directory            *Directory
	disk                 vfs.FS
	together             bool   // sync the file system once at the end, instead of each file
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
		// A new generation also cancels earlier entries, in case the explicit cancellation was lost.
		before := byLog[e.log]
		replaced := len(before) > 0 && (e.position == forgotten || e.generation != before[0].generation)
		if replaced {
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
	// The copy is only useful for repairing incomplete logs. If there are none, don't let a full disk prevent startup.
	if unkept != nil && (r.incomplete > 0 || !errors.Is(unkept, vfs.ErrNoSpace)) {
		return fmt.Errorf("keep a copy of the damaged journal: %w", unkept)
	}
	r.report()
	if r.together {
		return r.disk.SyncAll(r.directory.root)
	}
	return nil
}

// keep saves a copy of the journal under the "damaged" directory. The copy is named after its checksum, so a crash
// loop won't fill the disk.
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

// restoreLog copies a log's journal entries to its last segment. Earlier segments are already durable.
func (r *restoring) restoreLog(name string, entries []journaled) error {
	dir := path.Join(r.directory.root, name)
	files, err := r.disk.List(dir)
	if err != nil {
		return err
	}
	s := &segment{base: -1}
	if bases := offsetsIn(files, logSuffix); len(bases) > 0 {
		s.base = bases[len(bases)-1]
	}
	s.file = handle{dir: dir, base: s.base, suffix: logSuffix}
	// If the topic ID is unreadable, the log will be fenced when it is opened. Restore its records anyway, so that it can
	// be repaired.
	topic, err := r.directory.readTopicID(name)
	if err != nil && !errors.Is(err, errTopicID) {
		return err
	}
	if topic != [16]byte{} {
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
		return writeFile(r.disk, dir, incompleteName, []byte(found.lost), !r.together)
	case found.doubtful:
		r.doubtful++
		return writeFile(r.disk, dir, doubtfulName, nil, !r.together)
	}
	return nil
}

// findings describes the possible data loss detected while restoring a log.
type findings struct {
	doubtful bool
	lost     string // why the log is incomplete, or empty
}

// restoreSegment writes journal entries to a segment. It also advances the sync point past them, so that any hole
// before them is treated as damage.
func (r *restoring) restoreSegment(s *segment, entries []journaled, found *findings) error {
	f, err := r.disk.OpenReadWrite(s.file.name())
	if err != nil {
		return err
	}
	defer f.Close()
	point, hasSyncPoint, err := s.readSyncPoint(f)
	if err != nil {
		return err
	}
	target := restoreTarget{file: f, size: s.allocated, valid: -1}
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
	if !hasSyncPoint || position > s.allocated-syncPointSize {
		s.allocated = roundUp(max(s.allocated, position) + syncPointSize)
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

// restoreTarget is the segment file that journal entries are restored to.
type restoreTarget struct {
	file  vfs.File
	size  int64 // before the restore
	valid int64 // length of the file's valid prefix, or -1 if not yet computed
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
		// The segment already has these bytes, but rewrite them anyway: after a failed sync, the kernel may cache them
		// without ever flushing them. No records are missing, so a full disk isn't fatal here.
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
	// Usually only one of the batches is damaged. Write everything after the segment's last valid batch, so that `leat
	// log repair` can salvage the others.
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

// conflicts reports whether restoring an entry would overwrite different, valid batches. The have argument holds the
// segment's current bytes at that position.
func (t *restoreTarget) conflicts(e *journaled, have []byte) (bool, error) {
	for at := 0; at < len(e.batches); {
		b, _, err := record.Parse(e.batches[at:])
		if err != nil {
			return false, err
		}
		// A matching CRC field means that it's the same batch, so overwriting it can only repair damage.
		if there := record.Batch(have[at : at+len(b)]); there.CRC() != b.CRC() {
			if conflict, err := t.overlaps(e.position+int64(at), there, b); conflict || err != nil {
				return conflict, err
			}
		}
		at += len(b)
	}
	return false, nil
}

// overlaps reports whether writing next at position would alter the segment's valid prefix. The have argument holds
// the bytes that are there now. A write lost in a crash usually leaves zeros, so the segment is scanned only if
// nonzero bytes would change.
func (t *restoreTarget) overlaps(position int64, have, next []byte) (bool, error) {
	if slices.EqualFunc(have[:len(next)], next, func(old, new byte) bool { return old == 0 || old == new }) {
		return false, nil
	}
	if t.valid < 0 {
		valid, _, err := scan(t.file, 0, t.size, forHeaders, func(record.Batch, int64) error { return nil })
		if err != nil {
			return false, err
		}
		t.valid = valid
	}
	return position < t.valid, nil
}
