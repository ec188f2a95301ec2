package file

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/topology/source"
)

// quietTime is how long a rotated file must stay unchanged before we assume that its writer is done with it.
const quietTime = 10 * time.Second

// maxExcluded limits how many files outside the pattern a position remembers.
const maxExcluded = 500

// errTableReplaced means that a scan has dropped all cursors. The caller clears the table and scans again.
var errTableReplaced = errors.New("a file of the table was replaced or removed")

// tracker finds out which file on disk each cursor belongs to. It holds no open files, so a running source and a
// restarted one take the same path through this code.
//
// Say that a cursor has read 100 lines of app.log, and logrotate runs with copytruncate and compress:
//
//  1. It copies app.log to app.log.1. The cursor stays with app.log. The copy begins like its original, so it is left out.
//  2. It truncates app.log. Now only app.log.1 has the 100 lines, so the cursor moves there, and app.log is a new file.
//  3. It writes app.log.1.gz, which is left out as a copy, and deletes app.log.1. The cursor moves to app.log.1.gz.
//
// A scan isn't atomic, so it changes the cursors only after it has verified that no such step happened in the meantime.
type tracker struct {
	options
	log     *slog.Logger
	cursors []*cursor
	// table is set if the files hold a table's rows. Such files get replaced instead of rotated.
	table bool
	// vanished holds the last cursors while no file matches at all, because the files may return after a remount.
	vanished []*cursor
	// excluded holds the cursors that a changed pattern has left out, so that a rollback doesn't repeat their lines.
	excluded []*cursor
	// scanned is set after the first scan. Before it, the files may have been unwatched for any length of time.
	scanned bool
	// patternChanged is set while the cursors come from a run with a different pattern.
	patternChanged bool
	// copies holds the paths that have been skipped as copies, so that each is logged only once.
	copies map[string]bool
	// lost counts the files that were abandoned with a warning.
	lost int
}

func newTracker(o options, from position, host source.Host) *tracker {
	t := &tracker{
		options: o, log: host.Logger, table: host.Table, cursors: from.Files, vanished: from.Vanished,
		patternChanged: from.Pattern != o.pattern, copies: map[string]bool{},
	}
	for _, c := range from.Excluded {
		if t.covers(c.Path) {
			t.cursors = append(t.cursors, c)
		} else {
			t.excluded = append(t.excluded, c)
		}
	}
	return t
}

func (t *tracker) position() position {
	return position{Pattern: t.pattern, Files: t.cursors, Vanished: t.vanished, Excluded: t.excluded}
}

// scan returns the files to read, in order and with their cursors.
func (t *tracker) scan() ([]*diskFile, error) {
	files, err := t.list()
	if err != nil {
		return nil, err
	}
	if len(files) == 0 && !t.follow {
		return nil, fmt.Errorf("no file matches %s: check the path, or use file.Follow to wait for files", t.pattern)
	}
	hasContent := slices.ContainsFunc(files, func(f *diskFile) bool { return f.stamp.Size > 0 })
	if t.table && t.follow && !hasContent {
		return nil, nil // the table keeps its rows and cursors until the new file arrives
	}
	lost, err := match(t.cursors, files)
	if err != nil {
		return nil, err
	}
	if t.table {
		if err := t.checkTable(files, lost); err != nil {
			return nil, err
		}
	}
	if err := t.matchVanished(files); err != nil {
		return nil, err
	}
	fresh, err := t.newFiles(files)
	if err != nil {
		return nil, err
	}
	if len(lost) > 0 || len(fresh) > 0 || len(t.vanished) > 0 {
		if err := t.verify(files); err != nil {
			return nil, err
		}
	}
	for _, c := range lost {
		if err := t.handleLost(c, files, fresh); err != nil {
			return nil, err
		}
	}
	for _, f := range fresh {
		f.cursor = cmp.Or(f.cursor, &cursor{Path: f.path, Head: prefixOf(f.head, headBytes), Tail: xxhash.Sum64(nil)})
	}
	if len(files) == 0 && !t.scanned {
		t.log.Warn("no file matches the pattern yet", "pattern", t.pattern)
	}
	t.setAside(lost, files)
	files = slices.DeleteFunc(files, func(f *diskFile) bool { return f.cursor == nil })
	t.adopt(files)
	return files, nil
}

