package storage

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// A compacted segment replaces a group of segments in four steps. Whenever a crash occurs, the log ends up with
// either the group or the new segment:
//
//  1. Write and sync <base>.log.cleaned and <base>.txnindex.cleaned. If a crash follows, recovery removes these files.
//  2. Durably rename <base>.log.cleaned to <base>.log.swap. This is the commit point: if a crash follows, recovery
//     completes the remaining steps (finishSwaps).
//  3. Switch readers to the new segment. Remove the first segment's indexes and the group's other segments. Durably
//     rename the new .txnindex.
//  4. Durably rename <base>.log.swap to <base>.log.
//
// If the new segment has no batches from the group's last segments, recovery can't tell that they belonged to the
// group, and keeps them. That is harmless: it only means that less of the log is compacted. Segments are removed in
// order, with a sync after each one. Otherwise a crash could keep a value but lose its tombstone.

// syncCleaned makes a new segment durable (step 1), along with its transaction index, which it names with the given
// suffix. The log doesn't depend on these files yet, so failing to write them doesn't fence it.
func (l *Log) syncCleaned(w *cleanWriter, suffix string) error {
	s := w.segment
	if err := w.file.Sync(); err != nil {
		return fmt.Errorf("storage: sync %s: %w", s.file.name(), err)
	}
	if err := vfs.WriteFile(&l.fs, l.path(segmentName(s.base, suffix)), encodeAborted(s.aborted), true); err != nil {
		return err
	}
	if err := l.fs.SyncDir(l.dir); err != nil {
		return l.fence(fmt.Errorf("storage: sync %s: %w", l.dir, err))
	}
	return nil
}

// replaceSegments replaces a group of segments with a compacted one, whose files must be durable. It returns
// errObsolete if the group has changed in the meantime.
func (p *cleanPass) replaceSegments(group []*segment, s *segment) error {
	l := p.log
	// Hold mu for the whole swap. If truncation or retention ran halfway through, crash recovery would undo it.
	l.mu.Lock()
	defer l.mu.Unlock()
	at := slices.Index(l.segments, group[0])
	if err := p.prepareSwap(at); err != nil {
		l.discardCleaned(s)
		return err
	}
	l.compactedBelow.Store(max(l.compactedBelow.Load(), p.changedBelow))
	if err := l.swap(at, group, s, p.removedBelow > 0); err != nil {
		return l.fence(fmt.Errorf("storage: compact %s: %w", l.dir, err))
	}
	// Remove the producer snapshots that no longer fall on a segment boundary, since no truncation would use them. Keep
	// the newest one for the next restart.
	if err := l.removeSnapshots(s.base, min(l.segments[at+1].base, l.snapshotAt)); err != nil {
		return l.failed("remove a snapshot of", err)
	}
	if err := l.takeInventory(); err != nil {
		return l.failed("compact", err)
	}
	return l.settleIndexes(s)
}

// settleIndexes writes the indexes of a new segment.
func (l *Log) settleIndexes(s *segment) error {
	for _, x := range []*index{&s.index, &s.times} {
		// If the disk is full, the indexes stay in memory.
		if err := x.settle(); err != nil && !errors.Is(err, vfs.ErrNoSpace) {
			return l.failed("write an index of", err)
		}
	}
	return nil
}

// prepareSwap checks that the group starting at l.segments[at] is unchanged, and durably records what the swap is
// about to remove. The caller holds mu.
func (p *cleanPass) prepareSwap(at int) error {
	l := p.log
	if err := l.stillCleanable(p.work); err != nil {
		return err
	}
	if at < 0 {
		return errObsolete // retention has removed the first segment
	}
	err := l.allowGaps()
	if err == nil {
		err = l.noteRemoved(p.removedBelow)
	}
	if err == nil {
		err = l.dropInventory()
	}
	if err != nil {
		return l.failed("compact", err)
	}
	return nil
}

