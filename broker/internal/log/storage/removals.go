package storage

import "github.com/leatlog/leat/internal/kafka/record"

// Removals describes the tombstones and transaction markers that compaction has removed from a log.
//
// A reader can safely miss most compacted records, because later records supersede them. But a reader that has seen a
// value and misses its tombstone keeps the value forever, and a reader that misses a marker never learns how the
// transaction ended. Package replica uses Removals to detect followers in that situation.
type Removals struct {
	// Below is the offset below which tombstones and markers may have been removed. It is durable and never decreases.
	Below int64
	// Count is incremented whenever a removal becomes visible to readers. It isn't persisted.
	Count int64
}

// Removals returns the removals so far. Call it after a read, so that the result covers anything that the read missed.
func (l *Log) Removals() Removals {
	return Removals{Below: l.removedBelow.Load(), Count: l.removals.Load()}
}

// noteRemoved durably records that tombstones or markers below an offset may be missing. Call it before removing
// them. The caller holds mu.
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

// lacksRecords reports whether the leader has compacted away records, either within b or between the expected next
// offset and b. A follower can't know what those records were, so it must assume that they included tombstones. They
// may also have included the start of a leader epoch.
func lacksRecords(b record.Batch, next int64) bool {
	return b.BaseOffset() > next || b.Count() <= b.LastOffsetDelta()
}

// loadRemoved reads the removal checkpoint. If the file is damaged, it assumes that tombstones may be missing
// anywhere in the log. Call it after recovery.
func (l *Log) loadRemoved() error {
	below, invalid, err := l.readOffset(removalCheckpointName)
	if isDamaged(invalid) {
		below = l.end.Load()
	}
	l.removedBelow.Store(below)
	return err
}