// setAside keeps the lost cursors whose files may return.
func (t *tracker) setAside(lost []*cursor, files []*diskFile) {
	if len(files) > 0 {
		t.vanished = nil
	}
	for _, c := range lost {
		if t.isExcluded(c) {
			t.excluded = append(t.excluded, c)
		} else if len(files) == 0 {
			t.vanished = append(t.vanished, c)
		}
	}
	if extra := len(t.excluded) - maxExcluded; extra > 0 {
		t.log.Warn("too many files no longer match the pattern, so some are forgotten: if they match again, their lines will be repeated", "files", extra)
		t.excluded = t.excluded[extra:]
	}
}

// checkTable returns errTableReplaced unless the files still hold all the rows that were read.
func (t *tracker) checkTable(files []*diskFile, lost []*cursor) error {
	wasReplaced := len(lost) > 0
	for _, f := range files {
		edited, err := f.mayBeEdited()
		if err != nil {
			return err
		}
		wasReplaced = wasReplaced || edited
	}
	if !wasReplaced {
		return nil
	}
	t.log.Info("a file was replaced or removed, so the table is loaded again", "pattern", t.pattern)
	t.cursors = nil
	return errTableReplaced
}

// mayBeEdited reports whether a recognized file may have been modified other than by appending. A cursor checks only
// the start and end of what it has read, so it would miss a changed price in the middle of a table.
func (f *diskFile) mayBeEdited() (bool, error) {
	if f.cursor == nil || f.cursor.isUnchangedIn(f) {
		return false, nil
	}
	if !f.cursor.hasGrownInto(f) {
		return true, nil
	}
	all, err := f.open(0)
	if err != nil {
		return false, err
	}
	defer all.Close()
	checksum := crc32.New(castagnoli)
	if _, err := io.Copy(checksum, io.LimitReader(all, f.cursor.Offset)); err != nil {
		return false, fmt.Errorf("read %s: %w", f.path, err)
	}
	return checksum.Sum32() != f.cursor.Checksum, nil
}

// matchVanished reattaches the previous cursors to files that have reappeared.
func (t *tracker) matchVanished(files []*diskFile) error {
	if len(t.vanished) == 0 {
		return nil
	}
	_, err := match(t.vanished, files) // handleLost has already reported the files that don't return
	for _, f := range files {
		writtenAgain := f.cursor != nil && f.cursor.Stamp.Size == f.stamp.Size && f.cursor.Stamp.Modified != f.stamp.Modified
		if writtenAgain { // a new export with the same content is still new input
			f.cursor = nil
		}
	}
	return err
}

// adopt moves each cursor to the file that the scan has found for it.
func (t *tracker) adopt(files []*diskFile) {
	t.scanned = true
	t.patternChanged = false
	t.cursors = nil
	for _, f := range files {
		c := f.cursor
		if c.Path != f.path && familyOf(c.Path) != f.family {
			t.log.Warn("a file seems to have been renamed, so the lines that were already read won't be read again", "file", c.Path, "name", f.path, "lines_read", c.Lines)
		}
		if c.Stamp != f.stamp {
			c.Settled = false
			c.Behind = c.Behind || c.Offset == 0 || (f.stage != compressed && f.stamp.Size > c.Offset)
		}
		c.Path = f.path
		c.Stamp = f.stamp
		t.cursors = append(t.cursors, c)
	}
}

// list returns the files to consider, in the order in which they are read.
func (t *tracker) list() ([]*diskFile, error) {
	if t.follow && !t.table {
		return t.listWithRotated()
	}
	paths, err := filepath.Glob(filepath.Clean(t.pattern))
	if err != nil {
		return nil, err
	}
	return statAll(paths)
}

