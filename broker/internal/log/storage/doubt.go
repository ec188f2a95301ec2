package storage

import (
	"errors"
	"sync/atomic"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// After a crash, a log is in one of three conditions:
//
//   - Sound: recovery found nothing wrong. That doesn't prove that the log is complete, because a lost file or tail
//     may leave no trace. So the controller still compares it with the other replicas.
//   - Doubtful: the last write before the crash, to either the journal or the segment, was invalid, and recovery
//     dropped it. Usually the power failed before the sync, so none of it was acknowledged. But a bit that flips
//     after the sync looks exactly the same. The log is usable, but the controller will wait indefinitely for other
//     replicas to compare it with.
//   - Damaged: something before the last write is invalid or missing. The log is fenced.
//
// Recovery destroys the evidence, and the process may crash again before anyone has acted on it. So recovery first
// records its finding as a marker file in the log's directory.
const (
	// doubtfulName is an empty file that exists until [Log.Trust] is called.
	doubtfulName = "doubtful"
	// unprovenName is an empty file that exists while the log is [Log.Unproven]. Without it, the next inventory or
	// producer snapshot would hide the loss from a later restart.
	unprovenName = "unproven"
	// incompleteName is a file that marks the log as damaged even if its segments look valid. It contains the reason, and
	// exists until the log is emptied or repaired.
	incompleteName = "incomplete"
)

// doubtAdvice is appended to warnings about doubtful logs.
const doubtAdvice = "After a power failure this is expected, and such a write was never acknowledged. If the disk has damaged it instead, " +
	"its records are copied from another replica, or are lost if there is none"

// readIncomplete returns why the log is incomplete, or nil.
func (l *Log) readIncomplete() (reason, err error) {
	text, err := l.readIfExists(incompleteName)
	if text == nil || err != nil {
		return nil, err
	}
	return errors.New(string(text)), nil
}

// Doubt marks the log as possibly missing acknowledged records. It does nothing for a standalone log such as the
// metadata log, whose length package quorum checks itself.
func (l *Log) Doubt() error { return l.mark(&l.doubtful, doubtfulName) }

// mark sets a flag and creates its marker file, unless the log is standalone.
func (l *Log) mark(flag *atomic.Bool, name string) error {
	if l.env.directory == nil || flag.Swap(true) {
		return nil
	}
	if err := writeFile(&l.fs, l.dir, name, nil, true); !errors.Is(err, vfs.ErrNoSpace) {
		return err
	}
	return nil // a full disk must not prevent startup, and the file matters only after another crash
}

// Doubtful reports whether the log may be missing records that were acknowledged before it was opened. That includes
// any log that was found damaged when it was opened.
func (l *Log) Doubtful() bool { return l.doubtful.Load() }

// Trust clears the log's doubtful mark. Call it once the controller has been told about the possible loss.
func (l *Log) Trust() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.doubtful.Swap(false) || l.closed {
		return nil
	}
	return l.remove(doubtfulName) // no sync needed: if a crash restores the file, the log is just compared again
}

// Reached returns the offset that the log is known to have reached. That is EndOffset, unless damage hides
// the end of the log.
func (l *Log) Reached() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return max(l.end.Load(), l.hiddenEnd)
}
