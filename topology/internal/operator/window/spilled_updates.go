package window

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
)

// This file limits the memory used by Suppress. If the held updates don't fit, the operator sets a horizon. Updates
// that are due before the horizon stay in memory. The rest are spilled: they exist only in the store, and each change
// is written through immediately. Two additional kinds of rows record their order and the horizon:
//
//	order    | 1 (1) | due (8) | key (n) |  ->  empty
//	horizon  | 2 (1) |                      ->  | due (8) | key (n) |

// updateBytes is roughly the memory of an update without its value.
const updateBytes = 240

func (s *suppressor) isSpilled(h *heldUpdate) bool { return s.horizon != nil && !h.Before(s.horizon) }

func orderKey(h *heldUpdate) []byte {
	return append(binary.BigEndian.AppendUint64([]byte{orderRow}, uint64(h.due)), h.raw...)
}

// parseOrder parses the output of orderKey, after its tag byte has been removed.
func parseOrder(b []byte) (*heldUpdate, error) {
	if len(b) < 8 {
		return nil, errSuppressedRow
	}
	return &heldUpdate{due: int64(binary.BigEndian.Uint64(b)), raw: string(b[8:])}, nil
}

func (s *suppressor) readHorizon() error {
	row, found, err := s.store.Get(nil, []byte{horizonRow})
	if found {
		s.horizon, err = parseOrder(row)
	}
	return s.broken(err)
}

// setHorizon moves the horizon to h, or clears the horizon if h is nil.
func (s *suppressor) setHorizon(h *heldUpdate) error {
	s.i.Ctx.Changed()
	s.horizon = nil
	if h == nil {
		return s.broken(s.store.Delete([]byte{horizonRow}, s.i.Ctx.WallTime()))
	}
	s.horizon = &heldUpdate{due: h.due, raw: h.raw}
	return s.broken(s.store.Put([]byte{horizonRow}, orderKey(h)[1:], h.timestamp))
}

// find returns the suppressed update of a key, or nil.
func (s *suppressor) find(raw []byte) (*heldUpdate, error) {
	if h := s.held[string(raw)]; h != nil || s.horizon == nil {
		return h, nil
	}
	return s.findSpilled(string(raw))
}

// findSpilled reads a spilled update without its value, or returns nil.
func (s *suppressor) findSpilled(raw string) (*heldUpdate, error) {
	row, found, err := s.store.Get(s.valueBuf[:0], s.rowKey(raw))
	if err != nil || !found {
		return nil, s.broken(err)
	}
	s.valueBuf = row
	h, err := parseUpdate(raw, row)
	if err != nil || !s.isSpilled(h) {
		return nil, s.broken(err)
	}
	return h, nil
}

// writeSpilled writes a spilled update.
func (s *suppressor) writeSpilled(h *heldUpdate) error {
	if !h.stored {
		if err := s.store.Put(orderKey(h), []byte{}, h.timestamp); err != nil {
			return s.broken(err)
		}
	}
	return s.broken(s.writeRow(h))
}

// spill lowers the horizon, so that at most half of the budget stays in memory.
func (s *suppressor) spill() error {
	if err := s.write(); err != nil {
		return err
	}
	slices.SortFunc(s.due, (*heldUpdate).compare) // sorting preserves the heap property
	keep := s.budget / 2
	if len(s.due) <= keep {
		return nil
	}
	for _, h := range s.due[keep:] {
		if err := s.store.Put(orderKey(h), []byte{}, h.timestamp); err != nil {
			return s.broken(err)
		}
		delete(s.held, h.raw)
		s.memory -= len(h.encoded)
	}
	horizon := s.due[keep]
	s.due = slices.Delete(s.due, keep, len(s.due))
	return s.setHorizon(horizon)
}

// raiseHorizon loads the first spilled updates.
func (s *suppressor) raiseHorizon() error {
	var keys [][]byte
	err := s.store.Scan(orderKey(s.horizon), []byte{orderRow + 1}, false, func(key, _ []byte) bool {
		keys = append(keys, bytes.Clone(key))
		return len(keys) <= s.budget/2
	})
	if err != nil {
		return s.broken(err)
	}
	var horizon *heldUpdate
	for j, key := range keys {
		order, err := parseOrder(key[1:])
		if err != nil {
			return s.broken(err)
		}
		if j == s.budget/2 {
			horizon, keys = order, keys[:j]
		} else if err := s.loadSpilled(order); err != nil {
			return err
		}
	}
	if err := s.setHorizon(horizon); err != nil {
		return err
	}
	for _, key := range keys {
		if err := s.store.Delete(key, s.i.Ctx.WallTime()); err != nil {
			return s.broken(err)
		}
	}
	return nil
}

// loadSpilled loads the update that an order row refers to.
func (s *suppressor) loadSpilled(order *heldUpdate) error {
	h, err := s.findSpilled(order.raw)
	if h == nil {
		return cmp.Or(err, s.broken(errSuppressedRow))
	}
	return s.remember(h)
}
