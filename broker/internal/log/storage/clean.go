package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/leatlog/leat/internal/mutant"
)

// Compaction keeps the last record of each key, if cleanup.policy contains compact. A pass reads
// the part of the log that has not been compacted into an offsetMap. Then it rewrites all full
// segments up to the end of that part, without the records that a later one replaces. If the map is
// too small for all keys, several passes follow each other. Offsets never change. As in Kafka,
// compaction keeps
//
//   - everything from the bound on. The bound is the lowest of the high watermark, the start of
//     the oldest open transaction, the first record younger than min.compaction.lag.ms, and the
//     last segment with records, so that the end of the log can always be read;
//   - a tombstone until delete.retention.ms after the first pass that read it. That pass writes
//     the time, the delete horizon, into the batch (KIP-534);
//   - a transaction marker, for the same time after its last record was removed;
//   - batches with sequence numbers that a producer may send again, without their records.
//
// So a tombstone needs two passes, and the marker behind it four. In the changelog of a store whose rows expire, these are most of
// the bytes. Kafka counts them as clean, and starts a pass when the new bytes outweigh the clean ones. Each pass then leaves more
// than the last, and the log grows for ever. Here they count as dirty again once delete.retention.ms has passed.
//
// Records of aborted transactions are removed at once. Records without a key stay, although Kafka
// removes them. They are from before the topic was compacted, or were not validated.
//
// A batch that cannot be read stays too, and so do the tombstones and markers after it. The batch may
// contain a value of a deleted key, and a reader that can decode it would see the key again. The checkpoint
// stays before that batch. So if a later version can read it, its keys are compared with all later records.
//
// A pass holds no lock while it reads and writes, so the log can be truncated, emptied, shortened by
// retention or deleted under it. The pass notices that when a read fails or when it wants to replace
// segments. It then ends with errObsolete, and the next one begins at the same offset. It must not
// skip the segments that have changed: it could remove a tombstone and leave the value.

// errObsolete says that the log has changed under a pass. This is no failure.
var errObsolete = errors.New("storage: the log has changed during its compaction")

// cleanable describes the part of a log that can be compacted.
type cleanable struct {
	from, bound int64  // the part that has not been compacted and may be
	dirty       int64  // bytes of this part in full segments
	clean       int64  // bytes before this part
	expired     int64  // those of the clean bytes that count as dirty again
	overdue     bool   // max.compaction.lag.ms has passed
	truncations uint32 // of the log
}

// expiring has the bytes of the tombstones that a pass has kept, and of the markers of transactions without other records. at is
// the time in milliseconds from which the next pass brings all of them closer to their removal.
//
// It is zero until the first pass after a restart, when any of the clean bytes may be such. To compact all logs at each start would be
// expensive. So that pass waits until there are dirty records older than delete.retention.ms, unless it is due for other reasons.
type expiring struct{ bytes, at int64 }

// ratio returns the share of bytes that have not been compacted.
func (c cleanable) ratio() float64 {
	if c.dirty == 0 {
		return 0
	}
	return float64(c.dirty+min(c.expired, c.clean)) / float64(c.dirty+c.clean)
}

// cleanable returns the part of the log below the last stable offset that can be compacted.
func (l *Log) cleanable(now time.Time, lastStable int64) (cleanable, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	cfg := l.config()
	if first, ok := l.producers.firstOpen(-1); ok {
		// The log may have been emptied and copied in part since the caller looked at it.
		lastStable = min(lastStable, first)
	}
	if mutant.Is(mutant.CompactionBeyondLastStable) {
		lastStable = l.end.Load()
	}
	c := cleanable{from: max(l.cleanedTo, l.passedTo, l.start.Load()), bound: lastStable, truncations: l.truncations}
	if !cfg.Compact || l.canAppend() != nil {
		return cleanable{}, nil
	}
	if now.UnixMilli() >= l.expiring.at {
		c.expired = l.expiring.bytes
	}
	// The last segment with records is never compacted.
	last := len(l.segments) - 1
	for last > 0 && l.segments[last].size.Load() == 0 {
		last--
	}
	c.bound = min(c.bound, l.segments[last].base)
	for i, s := range l.segments[:last] {
		size := s.size.Load()
		switch end := l.segments[i+1].base; {
		case s.base >= c.bound:
			return c, nil
		case end <= c.from:
			c.clean += size
			continue
		}
		newest, err := l.largestTimestamp(s)
		if err != nil {
			return cleanable{}, err
		}
		if cfg.MinCompactionLag > 0 && newest > now.Add(-cfg.MinCompactionLag).UnixMilli() {
			c.bound = s.base
			return c, nil
		}
		c.dirty += size
		if newest >= 0 && size > 0 && newest < now.Add(-cfg.MaxCompactionLag).UnixMilli() {
			c.overdue = true
		}
		if l.expiring == (expiring{}) && newest < now.Add(-cfg.DeleteRetention).UnixMilli() {
			c.expired = c.clean
		}
	}
	return c, nil
}