// listWithRotated returns the pattern's files, their rotated copies, and the known files that were renamed to something else.
func (t *tracker) listWithRotated() ([]*diskFile, error) {
	paths, err := t.globWithRotated()
	if err != nil {
		return nil, err
	}
	files, err := statAll(paths)
	if err != nil {
		return nil, err
	}
	listed := map[uint64]bool{0: true}
	for _, f := range files {
		listed[f.stamp.Inode] = true
	}
	for _, c := range t.cursors {
		if listed[c.Stamp.Inode] || t.isExcluded(c) {
			continue
		}
		if f, found, err := findRenamed(c); err != nil {
			return nil, err
		} else if found {
			files = append(files, f)
		}
	}
	slices.SortFunc(files, oldestFirst)
	return files, nil
}

// isExcluded reports whether the user has changed the pattern so that it leaves out the cursor's file.
func (t *tracker) isExcluded(c *cursor) bool { return t.patternChanged && !t.covers(c.Path) }

// findRenamed searches a cursor's directory for its inode.
func findRenamed(c *cursor) (f *diskFile, found bool, err error) {
	dir := filepath.Dir(c.Path)
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, false, err
	}
	for _, e := range entries {
		info, err := e.Info() // fails if the file has just been removed
		if err == nil && info.Mode().IsRegular() && inodeOf(info) == c.Stamp.Inode {
			f = newDiskFile(filepath.Join(dir, e.Name()), info)
			f.family = familyOf(c.Path)
			f.stage = max(f.stage, rotated)
			found, err = c.recognizes(f)
			return f, found, err
		}
	}
	return nil, false, nil
}

// match assigns each cursor to a file, and returns the cursors whose content wasn't found. Several files can have the
// same content, so it tries the candidates with the strongest evidence first.
func match(cursors []*cursor, files []*diskFile) (lost []*cursor, err error) {
	free := slices.Clone(files)
	slices.SortStableFunc(free, func(a, b *diskFile) int { return cmp.Compare(a.stage, b.stage) })
	for _, isCandidate := range []func(*cursor, *diskFile) bool{
		(*cursor).isStillAt,
		(*cursor).hasGrownInto,
		(*cursor).isUnchangedIn,
		(*cursor).mayHaveRotatedTo,
		(*cursor).mayHaveMovedTo,
	} {
		lost = nil
		for _, c := range cursors {
			i := slices.IndexFunc(free, func(f *diskFile) (found bool) {
				if isCandidate(c, f) {
					found, err = c.recognizes(f)
				}
				return found || err != nil
			})
			switch {
			case err != nil:
				return nil, err
			case i < 0:
				lost = append(lost, c)
			default:
				free[i].cursor = c
				free = slices.Delete(free, i, i+1)
			}
		}
		cursors = lost
	}
	return lost, nil
}

// isStillAt reports whether a file has the cursor's path and inode.
func (c *cursor) isStillAt(f *diskFile) bool {
	return c.Stamp.Inode == f.stamp.Inode && c.Path == f.path
}

// hasGrownInto reports whether the cursor's inode has grown, possibly under a new name.
func (c *cursor) hasGrownInto(f *diskFile) bool {
	return c.Stamp.Inode == f.stamp.Inode && c.Stamp.Size < f.stamp.Size
}

// isUnchangedIn reports whether a file is as the cursor last saw it, except for its name.
func (c *cursor) isUnchangedIn(f *diskFile) bool { return c.Stamp == f.stamp }

// mayHaveRotatedTo reports whether rotation could have copied or compressed the cursor's file into this one.
func (c *cursor) mayHaveRotatedTo(f *diskFile) bool { return familyOf(c.Path) == f.family }

