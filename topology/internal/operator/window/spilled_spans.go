package window

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/topology/internal/run"
)

// spilledSpans limits the memory used by [spans].
//
// During a replay, one partition can be months ahead of the watermark, so all of its sessions stay open. If their
// bounds don't fit into memory, the operator sets a horizon. Spans that end before the horizon stay in memory. The
// rest are spilled: they live in the store, and are loaded only when a record needs them.
//
//	ends of spans   | | || |  | | |||  | |  || | | ||  | |
//	                ^ watermark   ^ horizon
//	                 in memory      spilled
//
// The main store is sorted by closing time. When the watermark reaches the horizon, the operator loads the next rows
// and moves the horizon past them. To find spilled spans by key, it uses an index store:
//
//	| 'h' |                                             ->  | horizon (8) |
//	| 'b' | key length (4) | key | end (8) | start (8) |  ->  empty
type spilledSpans struct {
	index   plan.Store
	horizon int64
	// resident holds the row keys of spilled spans that are currently loaded, including rows that the next flush will
	// delete.
	resident map[string]struct{}
	// searched records, by key, the range of the index that has already been loaded.
	searched map[string]searchedRange
	// count is the number of spans in memory. budget is its target maximum, and crowded is the threshold that triggers a
	// spill.
	count, budget, crowded int
}

// searchedRange stands for the spans that end at minEnd or later, and start at maxStart or earlier.
type searchedRange struct{ minEnd, maxStart int64 }

const (
	// noHorizon is the horizon when nothing is spilled. It is later than any window, but small enough that adding a
	// duration can't overflow.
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

// horizonRow returns the key in the main store at which the spilled spans begin.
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

// prepare loads any of the key's spilled spans that end at or after minEnd, and start at or before maxStart.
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

// search loads a key's spilled spans within a range. It relies on the key's open spans sorting the same way by end as
// by start.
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

// spill frees memory by dropping the loaded spans beyond the horizon. If the spans before the horizon take up more
// than half the budget, it lowers the horizon first.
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

// sortDue removes deleted and spilled spans from s.due, refreshes the bounds of the rest, and sorts them.
func (s *spans) sortDue() {
	s.due = slices.DeleteFunc(s.due, func(d dueSpan) bool { return d.span.gone || s.isSpilled(d.span.window) })
	for j, d := range s.due {
		s.due[j].window = d.span.window
	}
	slices.SortFunc(s.due, dueSpan.compare) // sorting restores the heap property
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
	s.crowded = max(s.budget, s.count*3/2) // closed sliding windows can't be spilled, so don't retry on every record
}

// raiseHorizon loads the earliest spilled spans, and moves the horizon past them. Spans with the same end are always
// loaded together.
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