// swap replaces the group with s (steps 2 to 4). removes is true if compaction dropped a tombstone or marker. The
// caller holds mu.
func (l *Log) swap(at int, group []*segment, s *segment, removes bool) error {
	if err := l.rename(s, logSuffix+swapSuffix); err != nil {
		return err
	}
	if err := l.fs.SyncDir(l.dir); err != nil {
		return err
	}
	l.readMu.Lock()
	l.segments = slices.Replace(slices.Clone(l.segments), at, at+len(group), s)
	l.hints.clear()
	if removes {
		l.removals.Add(1)
	}
	l.readMu.Unlock()
	for _, old := range group {
		old.drop()
		if old.base == s.base {
			continue
		}
		if err := l.removeSegmentFiles(old.base); err != nil {
			return err
		}
		if err := l.fs.SyncDir(l.dir); err != nil {
			return err
		}
	}
	if err := l.settleDerived(s.base, true); err != nil {
		return err
	}
	if err := l.rename(s, logSuffix); err != nil {
		return err
	}
	return l.fs.SyncDir(l.dir)
}

// rename changes the suffix of a segment's file. It locks out readers, because they open the file by name.
func (l *Log) rename(s *segment, suffix string) error {
	l.readMu.Lock()
	defer l.readMu.Unlock()
	return l.renameLocked(s, suffix)
}

// renameLocked changes the suffix of a segment's file. The caller holds readMu.
func (l *Log) renameLocked(s *segment, suffix string) error {
	if err := l.fs.Rename(s.file.name(), l.path(segmentName(s.base, suffix))); err != nil {
		return err
	}
	s.file.suffix = suffix
	return nil
}

// settleDerived removes the stale indexes of a group's first segment. If rename is true, it also moves the new
// transaction index into place.
func (l *Log) settleDerived(base int64, rename bool) error {
	if err := l.remove(segmentName(base, indexSuffix), segmentName(base, timesSuffix)); err != nil {
		return err
	}
	if rename {
		aborted := l.path(segmentName(base, abortedSuffix))
		if err := l.fs.Rename(aborted+cleanedSuffix, aborted); err != nil {
			return err
		}
	}
	return l.fs.SyncDir(l.dir)
}

// discardCleaned removes the files of an abandoned compacted segment. It ignores errors, because the next attempt or
// restart will try again.
func (l *Log) discardCleaned(s *segment) {
	s.file.drop()
	_ = l.fs.Remove(l.path(segmentName(s.base, logSuffix) + cleanedSuffix))
	_ = l.fs.Remove(l.path(segmentName(s.base, abortedSuffix) + cleanedSuffix))
}

// finishSwaps completes replacements and splits that a crash interrupted. It returns the names of the
// files that are left.
func (l *Log) finishSwaps(names []string) ([]string, error) {
	changed := false
	for _, name := range names {
		var err error
		if base, ok := parseSegmentName(name, logSuffix+swapSuffix); ok {
			changed = true
			err = l.finishSwap(base, names)
		} else if p, ok := parseSplitName(name); ok {
			changed = true
			err = l.finishSplit(name, p, names)
		}
		if err != nil {
			return nil, fmt.Errorf("put %s in its place: %w", name, err)
		}
	}
	for _, name := range names {
		if !strings.HasSuffix(name, cleanedSuffix) {
			continue
		}
		changed = true
		if err := l.remove(name); err != nil {
			return nil, err
		}
	}
	if !changed {
		return names, nil
	}
	return l.fs.List(l.dir)
}

func (l *Log) finishSwap(base int64, names []string) error {
	final := l.path(segmentName(base, logSuffix))
	end, err := l.endOfFile(final+swapSuffix, base)
	if err != nil {
		return err
	}
	for _, name := range names {
		if other, ok := parseSegmentName(name, logSuffix); ok && other > base && other < end {
			if err := l.removeSegmentFiles(other); err != nil {
				return err
			}
		}
	}
	if err := l.settleDerived(base, slices.Contains(names, segmentName(base, abortedSuffix)+cleanedSuffix)); err != nil {
		return err
	}
	if err := l.fs.Rename(final+swapSuffix, final); err != nil {
		return err
	}
	return l.fs.SyncDir(l.dir)
}

// endOfFile returns the offset after the last batch in a segment file. It reads only headers: the
// file was synced, and readers detect damage.
func (l *Log) endOfFile(name string, base int64) (int64, error) {
	f, err := l.fs.Open(name)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return 0, err
	}
	w := windowOn(f)
	defer windows.Put(w)
	end := base
	for position := int64(0); position < size; {
		h, err := w.header(position, size)
		if errors.Is(err, errBadHeader) {
			return end, nil
		} else if err != nil {
			return 0, err
		}
		end = h.NextOffset()
		position += int64(h.Size())
	}
	return end, nil
}
