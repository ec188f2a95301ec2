package task

import (
	"context"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/mutant"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/changelog"
)

// Changelog writes to one partition of a changelog.
type Changelog interface {
	// Append copies and writes a record. A nil value is a tombstone.
	Append(timestamp int64, key, value []byte) error
	// NextOffset returns the offset after the last acknowledged record of Append, or -1 if there is none.
	NextOffset() int64
}

// LoggedStore is a store with its changelog. It is restored before the task starts. Then operators write to it, and the
// task commits it.
type LoggedStore struct {
	*changelog.Logged
	name     string
	log      Changelog           // nil if the store has none
	restorer *changelog.Restorer // nil after the restore
	followed bool                // the store belonged to a standby
	cleared  bool                // the store has no changelog and contained invalid state
	kept     int64               // position of restorer at the last Keep, or -1
	position state.Position
}

// OpenStore opens a store of a task. bounds are the current ends of its changelog partition. If the store has no
// changelog, log is nil and OpenStore uses only bounds.Log: the contents are valid as long as it does not change.
// interval is the time between checkpoints.
func OpenStore(ctx context.Context, backend state.Backend, id plan.TaskID, spec state.Spec, log Changelog, bounds changelog.Bounds, interval time.Duration) (*LoggedStore, error) {
	engine, err := backend.Open(ctx, id.String(), spec)
	if err != nil {
		return nil, err
	}
	s := &LoggedStore{name: spec.Name, log: log, kept: -1, position: state.Position{Log: bounds.Log, LeaderEpoch: -1}}
	cfg := changelog.Config{Spec: spec, Engine: engine, CheckpointInterval: interval}
	if log != nil {
		cfg.Append = func(key, value []byte, timestamp int64) error { return log.Append(timestamp, key, value) }
		s.restorer, err = changelog.NewRestorer(spec, engine, bounds)
	} else if found, ok := engine.Position(); ok && !found.Log.Matches(bounds.Log) {
		s.cleared = true
		err = engine.Clear()
	}
	if err == nil {
		s.Logged, err = changelog.New(cfg)
	}
	if err != nil {
		_ = engine.Close() // nothing was written
		return nil, err
	}
	return s, nil
}

// RestoreFrom returns the changelog offsets to restore, and the reason why the restore begins at next. If next equals
// end, the store is complete.
func (s *LoggedStore) RestoreFrom() (next, end int64, reason changelog.Reason) {
	if s.restorer == nil {
		if s.cleared {
			return 0, 0, changelog.OtherLog
		}
		return 0, 0, changelog.FromCheckpoint
	}
	p := s.restorer.Progress()
	if s.followed {
		return p.Next, p.End, FromStandby
	}
	return p.Next, p.End, s.restorer.Reason()
}

// LogID returns the id of the changelog for which the store was opened.
func (s *LoggedStore) LogID() state.LogID { return s.position.Log }

// Restore applies changelog records. next is the offset after them, and epoch the leader epoch of the last one.
func (s *LoggedStore) Restore(records []plan.Record, next int64, epoch int32) error {
	return s.restorer.Add(records, next, epoch)
}

// Restored ends the restore. Then the store can be read.
func (s *LoggedStore) Restored() error {
	if s.restorer == nil {
		return nil
	}
	if !s.restorer.Done() {
		return fmt.Errorf("the restore of store %q has only reached offset %d", s.name, s.restorer.Next())
	}
	// A checkpoint that contains everything needs no new one, unless it comes from a release that did not record the id
	// of the changelog.
	at, _ := s.Engine().Position()
	if s.restorer.Reason() != changelog.FromCheckpoint || s.restorer.Progress().Records > 0 || at.Log != s.position.Log {
		if err := s.Keep(); err != nil {
			return err
		}
	}
	s.position.Offset = s.restorer.Next()
	s.restorer = nil
	return s.Begin(s.position.Offset)
}

// Commit implements Store.
func (s *LoggedStore) Commit() error {
	if err := s.Logged.Commit(); err != nil {
		return err
	}
	if s.log != nil {
		s.position.Offset = max(s.position.Offset, s.log.NextOffset())
		if mutant.Is(mutant.StoreCheckpointAhead) {
			s.position.Offset++
		}
		s.CommittedAt(s.position.Offset)
	}
	return nil
}

// Checkpoint makes the committed state durable. Call it directly after Commit.
func (s *LoggedStore) Checkpoint(now time.Time) error {
	s.position.AsOf = now.UnixMilli() // only this task writes to the changelog
	return s.Logged.Checkpoint(s.position, now)
}