// due reports whether the log is dirty enough to be compacted.
func (c cleanable) due(cfg *Config) bool {
	return c.from < c.bound && c.dirty > 0 && (c.overdue || c.ratio() > cfg.MinCleanableRatio)
}

// mayHaveGaps reports whether offsets may be missing, because the log is or was compacted.
func (l *Log) mayHaveGaps() bool { return l.config().Compact || l.gaps.Load() }

// allowGaps stores durably that offsets may be missing, whatever the configuration becomes. The
// caller holds mu.
func (l *Log) allowGaps() error {
	if l.gaps.Load() {
		return nil
	}
	return l.setCleaned(max(l.cleanedTo, 0))
}

// setCleaned stores durably below which offset the log is compacted. If the file exists, offsets
// may be missing. The caller holds mu or has the only reference to the log.
func (l *Log) setCleaned(offset int64) error {
	if err := l.writeOffset(cleanerCheckpointName, offset, true); err != nil {
		return err
	}
	l.cleanedTo = offset
	l.gaps.Store(true)
	return nil
}

// lowerCleaned marks the log as not compacted from offset on. Call it before a truncation.
func (l *Log) lowerCleaned(offset int64) error {
	l.passedTo = min(l.passedTo, offset)
	if l.cleanedTo <= offset {
		return nil
	}
	return l.setCleaned(offset)
}

func (l *Log) loadCleaned() error {
	l.cleanedTo = -1
	offset, ok, err := l.readOffset(cleanerCheckpointName)
	if err != nil {
		return err
	}
	if ok {
		l.cleanedTo = offset
		l.gaps.Store(true)
	} else if _, err := l.fs.Stat(l.path(cleanerCheckpointName)); !errors.Is(err, fs.ErrNotExist) {
		l.gaps.Store(true) // damaged: compact everything again
	}
	return nil
}

// cleanedSegments is what a pass knows of the log: full segments, which the appender no longer
// changes.
type cleanedSegments struct {
	segments  []*segment // with the first segment that is not compacted, for its base offset
	aborted   map[int64][]abortedTxn
	producers map[int64]producer
}

// stillCleanable returns an error if the log accepts no writes, or was truncated after work was
// planned. The caller holds mu.
func (l *Log) stillCleanable(work cleanable) error {
	if l.truncations != work.truncations {
		return errObsolete
	}
	return l.canAppend()
}

// cleanView returns the full segments below the bound, their aborted transactions and the producers.
func (l *Log) cleanView(work cleanable) (cleanedSegments, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	v := cleanedSegments{aborted: map[int64][]abortedTxn{}, producers: map[int64]producer{}}
	if err := l.stillCleanable(work); err != nil {
		return v, err
	}
	for i, s := range l.segments {
		v.segments = append(v.segments, s)
		if s.base >= work.bound || i == len(l.segments)-1 {
			break
		}
	}
	for _, s := range l.segments {
		if err := l.loadAborted(s); err != nil {
			return v, fmt.Errorf("storage: %s: %w", l.path(segmentName(s.base, abortedSuffix)), err)
		}
		for _, t := range s.aborted {
			// The records of transactions whose end is not replicated yet are above the last stable
			// offset, and so above the bound.
			v.aborted[t.producerID] = append(v.aborted[t.producerID], t)
		}
	}
	for id, p := range l.producers.byID {
		v.producers[id] = *p
	}
	return v, nil
}
