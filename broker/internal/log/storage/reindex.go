package storage

import (
	"fmt"
	"math"
)

// ensureIndexes validates a full segment's indexes on first use, and rebuilds them if they are missing or wrong. The
// active segment's indexes were validated when the log was opened.
func (l *Log) ensureIndexes(s *segment) error {
	if s.checked.Load() {
		return nil
	}
	s.health.Lock()
	if s.checked.Load() {
		s.health.Unlock()
		return nil
	}
	err := s.checkIndexes(l.config().IndexInterval)
	if err == nil {
		s.checked.Store(true)
	}
	s.health.Unlock()
	if err != nil {
		return l.rebuildIndexes(s, err.Error())
	}
	return nil
}

func (s *segment) checkIndexes(interval int) error {
	offsets, _, err := s.index.validBelow(s.end.Load(), s.size.Load()-1)
	if err != nil {
		return err
	}
	times, _, err := s.times.validBelow(s.end.Load(), math.MaxInt64)
	if err != nil {
		return err
	}
	if offsets < s.index.entries() || times < s.times.entries() {
		return fmt.Errorf("%w: it has entries beyond offset %d", errIndex, s.end.Load())
	}
	lacksOffsets := offsets == 0 && s.size.Load() > 2*int64(interval)+blockSize
	lacksTimes := times == 0 && s.size.Load() > 0
	if lacksOffsets || lacksTimes {
		return fmt.Errorf("%w: it is empty", errIndex)
	}
	return nil
}

// rebuildIndexes rebuilds the indexes of a full segment from its batches.
func (l *Log) rebuildIndexes(s *segment, reason string) error {
	s.health.Lock()
	defer s.health.Unlock()
	l.logger().Warn().Str("file", s.file.name()).Str("reason", reason).Msg("rebuilding the indexes of a segment")
	fresh := l.newSegmentInMemory(s.base)
	if err := l.indexSegment(s, fresh); err != nil {
		return err
	}
	fresh.noteTime()
	s.setNewest(fresh.newest())
	s.hasTimes.Store(true)
	for _, x := range []struct{ old, new *index }{{&s.index, &fresh.index}, {&s.times, &fresh.times}} {
		if err := x.old.replace(x.new); err != nil {
			return err
		}
	}
	s.checked.Store(true)
	return nil
}

func (l *Log) flushIndexes(s *segment) error {
	s.noteTime()
	s.hasTimes.Store(true)
	if err := s.index.flush(true); err != nil {
		return err
	}
	return s.times.flush(true)
}
