package storage

import (
	"errors"
	"io/fs"

	"github.com/leatlog/leat/internal/kafka/record"
)

// Removals describes the tombstones and transaction markers that compaction has removed from a log.
//
// Most of what compaction removes is harmless to miss, because a later record replaces it. These two
// are not. A reader that has an old value and misses its tombstone keeps the value for ever. One that
// misses a marker never learns how the transaction ended. Package replica uses Removals to find the
// followers to which that has happened.
type Removals struct {
	// Below is an offset from which the log still has all tombstones and markers that matter. It is
	// durable and never decreases.
	Below int64
	// Count changes at the moment at which readers stop seeing a tombstone or marker. It is not
	// durable.
	Count int64
}

// Removals returns what was removed so far. Call it after a read, so that it covers what the read
// has missed.
func (l *Log) Removals() Removals {
	return Removals{Below: l.removedBelow.Load(), Count: l.removals.Load()}
}

// noteRemoved stores durably that tombstones or markers below an offset may be missing. Call it
// before they are. The caller holds mu.
func (l *Log) noteRemoved(below int64) error {
	if below <= l.removedBelow.Load() {
		return nil
	}
	if err := l.writeOffset(removalCheckpointName, below, true); err != nil {
		return err
	}
	l.removedBelow.Store(below)
	return nil
}

// lacksRecords reports whether the leader has removed records from a batch, or between it and the
// offset next. A follower cannot know what they were, so it must assume that they were tombstones.
// It may also have missed the start of a leader epoch there.
func lacksRecords(b record.Batch, next int64) bool {
	return b.BaseOffset() > next || b.Count() <= b.LastOffsetDelta()
}

// loadRemoved reads the checkpoint. If that is damaged, tombstones may be missing anywhere in the
// log. Call it after the recovery.
func (l *Log) loadRemoved() error {
	below, ok, err := l.readOffset(removalCheckpointName)
	if err != nil {
		return err
	}
	if !ok {
		if _, err := l.fs.Stat(l.path(removalCheckpointName)); !errors.Is(err, fs.ErrNotExist) {
			below = l.end.Load()
		}
	}
	l.removedBelow.Store(below)
	return nil
}
