package task

import (
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/state/changelog"
)

// FromStandby is the reason of a restore that continues the copy of a standby.
const FromStandby changelog.Reason = "continues the copy of a standby"

// The store of a standby follows its changelog without an end:
//
//	OpenStore
//	Follow    for new records
//	Keep      regularly, as a checkpoint
//	Promote   when the task moves to this process, which then restores the rest
//	Close     otherwise

// Follow is [LoggedStore.Restore] for records after the end that the changelog had at OpenStore.
func (s *LoggedStore) Follow(records []plan.Record, next int64, epoch int32) error {
	s.restorer.Extend(next)
	return s.Restore(records, next, epoch)
}

// CaughtUp records that the store has all records of the changelog now.
func (s *LoggedStore) CaughtUp(now time.Time) { s.restorer.CaughtUp(now.UnixMilli()) }

// Keep makes the followed records durable.
func (s *LoggedStore) Keep() error {
	if s.kept == s.restorer.Next() {
		return nil
	}
	if err := s.restorer.Finish(); err != nil {
		return err
	}
	s.kept = s.restorer.Next()
	return nil
}

// Promote prepares the store for the restore of the remaining records. bounds are the current ends of the changelog.
// Promote returns false if the store does not match them. Then it must be closed and opened again.
func (s *LoggedStore) Promote(bounds changelog.Bounds) bool {
	if !s.position.Log.Matches(bounds.Log) {
		return false
	}
	if next := s.restorer.Next(); next < bounds.Start || next > bounds.End {
		return false
	}
	s.restorer.Extend(bounds.End)
	s.followed = true
	return true
}
