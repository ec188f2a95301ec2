package window

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/statekey"
	"github.com/leatlog/leat/topology/internal/run"
)

// spilledSpans is the part of [spans] that bounds their memory.
//
// In a replay, one partition can be months ahead of the watermark, and all its sessions stay open. If their bounds do not fit
// into memory, the operator sets a horizon. The spans that end before it stay in memory, as all do without a horizon. The
// others are spilled: the stores have them, and memory only while records use them.
//
//	ends of spans   | | || |  | | |||  | |  || | | ||  | |
//	                ^ watermark   ^ horizon
//	                 in memory      spilled
//
// A record finds the spilled spans of its key through a second store. The first store is in the order of closing, so when the
// watermark reaches the horizon, the operator loads its next rows and moves the horizon behind them.
//
//	| 'h' |                                                ->  | horizon (8) |
//	| 'b' | length of the key (4) | key | end (8) | start (8) |  ->  empty
type spilledSpans struct {
	index   plan.Store
	horizon int64
	// resident has the row keys of the spilled spans that memory knows. That includes rows which the next flush deletes.
	resident map[string]struct{}
	// searched has, for some keys, the part of the index that is resident.
	searched map[string]searchedRange
	// count is the number of spans in memory. It should not exceed budget, and spill runs when it exceeds crowded.
	count, budget, crowded int
}

// searchedRange stands for the spans that end at minEnd or later, and start at maxStart or earlier.
type searchedRange struct{ minEnd, maxStart int64 }

const (
	// noHorizon is after all windows, and leaves room to add durations.
	noHorizon = math.MaxInt64 / 2
	// spanBytes is roughly the memory of a span without its aggregate.
	spanBytes = 320
)

var horizonKey = []byte{'h'}

func newSpilledSpans(index plan.Store, cacheBytes int) spilledSpans {
	budget := max(8, cacheBytes/spanBytes)
	return spilledSpans{
		index: index, horizon: noHorizon, budget: budget, crowded: budget,
		resident: map[string]struct{}{}, searched: map[string]searchedRange{},
	}
}

func (s *spans) isSpilled(w run.Window) bool { return w.End >= s.horizon }

// horizonRow returns the lowest key of a spilled row in the first store.
func (s *spans) horizonRow() []byte { return statekey.WindowKey(nil, s.horizon-s.difference, nil) }

func (s *spans) readHorizon() error {
	row, found, err := s.index.Get(nil, horizonKey)
	if found && len(row) == 8 {
		s.horizon = int64(binary.BigEndian.Uint64(row))
	}
	return s.Broken(err)
}

func (s *spans) setHorizon(end int64) error {
	s.horizon = end
	s.I.Ctx.Changed()
	return s.Broken(s.index.Put(horizonKey, binary.BigEndian.AppendUint64(nil, uint64(end)), s.I.Ctx.WallTime()))
}

func boundsPrefix(raw string) []byte {
	return append(binary.BigEndian.AppendUint32(append(make([]byte, 0, 21+len(raw)), 'b'), uint32(len(raw))), raw...)
}

func boundsKey(raw string, w run.Window) []byte {
	return statekey.SessionKey(boundsPrefix(raw), w.Start, w.End, nil)
}

func (s *spans) addBounds(raw string, w run.Window) error {
	return s.Broken(s.index.Put(boundsKey(raw, w), []byte{}, s.I.Ctx.WallTime()))
}

func (s *spans) removeBounds(raw string, w run.Window) error {
	return s.Broken(s.index.Delete(boundsKey(raw, w), s.I.Ctx.WallTime()))
}

// prepare makes sure that memory has the spans of a key that end at minEnd or later, and start at maxStart or earlier.
func (s *spans) prepare(raw []byte, minEnd, maxStart int64) error {
	if s.count+(len(s.resident)+len(s.searched))/4 > s.crowded {
		if err := s.spill(); err != nil {
			return err
		}
	}
	if s.horizon == noHorizon || (s.difference > 0 && maxStart+s.difference < s.horizon) {
		return nil
	}
	minEnd = max(minEnd, s.horizon)
	if known, ok := s.searched[string(raw)]; ok && known.minEnd <= minEnd && known.maxStart >= maxStart {
		return nil
	}
	return s.search(string(raw), minEnd, maxStart)
}

