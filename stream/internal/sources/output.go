package sources

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/topology/source"
)

const (
	// rememberedKeyBytes limits the set of keys that Clear remembers to avoid duplicate tombstones. keyOverhead is the
	// size of one map entry.
	rememberedKeyBytes = 8 << 20
	keyOverhead        = 48
	// shortenedLetterBytes is the length to which input is truncated if it doesn't fit in a dead letter.
	shortenedLetterBytes = 16 << 10
)

var (
	snapshotMark    = []plan.Header{{Key: plan.HeaderSnapshot}}
	errNoCheckpoint = errors.New("the source's last records have no position: it must call Checkpoint before CaughtUp, Commit and the end of Read")
)

// Emit implements source.Output. A nil key or value is null.
func (s *session) Emit(r source.Record[[]byte, []byte]) error {
	return s.do(func() error {
		if s.Table && r.Key == nil {
			return s.reject("a row", r.Value, errors.New("a table's rows need a key"))
		}
		s.beginWrite()
		if !r.Snapshot {
			s.endSnapshot()
		}
		at := s.timestampOf(r)
		if s.Table && r.Snapshot && s.bookmark.Loaded {
			s.laterSnapshot.Do(func() { s.warnOfLaterSnapshot(at) })
		}
		var err error
		if s.Table {
			err = s.write(at, r.Key, r.Value)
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

func (s *session) endSnapshot() {
	s.startedOver = false
	if !s.bookmark.Loaded || !s.bookmark.ClearedAt.IsZero() {
		s.bookmark.ClearedAt = time.Time{}
		s.bookmark.Loaded = true
		s.open.changed = true
	}
}

func (s *session) write(at time.Time, key, value []byte) error {
	var headers []plan.Header
	if s.Table && !s.bookmark.Loaded {
		headers = snapshotMark
	}
	partition := int32(0)
	if n := s.topic.Partitions(); key != nil && n > 1 {
		partition = client.PartitionOf(key, n)
	}
	if err := s.topic.Append(partition, at.UnixMilli(), key, value, headers); err != nil {
		return err
	}
	s.open.records++
	s.noteCurrent(at)
	return nil
}

// Reject implements source.Output.
func (s *session) Reject(origin string, raw []byte, cause error) error {
	return s.do(func() error { return s.reject(origin, raw, cause) })
}

func (s *session) reject(origin string, raw []byte, cause error) error {
	cause = fmt.Errorf("%s: %w", origin, cause)
	switch {
	case errors.Is(cause, plan.ErrTemporary):
		return cause
	case !s.Skip:
		return badRecord{fmt.Errorf("%w: correct the input, or give the source topology.OnError with DeadLetter or Skip", cause)}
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

// Clear implements source.Output.
func (s *session) Clear(at time.Time) error {
	if !s.Table {
		return nil
	}
	return s.do(func() error { return s.deleteRows(cmp.Or(at, s.bookmark.CurrentAt, s.cfg.Now())) })
}

// deleteRows writes a tombstone for each key that has had a row since the last Clear. It has to see the open transaction's rows,
// so it reads uncommitted records. It therefore deletes the keys of aborted rows too, which changes nothing.
func (s *session) deleteRows(at time.Time) error {
	s.beginWrite()
	s.startedOver = true
	if s.bookmark.ClearedAt.IsZero() {
		s.bookmark.ClearedAt = at
	}
	if err := s.producer.Flush(s.writing); err != nil {
		return err
	}
	ends, err := endsOf(s.reading, s.cfg.Client, s.Topic)
	if err != nil {
		return err
	}
	deleted := map[string]bool{}
	size := 0
	deleteRow := func(r *plan.Record) error {
		if r.Value == nil || deleted[string(r.Key)] {
			return nil
		}
		if size < rememberedKeyBytes {
			size += len(r.Key) + keyOverhead
			deleted[string(r.Key)] = true
		}
		return s.write(s.bookmark.ClearedAt, r.Key, nil)
	}
	cleared := map[int32]int64{}
	for p, end := range ends {
		if err := s.cfg.Client.ReadRange(s.reading, p, s.bookmark.Cleared[p.Partition], end, false, deleteRow); err != nil {
			return fmt.Errorf("delete the table's rows: %w", err)
		}
		cleared[p.Partition] = end
	}
	s.bookmark.Cleared = cleared
	s.clearFormats()
	return nil
}

// Checkpoint implements source.Output.
func (s *session) Checkpoint(position []byte) error {
	return s.do(func() error {
		if len(position) == 0 || len(position) > source.MaxPosition {
			return fmt.Errorf("the source's position has %d bytes: it needs between 1 and %d", len(position), source.MaxPosition)
		}
		s.open.needsCheckpoint = false
		if !bytes.Equal(position, s.bookmark.Position) {
			s.bookmark.Position = append(s.bookmark.Position[:0], position...)
			s.open.changed = true
			s.open.moved = true
		}
		return s.commitAfter(s.cfg.CommitInterval)
	})
}

// Commit implements source.Output.
func (s *session) Commit() error {
	return s.do(func() error {
		if s.open.needsCheckpoint {
			return errNoCheckpoint
		}
		return s.commit()
	})
}

// CaughtUp implements source.Output.
func (s *session) CaughtUp(asOf time.Time) error {
	now := s.cfg.Now() // the app's clock, which tests can shift
	age := max(0, time.Since(asOf))
	return s.caughtUpUntil(max(0, now.Add(-age).UnixMilli()))
}

// caughtUpUntil notes that the source has emitted all input up to the given time. That time is published once the
// records are committed.
func (s *session) caughtUpUntil(until int64) error {
	return s.do(func() error {
		if s.open.needsCheckpoint {
			return errNoCheckpoint
		}
		s.endSnapshot()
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
