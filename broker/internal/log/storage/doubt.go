package storage

import (
	"errors"
	"io/fs"
	"path"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// After a crash, a log is in one of three conditions:
//
//   - Sound: the recovery has found no trace of a write that it could not read. That proves nothing, because a
//     lost file or tail may leave no trace. So the controller compares even such a log with other replicas.
//   - Doubtful: the last write before the crash, to the journal or to the segment, is invalid, and the recovery
//     has dropped it. Usually the power failed before the sync, so nothing in it was acknowledged. But a bit that
//     flips after the sync leaves the same picture. The log is usable, but the controller waits without a limit
//     for other replicas to compare it with.
//   - Damaged: something before the last write is invalid or missing. The log is fenced.
//
// The recovery removes the evidence, and the process may crash again before anything was done about it. So
// the finding is first stored as a file in the directory of the log.
const (
	// doubtfulName is an empty file that exists until [Log.Trust] is called.
	doubtfulName = "doubtful"
	// incompleteName has the reason why the log is damaged although its segments may be valid. It exists until the
	// log is emptied or repaired.
	incompleteName = "incomplete"
)

// doubtAdvice ends the log lines about doubtful logs.
const doubtAdvice = "After a power failure this is expected, and such a write was never acknowledged. If the disk has damaged it instead, " +
	"its records are copied from another replica, or are lost if there is none"

// writeFinding creates one of these files.
func writeFinding(disk vfs.FS, dir, name, text string, durably bool) error {
	if durably {
		return vfs.ReplaceFile(disk, dir, name, []byte(text))
	}
	return vfs.WriteFile(disk, path.Join(dir, name), []byte(text), false)
}

// readIncomplete returns why the log is incomplete, or nil.
func (l *Log) readIncomplete() (reason, err error) {
	text, err := l.readIfExists(incompleteName)
	if text == nil || err != nil {
		return nil, err
	}
	return errors.New(string(text)), nil
}

// removeFinding removes one of these files, if it exists.
func (l *Log) removeFinding(name string) error {
	if err := l.fs.Remove(l.path(name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Doubt makes the log doubtful. The metadata log has no directory, and package quorum checks its end.
func (l *Log) Doubt() error {
	if l.env.directory == nil || l.doubtful.Swap(true) {
		return nil
	}
	if err := writeFinding(&l.fs, l.dir, doubtfulName, "", true); !errors.Is(err, vfs.ErrNoSpace) {
		return err
	}
	return nil // a full disk must not prevent the start, and the file is needed only after another crash
}

// Doubtful reports whether the log may lack records that were acknowledged before it was opened. This is true of
// a log that opens damaged, too.
func (l *Log) Doubtful() bool { return l.doubtful.Load() }

// Trust ends the doubt. Call it when the controller knows of it.
func (l *Log) Trust() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.doubtful.Swap(false) || l.closed {
		return nil
	}
	return l.removeFinding(doubtfulName) // if a crash brings the file back, the log is only compared again
}

// Reached returns the offset that the log is known to have reached. That is EndOffset, unless damage hides
// the end of the log.
func (l *Log) Reached() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return max(l.end.Load(), l.hiddenEnd)
}
