package sources

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/security/redact"
	"github.com/leatlog/leat/topology/source"
)

// shortenedLetterBytes is the length to which input is truncated if it doesn't fit in a dead letter.
const shortenedLetterBytes = 16 << 10

var errNoCheckpoint = errors.New("the source's last records have no position: it must call Checkpoint before CaughtUp, Commit and the end of Read")

// Emit implements source.Output. A nil key or value is null.
func (s *session) Emit(r source.Record[[]byte, []byte]) error {
	return s.do(func() error {
		if s.Table && r.Key == nil {
			return s.reject("a row", r.Value, errors.New("a table's rows need a key"))
		}
		if s.RowTime != nil { // compaction would remove a good row in favor of one that the task drops
			if _, err := s.RowTime(&plan.Record{Key: r.Key, Value: r.Value}); err != nil {
				return s.reject(fmt.Sprintf("the row with key %.100q", r.Key), r.Value, err)
			}
		}
		s.beginWrite()
		if !r.Snapshot {
			if err := s.endSnapshot(); err != nil {
				return err
			}
		}
		at := s.timestampOf(r)
		if s.Table && r.Snapshot && s.bookmark.Loaded && !s.Reloads() { // for such a source, a reload is routine
			s.laterSnapshot.Do(func() { s.warnOfLaterSnapshot(at) })
		}
		var err error
		if s.Table {
			err = s.writeRow(at, r)
		} else {
			err = s.writeEvent(at, r)
		}
		if errors.Is(err, record.ErrRejected) {
			origin := fmt.Sprintf("the record with key %.100q", r.Key)
			if r.Origin != nil {
				origin = r.Origin.String()
			}
			return s.reject(origin, r.Value, err)
		}
		s.streak.Length = 0
		s.noteFormat()
		return err
	})
}

// warnOfLaterSnapshot warns that reloaded rows only apply from the given time on. Users may expect them to apply to
// all input, as a table's first snapshot does.
func (s *session) warnOfLaterSnapshot(at time.Time) {
	s.log.Warn().Time("from", at).Msg("the table's new rows apply from this time on, so results that were already computed " +
		"keep using its previous rows; to apply the new rows to all input, give the source a new name and start with --reset")
}

// beginWrite notes that the source has found new input.
func (s *session) beginWrite() {
	s.open.changed = true
	s.open.needsCheckpoint = true
}

func (s *session) endSnapshot() error {
	if s.bookmark.IsReplacing {
		if err := s.endReplacement(); err != nil {
			return err
		}
	}
	s.startedOver = false
	if !s.bookmark.Loaded || !s.bookmark.ClearedAt.IsZero() {
		s.bookmark.ClearedAt = time.Time{}
		s.bookmark.Loaded = true
		s.open.changed = true
	}
	return nil
}

// Reject implements source.Output.
func (s *session) Reject(origin string, raw []byte, cause error) error {
	return s.do(func() error { return s.reject(origin, raw, cause) })
}

func (s *session) reject(origin string, raw []byte, cause error) error {
	origin = redact.Text(origin)
	cause = fmt.Errorf("%s: %w", origin, redact.Error(cause))
	switch {
	case errors.Is(cause, plan.ErrTemporary):
		return cause
	case !s.Skip:
		return badRecord{fmt.Errorf("%w: to continue past such records, give the source topology.OnError with DeadLetter or Skip", cause)}
	case s.PauseAfter > 0 && s.streak.Length >= s.PauseAfter:
		return badRecord{plan.PausedError(s.streak.Length, cause)}
	}
	s.beginWrite()
	reason := plan.DropError
	if s.DeadLetter != "" {
		reason = plan.DropDeadLetter
		err := s.writeLetter(raw, cause)
		if errors.Is(err, record.ErrRejected) && len(raw) > shortenedLetterBytes {
			err = s.writeLetter(raw[:shortenedLetterBytes], fmt.Errorf("(shortened from %d bytes) %w", len(raw), cause))
		}
		if err != nil {
			return fmt.Errorf("write the dead letter for %s to topic %q: %w", origin, s.DeadLetter, err)
		}
	}
	if long := s.streak.Extend(cause); long != nil {
		s.cfg.Monitor.Warn(s.Operator, long)
	}
	s.cfg.Monitor.Dropped(s.Operator, reason, cause)
	return nil
}

// badRecord makes an error match source.ErrBadRecord without changing its text.
type badRecord struct{ error }

func (b badRecord) Unwrap() []error { return []error{b.error, source.ErrBadRecord} }

// writeLetter adds a dead letter to the transaction. It can't be redriven, because only the source could decode it.
func (s *session) writeLetter(raw []byte, cause error) error {
	letters, err := s.producer.Topic(s.writing, s.DeadLetter)
	if err != nil {
		return err
	}
	return letters.AppendByKey(s.cfg.Now().UnixMilli(), []byte(s.Name), raw, []plan.Header{
		{Key: plan.HeaderOperator, Value: []byte(s.Operator)},
		{Key: plan.HeaderError, Value: fmt.Appendf(nil, "%.1000s", cause)},
		{Key: plan.HeaderApp, Value: []byte(s.cfg.App)},
	})
}

// Checkpoint implements source.Output.
func (s *session) Checkpoint(position []byte) error {
	return s.do(func() error {
		if len(position) == 0 || len(position) > source.MaxPosition {
			return fmt.Errorf("the source's position has %d bytes: it needs between 1 and %d", len(position), source.MaxPosition)
		}
		s.open.needsCheckpoint = false
		if s.table.holdsPositions {
			s.table.heldPosition = append(s.table.heldPosition[:0], position...)
		} else {
			s.storePosition(position)
		}
		return s.commitAfter(s.cfg.CommitInterval)
	})
}

func (s *session) storePosition(position []byte) {
	if !bytes.Equal(position, s.bookmark.Position) {
		s.bookmark.Position = append(s.bookmark.Position[:0], position...)
		s.open.changed = true
		s.open.moved = true
	}
}

// Commit implements source.Output.
func (s *session) Commit() error { return s.doAtCheckpoint(s.commit) }

// CaughtUp implements source.Output.
func (s *session) CaughtUp(asOf time.Time) error {
	now := s.cfg.Now() // the app's clock, which tests can shift
	age := max(0, time.Since(asOf))
	return s.caughtUpUntil(max(0, now.Add(-age).UnixMilli()))
}

// caughtUpUntil notes that the source has emitted all input up to the given time. That time is published once the
// records are committed.
func (s *session) caughtUpUntil(until int64) error {
	return s.doAtCheckpoint(func() error {
		if err := s.endSnapshot(); err != nil {
			return err
		}
		if s.rebuildID != "" && s.bookmark.CaughtUpFor != s.rebuildID {
			s.bookmark.CaughtUpFor = s.rebuildID
			s.open.changed = true
		}
		s.readUntil = until
		s.saveCurrent(saveCurrentInterval)
		caughtUpBefore := s.fedUntil.Load() > 0 // the first catch-up is only published once the snapshot's end is committed
		if caughtUpBefore && s.open.records == 0 {
			s.fedUntil.Store(until)
		}
		return s.commitAfter(s.cfg.CommitInterval / 2)
	})
}