// mayHaveMovedTo reports whether a file with an unrelated path and inode could be the cursor's file. Equal content isn't
// enough, because today's export can be the same as yesterday's.
func (c *cursor) mayHaveMovedTo(f *diskFile) bool {
	wasCompressed := f.stage == compressed && stageOf(c.Path) != compressed
	return wasCompressed || c.Stamp.Modified == f.stamp.Modified || filepath.Base(familyOf(c.Path)) == filepath.Base(f.family)
}

// recognizes reports whether a file begins with the content that the cursor has read.
func (c *cursor) recognizes(f *diskFile) (bool, error) {
	if c.Settled && c.Stamp == f.stamp {
		return true, nil
	}
	if err := f.loadHead(); err != nil || !c.Head.begins(f.head) {
		return false, err
	}
	rest, err := f.open(c.Offset)
	if isShort(err) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	defer rest.Close()
	return xxhash.Sum64(rest.tail) == c.Tail, nil
}

// newFiles returns the files that have no cursor, except for empty files and copies.
func (t *tracker) newFiles(files []*diskFile) (fresh []*diskFile, err error) {
	for _, f := range files {
		if f.cursor != nil || f.stamp.Size == 0 {
			continue
		}
		if err := f.loadHead(); err != nil {
			return nil, err
		}
		inProgress := t.follow && f.age < quietTime
		if inProgress && len(f.head) == 0 {
			continue
		}
		original, isCopy, err := findOriginal(f, files)
		switch {
		case err != nil:
			return nil, err
		case !isCopy:
			fresh = append(fresh, f)
		case !inProgress && !t.copies[f.path]:
			t.copies[f.path] = true
			t.log.Warn("a file is left out because it is a copy of another file", "file", f.path, "original", original.path)
		}
	}
	return fresh, nil
}

// findOriginal returns the file that rotation is copying or compressing into f.
func findOriginal(f *diskFile, files []*diskFile) (original *diskFile, found bool, err error) {
	for _, other := range files {
		if other.stage >= f.stage || other.family != f.family || len(f.head) == 0 {
			continue
		}
		if err := other.loadHead(); err != nil {
			return nil, false, err
		}
		// A copy can be ahead of its original, if the original has grown since it was listed.
		if bytes.HasPrefix(other.head, f.head) || (bytes.HasPrefix(f.head, other.head) && other.hasChanged()) {
			return other, true, nil
		}
	}
	return nil, false, nil
}

func (f *diskFile) hasChanged() bool {
	info, err := os.Stat(f.path)
	return err != nil || newDiskFile(f.path, info).stamp != f.stamp
}

// verify returns errRotated if rotation has taken a step since the files were listed.
func (t *tracker) verify(files []*diskFile) error {
	now, err := t.list()
	if err != nil {
		return err
	}
	current := map[string]*diskFile{}
	for _, f := range now {
		current[f.path] = f
	}
	if len(now) != len(files) {
		return errRotated
	}
	for _, f := range files {
		after := current[f.path]
		switch {
		case after == nil || after.stamp.Inode != f.stamp.Inode || after.stamp.Size < f.stamp.Size:
			return errRotated
		case after.stamp == f.stamp && f.age > stampResolution:
			continue // unchanged: any write to a file this old would have changed its stamp
		case after.stamp != f.stamp && f.cursor == nil && hasEarlierStage(f, files):
			return errRotated // it may be a copy that we saw before it was complete
		case f.cursor != nil && f.cursor.Settled && f.cursor.Stamp == f.stamp:
			return errRotated // it was matched only by its stamp, which may no longer be valid
		default:
			if err := f.checkHead(); err != nil {
				return err
			}
		}
	}
	return nil
}

func hasEarlierStage(f *diskFile, files []*diskFile) bool {
	return slices.ContainsFunc(files, func(other *diskFile) bool { return other.family == f.family && other.stage < f.stage })
}

