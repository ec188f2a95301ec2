package storage

import (
	"fmt"
	"math"
	"math/bits"
	"slices"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// salvage reads the valid batches of a damaged log.
type salvage struct {
	log              *Log // not opened; only its checkpoints are loaded
	bases, snapshots []int64
	start            int64
	from             int64          // base offset of the first segment, even if that segment is lost
	lost             []*DamageError // full segments that are missing or too short
	borrowed         []record.Batch // from other copies, sorted; see repair_borrow.go
	// derived is the offset below which the transaction indexes, snapshots and epochs on disk are complete.
	derived int64
	// Tombstones and markers may be missing below removedBelow, and all records below cleanedTo are compacted. Both
	// values account for any copies that batches were borrowed from.
	removedBelow, cleanedTo int64
}

// hole is a range of offsets without valid batches.
type hole struct {
	from, to int64
	// data is true if the hole is known to have been a single data batch, and not a transaction marker.
	data bool
	// absent is true if the bytes are missing altogether. The segment's transaction index may then be gone too.
	absent bool
}

func openSalvage(env *Env, dir string) (*salvage, error) {
	l := &Log{env: env, fs: logFS{FS: env.FS}, dir: dir}
	names, err := env.FS.List(dir)
	if err != nil {
		return nil, err
	}
	if names, err = l.finishSwaps(names); err != nil {
		return nil, err
	}
	s := &salvage{log: l, bases: offsetsIn(names, logSuffix), snapshots: offsetsIn(names, snapshotSuffix)}
	if len(s.bases) == 0 {
		return nil, fmt.Errorf("storage: %s has no segments: restore it from a backup", dir)
	}
	s.start, _, err = l.readOffset(logStartName)
	if err != nil {
		return nil, err
	}
	for len(s.bases) > 1 && s.bases[1] <= s.start {
		s.bases = s.bases[1:]
	}
	l.recoveryPoint, _, err = l.readOffset(recoveryPointName)
	if err != nil {
		return nil, err
	}
	s.derived = max(l.recoveryPoint, s.bases[len(s.bases)-1])
	if err := l.loadCleaned(); err != nil {
		return nil, err
	}
	l.end.Store(math.MaxInt64) // if its checkpoint is damaged, loadRemoved assumes removals up to this offset
	if err := l.loadRemoved(); err != nil {
		return nil, err
	}
	s.removedBelow = l.removedBelow.Load()
	s.cleanedTo = l.cleanedTo
	s.lost, _, err = l.checkInventory(s.bases[0])
	if err != nil {
		return nil, err
	}
	s.from = s.bases[0]
	if len(s.lost) > 0 {
		s.from = min(s.from, s.lost[0].Offset)
	}
	return s, l.loadEpochs()
}

// salvageWalk is one pass over the log.
type salvageWalk struct {
	*salvage
	visit     func(b record.Batch, firstOfSegment bool) error
	miss      func(hole) error
	next      int64 // offset after the last batch or hole
	epoch     int32 // the last batch's leader epoch
	corrected []string
	pending   []record.Batch // borrowed batches that haven't been visited yet
}

// walk calls visit for each valid batch and miss for each hole, in offset order. It returns descriptions of the
// batches that it corrected.
func (s *salvage) walk(visit func(b record.Batch, firstOfSegment bool) error, miss func(hole) error) ([]string, error) {
	w := salvageWalk{salvage: s, visit: visit, miss: miss, next: s.from, pending: s.borrowed}
	if err := w.reach(s.bases[0], nil, false); err != nil {
		return nil, err
	}
	for i, base := range s.bases {
		data, err := vfs.ReadFile(s.log.env.FS, s.log.path(segmentName(base, logSuffix)))
		if err != nil {
			return nil, err
		}
		end := max(s.derived, s.start)
		last := i == len(s.bases)-1
		if !last {
			end = s.bases[i+1]
		}
		if point, ok := decodeSyncPoint(data[max(0, len(data)-syncPointSize):], base, int64(len(data))); ok {
			end = max(end, point.offset)
			if !last {
				data = data[:point.position] // the node crashed before trimming this segment
			}
		}
		if err := w.segment(data, end, last); err != nil {
			return nil, err
		}
	}
	return w.corrected, nil
}

// segment walks a segment that was durable up to offset end. Only the last segment may have batches beyond that
// offset.
func (w *salvageWalk) segment(data []byte, end int64, last bool) error {
	var skipped []byte // the first run of invalid bytes since the last valid batch
	first := true
	for found := record.Find(data); ; {
		if len(skipped) == 0 {
			skipped = found.Skipped
		}
		b := found.Batch
		mended := found.Mended
		if b == nil {
			return w.reach(end, skipped, last)
		}
		found = record.Find(found.Rest)
		limit := end
		if last && w.next >= end {
			limit = math.MaxInt64
		}
		base, ok := w.place(b, found.Batch, len(skipped) > 0, limit)
		if !ok {
			if len(skipped) == 0 {
				skipped = b
			}
			continue
		}
		epoch := w.epochOf(b, found.Batch, base)
		skippedOnlyGarbage := len(skipped) > 0 && base == w.next
		if mended || base != b.BaseOffset() || epoch != b.LeaderEpoch() || skippedOnlyGarbage {
			w.corrected = append(w.corrected, fmt.Sprintf("the batch at offset %d", base))
		}
		b.SetBaseOffset(base)
		b.SetLeaderEpoch(epoch)
		if err := w.reach(base, skipped, false); err != nil {
			return err
		}
		w.next = b.NextOffset()
		w.epoch = epoch
		if err := w.visit(b, first); err != nil {
			return err
		}
		skipped, first = nil, false
	}
}

// reach advances to offset. Any skipped offsets are treated as a hole, unless compaction explains them.
func (w *salvageWalk) reach(offset int64, skipped []byte, endOfLog bool) error {
	h := hole{from: w.next, to: offset, absent: len(skipped) == 0}
	w.next = max(w.next, offset)
	if h.from >= h.to {
		return nil
	}
	compacted := len(skipped) == 0 && w.log.gaps.Load() && !endOfLog && !w.lostIn(h)
	if compacted {
		return nil
	}
	if len(skipped) >= record.HeaderSize {
		// Check whether the invalid bytes were a single data batch that spans the hole. Both Count and LastOffsetDelta give a
		// batch's number of offsets, so one of them survives a flipped bit.
		b := record.Batch(skipped)
		offsets := h.to - h.from
		largerThanMarker := len(skipped) > record.MarkerSize && b.Size() > record.MarkerSize
		spansHole := int64(b.Count()) == offsets || int64(b.LastOffsetDelta())+1 == offsets
		h.data = largerThanMarker && b.Size() <= len(skipped) && spansHole
		h.data = h.data || (len(skipped) == b.Size() && b.Size() < record.MarkerSize)
	}
	return w.fill(h)
}

// lostIn reports whether a gap corresponds to a segment that is missing or has lost its tail.
func (s *salvage) lostIn(h hole) bool {
	return slices.ContainsFunc(s.lost, func(l *DamageError) bool {
		i, _ := slices.BinarySearch(s.bases, l.Offset+1)
		return i < len(s.bases) && s.bases[i] == h.to
	})
}

// place works out a batch's true base offset, since the checksum doesn't cover that field. It returns false if the
// stored offset conflicts with the neighboring batches and the correct one is ambiguous. The following batch may be
// nil. b must end at or before limit.
func (w *salvageWalk) place(b, following record.Batch, afterHole bool, limit int64) (int64, bool) {
	base := b.BaseOffset()
	offsets := int64(b.LastOffsetDelta()) + 1
	bound := limit
	if following != nil && following.BaseOffset() >= w.next+offsets {
		bound = min(bound, following.BaseOffset())
	}
	switch {
	case w.next+offsets > limit:
		return 0, false
	case !afterHole && w.next+offsets == bound:
		return w.next, true
	case bound == math.MaxInt64 || base == w.next:
		return base, base == w.next
	}
	return base, base > w.next && base <= bound-offsets
}

// epochOf works out a batch's true leader epoch, since the checksum doesn't cover that field. When in doubt it picks
// the lower epoch, because an epoch that the partition hasn't reached would fence the log.
func (w *salvageWalk) epochOf(b, following record.Batch, base int64) int32 {
	epoch := b.LeaderEpoch()
	switch known := w.log.epochs.at(base); {
	case known >= 0 && base < w.derived:
		epoch = min(epoch, known)
	case following != nil && following.LeaderEpoch() >= w.epoch:
		epoch = min(epoch, following.LeaderEpoch())
	case following == nil && base >= w.derived && bits.OnesCount32(uint32(epoch^w.epoch)) == 1:
		epoch = w.epoch
	}
	return max(epoch, w.epoch)
}
