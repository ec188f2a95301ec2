package storage

import (
	"errors"
	"fmt"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// syncTarget describes one sync.
type syncTarget struct {
	segment *segment
	file    vfs.File // the segment's file, already acquired
	size    int64    // segment size when the sync began
	end     int64    // log end offset when the sync began
	all     bool     // the whole file system is synced, including directory entries
}

// Sync makes everything appended so far durable, and advances SyncedOffset. It doesn't block appends. A failed sync
// fences the log and its directory, and is never retried, because the kernel may have dropped the data.
func (l *Log) Sync() error {
	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	if err := l.nameFirst(); err != nil {
		return err
	}
	target, err := l.beginSync(false)
	if err != nil || target.file == nil {
		return err
	}
	return l.endSync(target, target.file.Sync())
}

// nameFirst makes a new log's directory entries durable before its first sync, without blocking appends. The caller
// holds syncMu.
func (l *Log) nameFirst() error {
	l.mu.Lock()
	due := l.unnamed && !l.closed && l.end.Load() > l.synced.Load() && l.writable() == nil
	l.mu.Unlock()
	if !due {
		return nil
	}
	if err := l.syncNames(); err != nil {
		return l.fence(fmt.Errorf("storage: sync the names of %s: %w", l.dir, err))
	}
	l.mu.Lock()
	l.unnamed = false
	l.mu.Unlock()
	return nil
}

// beginSync captures what needs to be synced. The result's file is nil if there is nothing to do. Set all if you will
// sync the whole file system. The caller must hold syncMu until it has called endSync.
func (l *Log) beginSync(all bool) (syncTarget, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return syncTarget{}, fmt.Errorf("%w: %s", ErrClosed, l.dir)
	}
	if l.end.Load() == l.settled {
		return syncTarget{}, l.Damaged()
	}
	if err := l.writable(); err != nil {
		return syncTarget{}, err
	}
	s := l.active()
	f, err := s.file.acquire()
	if err != nil {
		return syncTarget{}, l.fence(err)
	}
	return syncTarget{segment: s, file: f, size: s.size.Load(), end: l.end.Load(), all: all}, nil
}

// endSync records the result of a sync.
func (l *Log) endSync(t syncTarget, failed error) error {
	defer t.segment.file.release()
	if failed != nil {
		return l.fence(fmt.Errorf("storage: sync %s: %w", t.segment.file.name(), failed))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if t.all {
		l.unnamed = false
	}
	l.settled = max(l.settled, t.end)
	l.synced.Store(max(l.synced.Load(), t.end))
	s := l.active()
	if s != t.segment || t.size <= s.syncedSize {
		return nil // the segment was rolled in the meantime, which synced it
	}
	s.syncedSize = t.size
	if s.size.Load() == t.size {
		s.unpin()
	}
	if err := l.saveSyncPoint(s, t.file); err != nil && !errors.Is(err, vfs.ErrNoSpace) {
		return l.fence(fmt.Errorf("storage: write to %s: %w", s.file.name(), err))
	}
	return nil
}

// hasBulk reports whether the log has so many new records that, if it bypasses the journal, it is synced in parallel
// with others.
func (l *Log) hasBulk() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.active()
	return s.size.Load()-max(s.syncedSize, s.journaled) > l.env.BulkBytes
}

// beginCommit returns the journal entry for the log's new records. It returns false if the log must be synced
// directly instead.
func (l *Log) beginCommit() (entry, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.active()
	position := max(s.syncedSize, s.journaled)
	size := s.size.Load() - position
	if l.closed || l.unnamed || size > splitFactor*l.env.BulkBytes || l.config().RemovesInTime() || l.writable() != nil {
		return entry{}, false
	}
	f, err := s.file.acquire()
	if err != nil {
		return entry{}, false // fall back to a direct Sync, which will report the error
	}
	return entry{log: l, segment: s, file: f, generation: l.generation, position: position, size: size, end: l.end.Load()}, true
}

// endCommit records the result of writing the log's entry to the journal.
func (l *Log) endCommit(e *entry, failed error) error {
	defer e.segment.file.release()
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case failed != nil:
		return failed
	case e.failed != nil:
		return l.fence(fmt.Errorf("storage: read %s: %w", e.segment.file.name(), e.failed))
	case l.generation == e.generation:
		e.segment.journaled = max(e.segment.journaled, e.position+e.size)
		l.synced.Store(max(l.synced.Load(), e.end))
	}
	return nil
}

// syncDamaged syncs a fenced log's active segment, which Sync refuses to do. The segment may hold the last copy of
// acknowledged records.
func (l *Log) syncDamaged() {
	l.mu.Lock()
	s := l.active()
	if l.closed || !s.pinned {
		l.mu.Unlock()
		return
	}
	f, err := s.file.acquire() // the file is already open, so this does no I/O
	l.mu.Unlock()
	if err == nil {
		err = f.Sync()
		s.file.release()
	}
	if err != nil {
		_ = l.env.directory.fence(fmt.Errorf("storage: sync %s: %w", s.file.name(), err)) // fence logs it
	}
}

// setSynced notes that the files of the log are durable below offset. The caller holds mu, or has the only
// reference to the log.
func (l *Log) setSynced(offset int64) {
	l.synced.Store(offset)
	l.settled = offset
}

// leaveJournal syncs the log and cancels its journal entries, in preparation for a truncation. The caller holds
// syncMu and mu.
func (l *Log) leaveJournal() error {
	if l.env.directory == nil {
		return nil
	}
	if l.settled < l.synced.Load() {
		s := l.active()
		f, err := s.file.acquire()
		if err != nil {
			return err
		}
		defer s.file.release()
		if err := f.Sync(); err != nil {
			return err
		}
		s.syncedSize = s.size.Load()
		l.setSynced(l.end.Load())
	}
	return l.forgetJournal()
}

// forgetJournal cancels the log's journal entries, including any in flight, so that crash recovery won't restore
// them. The caller holds mu.
func (l *Log) forgetJournal() error {
	d := l.env.directory
	if d == nil {
		return nil
	}
	d.journal.leave(l)
	return d.journal.forget(l.dir)
}
