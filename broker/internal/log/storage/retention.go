package storage

import "time"

// ApplyRetention removes the oldest segments, for as long as their newest record is older than RetentionAge or the
// rest of the log still holds RetentionBytes. It returns the number of segments removed, and does nothing unless
// Config.Delete is set.
//
// Only segments entirely below the high watermark are removed. If the active segment qualifies, a new one is started
// first, as in Kafka.
func (l *Log) ApplyRetention(now time.Time, highWatermark int64) (removedSegments int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.canAppend(); err != nil {
		return 0, err
	}
	cfg := l.config()
	if !cfg.Delete {
		return 0, nil
	}
	due := 0
	size := l.Size()
	for i, s := range l.segments {
		next := l.segments[min(i+1, len(l.segments)-1)] // its base becomes the start, and may follow a compaction gap
		if max(s.end.Load(), next.base) > highWatermark || (s.size.Load() == 0 && i == len(l.segments)-1) {
			break
		}
		if s.size.Load() == 0 {
			due++ // compaction removed all records
			continue
		}
		bySize := cfg.RetentionBytes >= 0 && size-s.size.Load() >= cfg.RetentionBytes
		byAge := false
		if !bySize && cfg.RetentionAge >= 0 {
			newest, err := l.largestTimestamp(s)
			if err != nil {
				return 0, err
			}
			byAge = cfg.tooOld(newest, now)
		}
		if !bySize && !byAge {
			break
		}
		size -= s.size.Load()
		due++
	}
	if due == 0 {
		return 0, nil
	}
	if due == len(l.segments) {
		if err := l.roll(l.end.Load()); err != nil {
			return 0, err
		}
	}
	start := max(l.segments[due].base, l.start.Load())
	// The new start is durable before any segment is removed, so a crash leaves no gap.
	if err := l.writeOffset(logStartName, start, true); err != nil {
		return 0, l.failed("advance start of", err)
	}
	return due, l.startAt(start)
}

// ExpireBefore moves the start over the expired batches below limit, even if the rest of their segment hasn't expired.
// limit must not exceed the high watermark.
func (l *Log) ExpireBefore(now time.Time, limit int64) error {
	if _, err := l.ApplyRetention(now, limit); err != nil {
		return err
	}
	l.mu.Lock()
	kept, err := l.firstKept(l.segments[0], now, limit)
	l.mu.Unlock()
	if err != nil || kept.position == 0 {
		return err
	}
	return l.AdvanceStart(min(kept.base, limit))
}

// largestTimestamp returns the largest timestamp of a segment, or -1. The caller holds mu or
// readMu.
func (l *Log) largestTimestamp(s *segment) (int64, error) {
	err := l.loadTimes(s)
	return s.maxTime.Load(), err
}
