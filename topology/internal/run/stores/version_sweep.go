package stores

import (
	"bytes"
	"encoding/binary"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
)

const (
	// A sweep examines sweptPerWrite rows per written row, plus sweptAtLeast. At that rate it finishes a full pass before
	// the store has grown by a third, and still makes progress when there are few writes.
	sweptPerWrite = 4
	sweptAtLeast  = 16
	// sweepChunk limits how many rows a sweep remembers at once.
	sweepChunk = 1024
)

// versionSweeper deletes versions that have fallen out of a store's history. They can be anywhere in the store, so it
// cycles through all rows, a few per commit.
type versionSweeper struct {
	store plan.Store
	// written counts the rows that were written since the last sweep.
	written int
	// cursor is where the next sweep starts. nil is the first row.
	cursor []byte
	dead   [][]byte
}

// sweptRow is a version that the sweep has read. Whether it can be deleted depends on the next version.
type sweptRow struct {
	key, prefix []byte
	removal     bool
	// whole is set if the sweep has read all earlier versions of the key.
	whole bool
}

// time returns the time from which the version is valid.
func (r sweptRow) time() int64 { return int64(binary.BigEndian.Uint64(r.key[len(r.prefix):])) }

// sweep examines the next few rows, and deletes those that no query can reach. Queries can reach each key's latest
// version, and any version that is valid at or after horizon. now is the timestamp for the changelog tombstones.
func (s *versionSweeper) sweep(horizon, now int64) error {
	if s.written == 0 {
		return nil // only writes advance the horizon, so nothing more has expired
	}
	left := sweptPerWrite*s.written + sweptAtLeast
	s.written = 0
	for left > 1 { // judging a row requires reading its successor
		looked, err := s.chunk(min(left, sweepChunk), horizon)
		if err != nil {
			return err
		}
		for _, key := range s.dead {
			if err := s.store.Delete(key, now); err != nil {
				return err
			}
		}
		if s.cursor == nil {
			return nil
		}
		left -= looked
	}
	return nil
}

// chunk examines up to limit rows and advances the cursor. limit must be at least 2.
func (s *versionSweeper) chunk(limit int, horizon int64) (looked int, err error) {
	var first, last sweptRow
	clear(s.dead)
	s.dead = s.dead[:0]
	full := false
	from := s.cursor
	if len(from) <= len(statekey.VersionClockKey()) { // skip the clock row, which sorts before all versions
		from = append(statekey.VersionClockKey(), 0)
	}
	err = s.store.Scan(from, nil, false, func(key, value []byte) bool {
		looked++
		prefix, ok := statekey.VersionPrefix(key)
		if !ok {
			return true // not a version
		}
		row := sweptRow{key: bytes.Clone(key), removal: isRemoval(value)}
		row.prefix = row.key[:len(prefix)]
		if same := last.key != nil && bytes.Equal(last.prefix, row.prefix); same {
			row.whole = last.whole
			s.judge(last, &row, horizon)
		} else {
			row.whole = bytes.Compare(row.prefix, s.cursor) >= 0
			s.judge(last, nil, horizon)
		}
		last = row
		if first.key == nil {
			first = row
		}
		full = looked == limit
		return !full
	})
	switch {
	case err != nil:
	case !full:
		s.judge(last, nil, horizon)
		s.cursor = nil
	case bytes.Equal(first.prefix, last.prefix):
		s.cursor = last.key // the key has many versions: continue within it
	default:
		s.cursor = last.prefix
	}
	return looked, err
}

// judge adds a row to s.dead if no query can reach it. next is the key's next version, or nil. If a key's latest
// version is a removal, it is deleted only along with all older versions. Otherwise an older value would reappear.
func (s *versionSweeper) judge(row sweptRow, next *sweptRow, horizon int64) {
	switch {
	case row.key == nil:
		return
	case next != nil && next.time() > horizon:
		return
	case next == nil && !(row.removal && row.whole && row.time() <= horizon):
		return
	}
	s.dead = append(s.dead, row.key)
}
