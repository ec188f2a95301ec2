package file

import "slices"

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

// skipOrphanedCopies keeps a copy from being read once its original has gone. Its lines were read from the original, so it
// gets a cursor at its end. The exception is a copy whose original went missing before its first line was read.
func (t *tracker) skipOrphanedCopies(fresh []*diskFile, missing []*cursor) {
	for _, f := range fresh {
		isUnreadOriginal := func(c *cursor) bool { return c.Offset == 0 && c.mayHaveRotatedTo(f) }
		if f.cursor != nil || !slices.Contains(t.copies, f.stamp) || slices.ContainsFunc(missing, isUnreadOriginal) {
			continue
		}
		if end, ok := f.cursorAtEnd(); ok {
			f.cursor = end
		}
	}
}

// missingAmongEmpty returns the cursors of the empty files that have been deleted, or written and truncated again. An empty
// file has no content to be recognized by, so its cursor never moves. It is replaced in every scan.
func missingAmongEmpty(empty []*cursor, files []*diskFile) []*cursor {
	return slices.DeleteFunc(empty, func(c *cursor) bool {
		isStillThere := func(f *diskFile) bool {
			hasFilled := f.log == c.log() && f.stamp.Inode == c.Stamp.Inode && f.stamp.Size > 0
			hasFailed := f.path == c.Path && f.failure != nil
			return c.isUnchangedIn(f) || hasFilled || hasFailed
		}
		isRotatedCopy := func(f *diskFile) bool {
			hasNewName := f.cursor == nil || f.cursor.Path != f.path
			isLater := f.stamp.Modified >= c.Stamp.Modified
			return hasNewName && isLater && f.path != c.Path && c.mayHaveRotatedTo(f)
		}
		return slices.ContainsFunc(files, isStillThere) || slices.ContainsFunc(files, isRotatedCopy)
	})
}

// excuseCorrections handles a finite run that stopped at a bad line before it had read any of that line's file. If the user
// corrects the line, the file's start no longer matches its cursor, but nothing is lost.
func excuseCorrections(missing []*cursor, fresh []*diskFile) []*cursor {
	return slices.DeleteFunc(missing, func(c *cursor) bool {
		return c.Offset == 0 && slices.ContainsFunc(fresh, func(f *diskFile) bool { return f.path == c.Path })
	})
}
