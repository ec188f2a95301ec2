package changelog

import (
	"context"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/mutant"
	"github.com/leatlog/leat/state"
)

// Writer writes to one partition of a changelog.
type Writer interface {
	// Append copies and writes a record. timestamp is in milliseconds since the epoch. A nil value is a tombstone.
	Append(timestamp int64, key, value []byte) error
	// NextOffset returns the offset after the last acknowledged record of Append, or -1 if there is none.
	NextOffset() int64
}

// Store is a [state.Store] with its changelog. Restore it first, and call [Store.WriteTo] before the first write. It is
// not safe for concurrent use, but the result of Engine is.
type Store struct {
	*logged
	writer   Writer
	restorer *restorer // nil after the restore, and without a changelog
	reason   Reason
	kept     int64 // position of restorer at the last Keep, or -1
	position state.Position
	strays   Strays // of the restore, when that has ended
	written  uint64 // fingerprint of the last record since the last Commit or Abort, or 0
}

// Open opens a store of a task. bounds are the present ends of its changelog partition, and checkpointInterval is the
// time after which CheckpointDue reports true.
//
// For a store without a changelog, Open uses only bounds.Log. The contents are valid as long as that does not change.
func Open(ctx context.Context, backend state.Backend, task string, spec state.Spec, bounds Bounds, checkpointInterval time.Duration) (*Store, error) {
	engine, err := backend.Open(ctx, task, spec)
	if err != nil {
		return nil, err
	}
	s := &Store{reason: FromCheckpoint, kept: -1, position: state.Position{Log: bounds.Log, LeaderEpoch: -1}}
	cfg := loggedConfig{Spec: spec, Engine: engine, CheckpointInterval: checkpointInterval}
	if !spec.NoChangelog {
		cfg.Append = func(key, value []byte, timestamp int64) error {
			s.written = record.Fingerprint(timestamp, key, value)
			return s.writer.Append(timestamp, key, value)
		}
		s.restorer, err = newRestorer(spec, engine, bounds)
		if err == nil {
			s.reason = s.restorer.Reason()
		}
	} else if found, ok := engine.Position(); ok && !found.Log.Matches(bounds.Log) {
		s.reason = OtherLog
		err = engine.Clear()
	}
	if err == nil {
		s.logged, err = newLogged(cfg)
	}
	if err != nil {
		_ = engine.Close() // nothing was written
		return nil, err
	}
	return s, nil
}

// WriteTo sets or replaces the writer of the changelog. A store without a changelog needs none.
func (s *Store) WriteTo(w Writer) { s.writer = w }

// RestoreFrom returns the changelog offsets that remain to be restored, and the reason why the restore began where it
// did. If next equals end, the store is complete.
func (s *Store) RestoreFrom() (next, end int64, reason Reason) {
	if s.restorer == nil {
		return 0, 0, s.reason
	}
	return s.restorer.next, s.restorer.end, s.reason
}

// Last returns the last changelog record that a store has while it is being restored, or zero.
func (s *Store) Last() state.RecordID {
	if s.restorer == nil {
		return state.RecordID{}
	}
	return s.restorer.last
}

// StartOver clears a store that was just opened, because its changelog lacks the record of [Store.Last].
func (s *Store) StartOver(bounds Bounds) error {
	if err := s.Engine().Clear(); err != nil {
		return err
	}
	r, err := newRestorer(s.cfg.Spec, s.Engine(), bounds)
	if err == nil {
		s.restorer = r
		s.reason = Diverged
	}
	return err
}

// Abort drops the writes since the last Commit.
func (s *Store) Abort() {
	s.written = 0
	s.logged.Abort()
}

// LogID returns the id of the changelog for which the store was opened.
func (s *Store) LogID() state.LogID { return s.position.Log }

// Restore applies committed changelog records. It ignores those that it has seen, and those after the end. next is the
// offset after the fetched records, and epoch the leader epoch of the last one, or -1.
func (s *Store) Restore(records []Record, next int64, epoch int32) error {
	return s.restorer.Add(records, next, epoch)
}

// Restored ends the restore. Then the store can be read. It writes the restored rows to disk, which can take minutes.
// If ctx ends first, it returns an error, and the store must be closed.
func (s *Store) Restored(ctx context.Context) error {
	if s.restorer == nil {
		return nil
	}
	if !s.restorer.Done() {
		return fmt.Errorf("the restore of store %q has only reached offset %d", s.cfg.Spec.Name, s.restorer.next)
	}
	if s.restorer.Reason() != FromCheckpoint || s.restorer.records > 0 { // otherwise the checkpoint has everything
		if err := s.keep(ctx); err != nil {
			return err
		}
	}
	s.position.Offset = s.restorer.next
	s.position.Last = s.restorer.last
	s.strays = s.restorer.strays
	s.restorer = nil
	return s.begin(s.position.Offset)
}

// End returns the changelog offset after the records that the store has restored or written. Records count when the writer
// has got their acknowledgement. It is 0 for a store without a changelog.
func (s *Store) End() int64 {
	if s.writer == nil {
		return s.position.Offset
	}
	return max(s.position.Offset, s.writer.NextOffset())
}

// Commit applies the writes since the last Commit to the engine. Call it after their changelog records are committed.
// After an error, close the store and open it again.
func (s *Store) Commit() error {
	if err := s.logged.Commit(); err != nil {
		return err
	}
	if s.writer != nil {
		s.position.Offset = s.End()
		if s.written != 0 {
			s.position.Last = state.RecordID{Offset: s.position.Offset - 1, Fingerprint: s.written}
			s.written = 0
		}
		if mutant.Is(mutant.StoreCheckpointAhead) {
			s.position.Offset++
		}
		s.committedAt(s.position.Offset)
	}
	return nil
}

// Checkpoint makes the committed state durable. Call it directly after Commit.
func (s *Store) Checkpoint(now time.Time) error {
	s.position.AsOf = now.UnixMilli() // only this task writes to the changelog
	return s.checkpoint(s.position, now)
}

// Follow is [Store.Restore] for a standby. It also applies records after the end that the changelog had at Open.
func (s *Store) Follow(records []Record, next int64, epoch int32) error {
	s.restorer.end = max(s.restorer.end, next)
	return s.Restore(records, next, epoch)
}

// CaughtUp notes that a standby has all records that the changelog has now.
func (s *Store) CaughtUp(now time.Time) { s.restorer.asOf = max(s.restorer.asOf, now.UnixMilli()) }

// Keep makes the records that a standby has followed durable.
func (s *Store) Keep() error { return s.keep(context.Background()) }

func (s *Store) keep(ctx context.Context) error {
	if s.kept == s.restorer.next {
		return nil
	}
	if err := s.restorer.Finish(ctx); err != nil {
		return err
	}
	s.kept = s.restorer.next
	return nil
}

// Promote prepares the store of a standby for the restore of the remaining records. bounds are the present ends of the
// changelog. Promote returns false if the store does not match them. Then close it and open it again.
func (s *Store) Promote(bounds Bounds) bool {
	if next := s.restorer.next; !s.position.Log.Matches(bounds.Log) || next < bounds.Start || next > bounds.End {
		return false
	}
	s.restorer.end = max(s.restorer.end, bounds.End)
	s.reason = FromStandby
	return true
}
