package file

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/leatlog/leat/topology/source"
)

// maxAbsent limits how many absent files a position remembers.
const maxAbsent = 500

// findRemains looks among the new files for what is left of the files that are missing, so that their lines aren't read
// again. It returns the cursors that are still missing, and the ones that were replaced by the cursor of a short copy.
func findRemains(cursors []*cursor, fresh, files []*diskFile) (missing, shortened []*cursor) {
	for _, c := range cursors {
		switch {
		case slices.ContainsFunc(fresh, c.claimIfBroken):
		case slices.ContainsFunc(fresh, func(f *diskFile) bool { return c.claimIfShortCopy(f, files) }):
			shortened = append(shortened, c)
		default:
			missing = append(missing, c)
		}
	}
	return missing, shortened
}

// claimIfBroken makes the cursor wait at a file that may have its content, but can't be read far enough to tell.
func (c *cursor) claimIfBroken(f *diskFile) bool {
	if f.cursor != nil {
		return false
	}
	isRelated := c.mayHaveRotatedTo(f) || c.hasGrownInto(f) || c.isUnchangedIn(f)
	mayBeArchive := f.stage == compressed && (isRelated || c.mayHaveMovedTo(f))
	if f.failure == nil && mayBeArchive && c.beginsLike(f) {
		if e := f.measure(); e.isCorrupt() || (e.damage != nil && e.length < c.Offset) {
			f.failure = f.damageError(e.damage)
			isRelated = true
		}
	}
	isOlder := f.stamp != stamp{} && f.stamp.Modified < c.Stamp.Modified-int64(stampResolution)
	if f.failure == nil || !isRelated || isOlder {
		return false
	}
	f.cursor = c
	return true
}

// claimIfShortCopy handles lines that were written and read after rotation had copied or compressed their file. The cursor
// is then beyond the end of the copy, and the whole copy has been read already.
//
// The cursor's hashes can confirm only the copy's start, which a later file could share. So the copy must be no newer than
// the last line that was read, or else share a full head with a file that was truncated in place.
func (c *cursor) claimIfShortCopy(f *diskFile, files []*diskFile) bool {
	hasNameOfCopy := extends(f.path, c.Path) || (f.stage != live && f.log == c.log())
	if f.cursor != nil || f.failure != nil || c.Stage == compressed || !hasNameOfCopy {
		return false
	}
	wasTruncated := slices.ContainsFunc(files, func(other *diskFile) bool { return other.path == c.Path && other.stamp.Inode == c.Stamp.Inode })
	sharesFullHead := c.Head.Length == headBytes && c.Head.begins(f.head)
	isEarlyCopy := f.stamp.Modified <= c.Stamp.Modified && c.beginsLike(f)
	isLateCopy := c.Stage == live && wasTruncated && sharesFullHead
	if !isEarlyCopy && !isLateCopy {
		return false
	}
	end, ok := f.cursorAtEnd()
	if !ok || end.Offset >= c.Offset {
		return false
	}
	end.Time = c.Time
	f.cursor = end
	return true
}

// setAside reports the files that have gone missing in this scan, and returns the absent cursors that are worth keeping.
func (t *tracker) setAside(absent, missing []*cursor, files []*diskFile) []*cursor {
	for _, c := range missing {
		c.Absence = t.reportMissing(c, files)
	}
	absent = slices.DeleteFunc(append(absent, missing...), func(c *cursor) bool {
		if c.Absence == lost && t.acceptLoss {
			c.Absence = gone
		}
		return c.Absence == gone && len(files) > 0
	})
	if extra := len(absent) - maxAbsent; extra > 0 {
		t.log.Warn("too many files are missing or no longer match the pattern, so some are forgotten: if they return, their lines will be repeated", "files", extra)
		absent = absent[extra:]
	}
	return absent
}

func (t *tracker) coversCursor(c *cursor) bool { return t.covers(c.Path) || t.covers(c.log()) }

// isExcluded reports whether the user has changed the pattern so that it leaves out the cursor's file.
func (t *tracker) isExcluded(c *cursor) bool { return t.patternChanged && !t.coversCursor(c) }

// reportMissing logs what it means that no file has a cursor's content.
func (t *tracker) reportMissing(c *cursor, files []*diskFile) absence {
	if t.isExcluded(c) {
		t.log.Info("a file no longer matches the pattern", "file", c.Path, "lines_read", c.Lines)
		return excluded
	}
	replaced := slices.ContainsFunc(files, func(f *diskFile) bool { return f.path == c.Path })
	rewrittenBetweenRuns := replaced && !t.follow
	if rewrittenBetweenRuns && c.Offset == 0 {
		return gone // the file was edited before we read any of it
	}
	// Rotation deletes the oldest files first, so nothing is missing as long as another known file of the log remains.
	hasSuccessor := slices.ContainsFunc(files, func(f *diskFile) bool { return f.cursor != nil && f.log == c.log() })
	mayHaveGrown := t.follow && (c.Stage == live || !hasSuccessor)
	if !c.Behind && !mayHaveGrown && !rewrittenBetweenRuns {
		return gone
	}
	t.lost++
	t.log.Warn("a file was deleted, truncated or rewritten: any unread lines are lost, and new content is read from its start",
		"file", c.Path, "lines_read", c.Lines)

	hasNewContent := slices.ContainsFunc(files, func(f *diskFile) bool { return f.path == c.Path && f.cursor == nil })
	cleanedUp := !hasNewContent && slices.ContainsFunc(t.cursors, c.precedesInSeries)
	mayHaveGrownUnwatched := mayHaveGrown && !t.scanned && !cleanedUp
	if !c.Failed && (c.Behind || mayHaveGrownUnwatched) { // removing a failed file is how the user ends its alert
		return lost
	}
	return gone
}

// precedesInSeries reports whether the cursor's file had already been followed by another file when both were last seen,
// as app-0130.log is followed by app-0131.log. The names are only a hint, so deleting such a file still causes a warning.
func (c *cursor) precedesInSeries(other *cursor) bool {
	isOlder := cmp.Or(cmp.Compare(c.Stamp.Modified, other.Stamp.Modified), cmp.Compare(c.Path, other.Path)) < 0
	isNumbered := filepath.Dir(c.Path) != filepath.Dir(other.Path) || serialNumber.MatchString(filepath.Base(c.Path))
	return isOlder && isNumbered && seriesOf(c.Path) == seriesOf(other.Path)
}

// lossError describes the lost files, or returns nil.
func (t *tracker) lossError() error {
	var places []string
	for _, c := range t.cursors {
		if c.Absence == lost {
			places = append(places, fmt.Sprintf("%s after line %d", c.Path, c.Lines))
		}
	}
	if len(places) == 0 {
		return nil
	}
	err := fmt.Errorf("a file was deleted, truncated or rewritten before it was finished, so lines may be missing from %s: "+
		"put the file back, or add the option file.AcceptLoss to do without those lines", summarize(places))
	if !t.follow {
		return fmt.Errorf("%w: %w", source.ErrCannotResume, err)
	}
	return err
}

// failureOf describes the files that can't be read, or returns nil.
func failureOf(files []*diskFile) error {
	var first error
	var others []string
	for _, f := range files {
		if first == nil {
			first = f.failure
		} else if f.failure != nil {
			others = append(others, f.path)
		}
	}
	if len(others) > 0 {
		return fmt.Errorf("%w (other files that can't be read: %s)", first, summarize(others))
	}
	return first
}

func summarize(items []string) string {
	const shown = 5
	if len(items) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(items[:shown], ", "), len(items)-shown)
	}
	return strings.Join(items, ", ")
}