// handleLost decides what to do about a cursor whose content can't be found in any file.
func (t *tracker) handleLost(c *cursor, files, fresh []*diskFile) error {
	if t.isExcluded(c) {
		t.log.Info("a file no longer matches the pattern", "file", c.Path, "lines_read", c.Lines)
		return nil
	}
	wasLive := stageOf(c.Path) == live
	if wasLive {
		if found, err := t.findShortCopy(c, fresh); found || err != nil {
			return err
		}
	}
	family := familyOf(c.Path)
	replaced := slices.ContainsFunc(files, func(f *diskFile) bool { return f.path == c.Path })
	rewrittenBetweenRuns := replaced && !t.follow
	if rewrittenBetweenRuns && c.Offset == 0 {
		return nil // the file was edited before we read any of it
	}
	// Rotation deletes the oldest files first, so nothing is missing as long as another known file of the family remains.
	hasSuccessor := slices.ContainsFunc(files, func(f *diskFile) bool { return f.cursor != nil && f.family == family })
	mayHaveGrown := t.follow && (wasLive || !hasSuccessor)
	hasNewContent := slices.ContainsFunc(files, func(f *diskFile) bool { return f.path == c.Path && f.cursor == nil })
	cleanedUp := !hasNewContent && slices.ContainsFunc(t.cursors, c.precedesInSeries)
	mayHaveGrownUnwatched := mayHaveGrown && !t.scanned && !cleanedUp
	likelyLoss := c.Behind || mayHaveGrownUnwatched
	switch {
	case likelyLoss && !t.acceptLoss:
		return fmt.Errorf("%w: %s was deleted, truncated or rewritten, so the lines after line %d can't be read: "+
			"put the file back, or add the option file.AcceptLoss to continue without them", source.ErrCannotResume, c.Path, c.Lines)
	case c.Behind || mayHaveGrown || rewrittenBetweenRuns:
		t.lost++
		t.log.Warn("a file was deleted, truncated or rewritten: any unread lines are lost, and new content is read from its start",
			"file", c.Path, "lines_read", c.Lines)
	}
	return nil
}

// precedesInSeries reports whether the cursor's file had already been followed by another file when both were last seen,
// as app-0130.log is followed by app-0131.log. The names are only a hint, so deleting such a file still causes a warning.
func (c *cursor) precedesInSeries(other *cursor) bool {
	isOlder := cmp.Or(cmp.Compare(c.Stamp.Modified, other.Stamp.Modified), cmp.Compare(c.Path, other.Path)) < 0
	isNumbered := filepath.Dir(c.Path) != filepath.Dir(other.Path) || serialNumber.MatchString(filepath.Base(c.Path))
	return isOlder && isNumbered && seriesOf(c.Path) == seriesOf(other.Path)
}

// findShortCopy handles lines that were written and read between the two steps of copytruncate. The cursor is then beyond
// the end of the copy, and the whole copy has been read already.
func (t *tracker) findShortCopy(c *cursor, fresh []*diskFile) (found bool, err error) {
	for _, f := range fresh {
		if f.cursor != nil || f.stage == live || f.family != c.Path {
			continue
		}
		sameStart := c.Head.begins(f.head) || (len(f.head) < c.Head.Length && c.First.begins(f.head))
		if !sameStart {
			continue
		}
		end, err := f.cursorAtEnd()
		if err != nil {
			return false, err
		}
		if end.Offset < c.Offset {
			f.cursor = end
			t.log.Warn("a file was written between being copied and truncated, which can lose lines: rotate it by renaming", "file", c.Path)
			return true, nil
		}
	}
	return false, nil
}

func (f *diskFile) cursorAtEnd() (*cursor, error) {
	all, err := f.open(0)
	if err != nil {
		return nil, err
	}
	defer all.Close()
	p := &progress{cursor: &cursor{Path: f.path}, head: f.head}
	for split := newSplitter(all, 0); err == nil; p.advance(split) {
		_, err = split.next()
	}
	if !isShort(err) {
		return nil, err
	}
	p.updateHashes()
	return p.cursor, nil
}
