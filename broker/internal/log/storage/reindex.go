package storage

import "fmt"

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
	entries, err := s.index.all()
	if err != nil {
		return err
	}
	times, err := s.times.all()
	if err != nil {
		return err
	}
	lacksOffsets := len(entries) == 0 && s.size.Load() > 2*int64(interval)+blockSize
	lacksTimes := len(times) == 0 && s.size.Load() > 0
	if lacksOffsets || lacksTimes {
		return fmt.Errorf("%w: it is empty", errIndex)
	}
	if err := validIndex(entries, s.size.Load(), s.offsets()); err != nil {
		return err
	}
	return validTimes(times, s.offsets())
}

// rebuildIndexes rebuilds the indexes of a full segment from its batches.
func (l *Log) rebuildIndexes(s *segment, reason string) error {
	s.health.Lock()
	defer s.health.Unlock()
	l.logger().Warn().Str("file", s.file.name()).Str("reason", reason).Msg("rebuilding the indexes of a segment")
	fresh := l.newSegment(s.base)
	fresh.index.inMemory = true
	fresh.times.inMemory = true
	if err := l.indexSegment(s, fresh); err != nil {
		return err
	}
	fresh.noteTime()
	s.maxTime.Store(fresh.maxTime.Load())
	s.maxOffset.Store(fresh.maxOffset.Load())
	s.hasTimes.Store(true)
	for _, x := range []struct{ old, new *index }{{&s.index, &fresh.index}, {&s.times, &fresh.times}} {
		if err := x.old.replace(x.new.pending); err != nil {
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
