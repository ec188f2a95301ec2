package backup

import (
	"bytes"
	"errors"
	"fmt"
	"math"

	"github.com/leatlog/leat/broker/internal/log/replica"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/record"
)

// This file decides which part of a log a leader uploads. The rules are those for a follower, see package replica.

// source is a leader's log as it was during a hold.
type source struct {
	replica.Held
	view storage.View
	// isVault is true if the log's chain is a vault's.
	isVault bool
}

func (s *source) id() partitionID { return idOf(s.Topic, s.Partition) }

// continues reports whether the log has the same history as a chain with this tail. If not, the two histories diverge
// at or below shared. That offset is always below the chain's end, so truncating there drops at least one extent.
func (s *source) continues(t tail) (shared int64, ok bool) {
	epoch, end := s.Log.EndOffsetForEpoch(t.Epoch)
	end = min(end, s.End)
	return min(end, t.End-1), epoch == t.Epoch && end >= t.End
}

func sourceOf(held replica.Held) *source { return &source{Held: held, view: held.Log.View()} }

// completeFrom returns the offset from which the log is as it was appended. A copy that includes anything below this
// offset must reach it in one piece. Otherwise it could keep a value whose tombstone is gone (see replica/recopy.go), or
// whose tombstone has a delete horizon, and so would vanish from a restored log before a reader of the value has seen it.
//
// Earlier points depend on a vault's chain, so that is only replaced if it has missed a tombstone.
func (s *source) completeFrom() int64 {
	if s.isVault {
		return s.Log.Removals().Below
	}
	return max(s.Log.Removals().Below, s.view.CompactedBelow)
}

// step is the next step in bringing a chain up to date: keep the extents up to one offset, and add a range of the log.
type step struct {
	keep     int64
	from, to int64
	// truncates is true if the step only drops extents.
	truncates bool
}

// nextStep returns what to upload for a chain with the given start and tail.
func (s *source) nextStep(start int64, t tail) step {
	startOver := step{keep: 0, from: s.view.Start, to: s.End}
	// A new leader may still have records that its predecessor had deleted. A chain can't grow at its front.
	lacksFront := s.view.Start < start
	if t.Epoch < 0 || t.End <= s.view.Start || lacksFront {
		return startOver
	}
	shared, ok := s.continues(t)
	switch {
	case ok && t.End >= s.completeFrom():
		return step{keep: t.End, from: t.End, to: s.End}
	case s.Log.MayHaveGaps():
		// Either compaction has overtaken the chain, or it may have been compacted against records that are now lost.
		return startOver
	}
	// Only the coordinator knows where the chain's earlier extents end, so the upload continues in the next round.
	return step{keep: shared, truncates: true}
}

// budget is what a broker may still pin for one upload.
type budget struct {
	bytes int64
	files int
}

var unlimited = budget{bytes: math.MaxInt64, files: math.MaxInt}

func (b *budget) spent() bool { return b.bytes <= 0 || b.files <= 0 }

// pinned is a range of a log whose files are held open, so that it stays readable whatever happens to the log.
type pinned struct {
	source   *source
	from, to int64
	slices   []storage.Slice
}

// pin pins the range [from, to), and charges it to a budget. Once the budget is spent, it stops at the next offset
// where a chain may end.
func (s *source) pin(from, to int64, left *budget) (*pinned, error) {
	p := &pinned{source: s, from: from, to: from}
	for p.to < to {
		mayEndHere := p.to == from || p.to >= s.completeFrom()
		if left.spent() && mayEndHere {
			return p, nil
		}
		slice, err := s.view.Slice(p.to, to)
		if err == nil && slice.Size == 0 && !s.Log.MayHaveGaps() {
			err = fmt.Errorf("the log has no records at offset %d", p.to)
		}
		if err != nil {
			p.release()
			return nil, err
		}
		if slice.Size == 0 { // compaction has removed the rest of the range
			break
		}
		p.slices = append(p.slices, slice)
		p.to = slice.End
		left.bytes -= int64(slice.Size)
		left.files--
	}
	p.to = to
	return p, nil
}

// scan verifies the range's batches, and calls visit with each batch's header and content. The header is valid only
// during the call. If the log starts within a batch, scan leaves out that batch's deleted records.
func (p *pinned) scan(visit func(header record.Batch, content filePart)) error {
	next := p.from
	for _, slice := range p.slices {
		if err := slice.Scan(next, func(header record.Batch, position int64) error {
			next = header.NextOffset()
			content := filePart{file: slice.File, position: position, size: int64(header.Size())}
			if start := p.source.view.Start; header.BaseOffset() < start {
				batch, err := content.read()
				if err != nil {
					return err
				}
				if rest, err := batch.From(start); err == nil { // a batch that can't be decoded stays whole
					header = rest
					content = filePart{file: bytes.NewReader(rest), size: int64(len(rest))}
				}
			}
			visit(header, content)
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

func (p *pinned) release() {
	for _, s := range p.slices {
		s.Release()
	}
	p.slices = nil
}

// problemOf describes why a log couldn't be read. It returns "" if the next round will find the log readable.
func (s *source) problemOf(err error) string {
	if errors.Is(err, storage.ErrChanged) || s.view.Truncated() {
		return ""
	}
	return fmt.Sprintf("%v. Check the partition with `leat log verify`", err)
}