// search loads spilled spans. The open spans of a key have the same order by end and by start.
func (s *spans) search(raw string, minEnd, maxStart int64) error {
	var found []run.Window
	searched := searchedRange{minEnd, noHorizon}
	from := boundsKey(raw, run.Window{End: minEnd})
	err := s.index.Scan(from, boundsKey(raw, run.Window{End: noHorizon}), false, func(key, _ []byte) bool {
		start, end, _, _ := statekey.SplitSessionKey(key[len(from)-statekey.SessionSpanSize:])
		if start > maxStart {
			searched.maxStart = start - 1
			return false
		}
		found = append(found, run.Window{Start: start, End: end})
		return true
	})
	if err != nil {
		return s.Broken(err)
	}
	s.searched[raw] = searched
	for _, w := range found {
		key := s.rowKey(w, raw)
		if _, known := s.resident[string(key)]; known {
			continue
		}
		value, stored, err := s.Store.Get(s.ValueBuf[:0], key)
		if err == nil && stored {
			s.resident[string(key)] = struct{}{}
			_, err = s.openRow(key, value)
		} else if err == nil {
			err = fmt.Errorf("the index has the window %v of key %x, but the store has no row for it", w, raw)
		}
		if err != nil {
			return s.Broken(err)
		}
	}
	return nil
}

// spill removes the spilled spans from memory. If many others remain, it lowers the horizon first.
func (s *spans) spill() error {
	if err := run.InOrder(s.Punctuate, s.flushDirty); err != nil {
		return err
	}
	s.sortDue()
	if len(s.due) > s.budget/2 {
		horizon := s.due[s.budget/4].window.End
		for _, d := range s.due {
			if d.window.End < horizon {
				continue
			}
			if err := s.addBounds(d.span.of.raw, d.window); err != nil {
				return err
			}
		}
		if err := s.setHorizon(horizon); err != nil {
			return err
		}
	}
	s.forgetSpilled()
	return nil
}

// sortDue leaves only the spans before the horizon in due, in order and with their present bounds.
func (s *spans) sortDue() {
	s.due = slices.DeleteFunc(s.due, func(d dueSpan) bool { return d.span.gone || s.isSpilled(d.span.window) })
	for j, d := range s.due {
		s.due[j].window = d.span.window
	}
	slices.SortFunc(s.due, dueSpan.compare) // a sorted list is a heap
}

// forgetSpilled removes the spilled spans from memory, and the closed ones that are no longer needed. No span may be dirty.
func (s *spans) forgetSpilled() {
	s.dropOld()
	for raw, of := range s.keys {
		of.list = slices.DeleteFunc(of.list, func(p *span) bool {
			p.gone = s.isSpilled(p.window)
			if p.gone {
				s.count--
				s.release(p)
			}
			return p.gone
		})
		if len(of.list) == 0 {
			delete(s.keys, raw)
		} else if len(of.list) < cap(of.list)/4 {
			of.list = slices.Clone(of.list)
		}
	}
	s.sortDue()
	s.evict(s.Limit)
	clear(s.resident)
	clear(s.searched)
	s.crowded = max(s.budget, s.count*3/2) // closed sliding windows alone can exceed the budget
}

// raiseHorizon moves the horizon behind the first spilled spans, and loads them. It takes all that have the same end.
func (s *spans) raiseHorizon() error {
	if err := s.flushDirty(); err != nil {
		return err
	}
	s.forgetSpilled()
	var loaded []*span
	var failed error
	from := s.horizonRow()
	horizon := int64(noHorizon)
	err := s.Store.Scan(from, s.clock.Key, false, func(key, value []byte) bool {
		if n := len(loaded); n > s.budget/4 && !bytes.HasPrefix(s.rowKey(loaded[n-1].window, ""), key[:statekey.WindowStartSize]) {
			horizon = loaded[n-1].window.End + 1
			return false
		}
		var p *span
		p, failed = s.openRow(key, value)
		loaded = append(loaded, p)
		return failed == nil
	})
	if err != nil || failed != nil {
		return s.Broken(errors.Join(err, failed))
	}
	if err := s.setHorizon(horizon); err != nil {
		return err
	}
	for _, p := range loaded {
		s.enqueue(p)
		if err := s.removeBounds(p.of.raw, p.window); err != nil {
			return err
		}
	}
	return nil
}
