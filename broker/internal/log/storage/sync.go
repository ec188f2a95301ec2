package storage

import (
	"errors"
	"fmt"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// syncTarget describes one sync.
type syncTarget struct {
	segment *segment
	file    vfs.File // the acquired file of segment
	size    int64    // bytes of segment
	end     int64    // of the log
	all     bool     // the whole file system is synced, with names
}

// Sync syncs the files of the log, and moves SyncedOffset to the end that the log has at the call. Appends
// continue meanwhile. A failed sync fences the log and its directory. It is never repeated, because
// the kernel may have dropped the data.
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

// nameFirst makes the names of a new log durable before its first sync. Appends continue meanwhile.
// The caller holds syncMu.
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

// beginSync returns what has to be synced. Its file is nil if there is nothing. all says that the
// caller syncs the whole file system. beginSync locks syncMu until endSync.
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

// endSync takes the result of a sync.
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
		return nil // a new segment began in the meantime, which synced this one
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

// hasBulk reports whether the log has too many new records for the journal.
func (l *Log) hasBulk() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.active()
	return s.size.Load()-max(s.syncedSize, s.journaled) > l.env.BulkBytes
}

// beginCommit returns what the journal has to store of the log. It returns false if the log must be synced by
// itself.
func (l *Log) beginCommit() (entry, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.active()
	position := max(s.syncedSize, s.journaled)
	size := s.size.Load() - position
	if l.closed || l.unnamed || size > l.env.BulkBytes || l.config().removesInTime() || l.writable() != nil {
		return entry{}, false
	}
	f, err := s.file.acquire()
	if err != nil {
		return entry{}, false // Sync returns the error
	}
	return entry{log: l, segment: s, file: f, generation: l.generation, position: position, size: size, end: l.end.Load()}, true
}

// endCommit takes the result of a round of the journal.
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

// syncDamaged syncs the active segment of a fenced log, which accepts no other sync. It may be the last copy of
// acknowledged records.
func (l *Log) syncDamaged() {
	l.mu.Lock()
	s := l.active()
	if l.closed || !s.pinned {
		l.mu.Unlock()
		return
	}
	f, err := s.file.acquire() // it is open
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

// leaveJournal makes the log independent of the journal, before the end of the log is removed. The caller
// holds syncMu and mu.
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

// forgetJournal keeps the records that the journal has, or is about to get, out of the log after a crash. The
// caller holds mu.
func (l *Log) forgetJournal() error {
	d := l.env.directory
	if d == nil {
		return nil
	}
	d.journal.leave(l)
	return d.journal.forget(l.dir)
}
