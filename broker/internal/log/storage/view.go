package storage

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/kafka/record"
)

// ErrChanged means that a log no longer has the data that a [View] describes.
var ErrChanged = errors.New("storage: the log has changed since the view was taken")

// View remembers which segments a log had at one instant. A backup reads the log through a view, so that it never sees
// the effects of later compaction, retention or deletion.
//
// A view costs no I/O, and doesn't keep anything from being removed. Only the slices that [View.Slice] returns do that,
// so take them soon.
type View struct {
	// Start is the log start offset.
	Start int64
	// CompactedBelow is the offset from which this replica's compaction has left all batches as they were appended.
	CompactedBelow int64

	log         *Log
	segments    []*segment
	truncations uint32
}

// View returns a view of the log as it is now.
func (l *Log) View() View {
	l.readMu.RLock()
	defer l.readMu.RUnlock()
	return View{Start: l.start.Load(), CompactedBelow: l.compactedBelow.Load(), log: l, segments: l.segments, truncations: l.truncations.Load()}
}

// Truncated reports whether the log has been truncated since the view was taken. If so, the bytes in the view's slices
// may have changed.
func (v View) Truncated() bool { return v.log.truncations.Load() != v.truncations }

// Slice returns the first segment's worth of batches in the offset range [from, to). The slice is empty if the range
// has no batches. It returns [ErrChanged] if the log has been truncated, or if that segment has been removed or
// replaced.
func (v View) Slice(from, to int64) (Slice, error) {
	l := v.log
	l.readMu.RLock()
	defer l.readMu.RUnlock()
	if v.Truncated() || l.fs.isDeleted() {
		return Slice{}, ErrChanged
	}
	for _, s := range v.segments[segmentOf(v.segments, from):] {
		if s.base >= to {
			break
		}
		if l.segments[l.segmentOf(s.base)] != s {
			return Slice{}, ErrChanged
		}
		slice, found, err := l.findIn(s, max(from, s.base), to, math.MaxInt32, true)
		if err != nil || found {
			return slice, err
		}
	}
	return Slice{}, nil
}

// Scan verifies the checksums, offsets and leader epochs of a slice's batches, and calls visit with each batch's header
// and file position. The header is valid only during the call. next is the offset after the batch that precedes the
// slice, or any offset within the slice's first batch.
func (s Slice) Scan(next int64, visit func(header record.Batch, position int64) error) error {
	s.log.mu.Lock()
	history := epochs{entries: slices.Clone(s.log.epochs.entries)}
	s.log.mu.Unlock()
	position, bad, err := scan(s.File, s.Position, s.Position+int64(s.Size), forHeaders, func(b record.Batch, position int64) error {
		containsNext := position == s.Position && b.BaseOffset() < next && next < b.NextOffset()
		if !containsNext && !s.log.follows(b, next) {
			return fmt.Errorf("offset %d: %w", next, errMisplaced)
		}
		if err := history.check(b); err != nil {
			return err
		}
		next = b.NextOffset()
		return visit(b[:record.HeaderSize], position)
	})
	if err := errors.Join(bad, err); err != nil {
		return fmt.Errorf("storage: segment %d of %s at byte %d: %w", s.segment.base, s.log.dir, position, err)
	}
	return nil
}
