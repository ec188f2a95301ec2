package storage

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"

	"github.com/leatlog/leat/internal/kafka/record"
)

// A repair can take lost records from another copy of the log, such as another replica or a backup. That copy may
// itself be damaged or end early. Even its valid batches can be unusable, for two reasons:
//
//   - The copy may hold different records at the same offsets, which a previous leader wrote but never committed. An
//     offset and a leader epoch together identify a record and its history, so the epochs must match.
//   - Compaction may have removed a tombstone or marker from one log, while the other still has the record that it
//     deleted or aborted. Merging the logs would resurrect that record. So each log must be compacted at least up to
//     the other's last such removal. That is usually the case, because tombstones and markers are kept for
//     delete.retention.ms after they are first compacted.

// errUnfit means that a copy can't be used to repair a log.
var errUnfit = errors.New("cannot take records from")

// borrow fills holes with batches from the copy in dir. id is the damaged log's topic ID, or zero if it is unknown.
func (s *salvage) borrow(dir string, id [16]byte, holes []hole) error {
	if path.Base(dir) != path.Base(s.log.dir) {
		return fmt.Errorf("%w %s: name a directory of the same partition, %s", errUnfit, dir, path.Base(s.log.dir))
	}
	other, err := openSalvage(s.log.env, dir)
	if err != nil {
		return err
	}
	if otherID, err := readTopicID(s.log.env.FS, dir); err == nil && id != [16]byte{} && otherID != id {
		return fmt.Errorf("%w %s, which belongs to another topic of the same name: leave it out", errUnfit, dir)
	}
	next := other.from
	before := len(s.borrowed)
	take := func(b record.Batch, h hole) error {
		switch known := s.log.epochs.at(b.BaseOffset()); {
		case known >= 0 && known != b.LeaderEpoch():
		case known < 0 && (s.log.epochs.at(h.to) < 0 || s.log.epochs.at(h.to) != other.log.epochs.at(h.to)):
		case h.from < s.removedBelow && other.cleanedTo < s.removedBelow, h.from < other.removedBelow && s.cleanedTo < min(h.to, other.removedBelow):
			return fmt.Errorf("%w %s: one of the logs has dropped deletions that the other has not applied yet, so deleted keys could return. "+
				"Use another copy, or repair without this one", errUnfit, dir)
		default:
			s.borrowed = append(s.borrowed, slices.Clone(b))
		}
		return nil
	}
	_, err = other.walk(func(b record.Batch, _ bool) error {
		gap := next
		next = b.NextOffset()
		for _, h := range holes {
			// Offsets that were compacted away in the copy don't count as lost.
			if from, to := max(gap, h.from), min(b.BaseOffset(), h.to); from < to && to-from <= math.MaxInt32 {
				if err := take(record.Placeholder(from, to, max(other.log.epochs.at(from), 0), b.MaxTimestamp()), h); err != nil {
					return err
				}
			}
			// In an uncompacted log, an empty batch is just a hole left by an earlier repair.
			insideHole := h.from <= b.BaseOffset() && b.NextOffset() <= h.to
			if insideHole && (b.Count() > 0 || other.log.gaps.Load()) {
				return take(b, h)
			}
		}
		return nil
	}, func(h hole) error { next = h.to; return nil })
	if len(s.borrowed) > before {
		s.removedBelow = max(s.removedBelow, other.removedBelow)
		s.cleanedTo = min(s.cleanedTo, other.cleanedTo)
	}
	slices.SortFunc(s.borrowed, func(a, b record.Batch) int { return cmp.Compare(a.BaseOffset(), b.BaseOffset()) })
	return err
}

// fill visits the borrowed batches of a hole, and reports the parts that are still missing.
func (w *salvageWalk) fill(h hole) error {
	for ; len(w.pending) > 0 && w.pending[0].BaseOffset() < h.to; w.pending = w.pending[1:] {
		b := w.pending[0]
		if b.BaseOffset() > h.from {
			if err := w.miss(hole{from: h.from, to: b.BaseOffset(), absent: h.absent}); err != nil {
				return err
			}
		}
		h.from = b.NextOffset()
		h.data = false
		w.epoch = max(w.epoch, b.LeaderEpoch())
		if err := w.visit(b, slices.ContainsFunc(w.lost, func(l *DamageError) bool { return l.Offset == b.BaseOffset() })); err != nil {
			return err
		}
	}
	if h.from == h.to {
		return nil
	}
	return w.miss(h)
}

// holes returns the ranges of offsets that are still missing.
func (s *salvage) holes() (list []hole, err error) {
	_, err = s.walk(func(record.Batch, bool) error { return nil }, func(h hole) error { list = append(list, h); return nil })
	return list, err
}
