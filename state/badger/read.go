package badger

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/dgraph-io/badger/v4"

	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/internal/rowtable"
)

// snapshot is the state of the database between two writes.
type snapshot struct {
	// db and txn are nil if the store has no database.
	db  *badger.DB
	txn *badger.Txn
	// holders counts the readers, plus one for the engine if this is the latest snapshot. The last
	// one discards txn. Guarded by engine.mu.
	holders int
	// floor is a lower bound of the keys of rows, or nil if there are no rows. Scans skip the
	// tombstones of expired windows below it.
	floor []byte
}

// mayHave reports whether the database can have a row with this key.
func (s *snapshot) mayHave(key []byte) bool {
	return s.floor != nil && bytes.Compare(key, s.floor) >= 0
}

// lowestKey returns the key of the first row or tombstone in the database, or nil if it has none.
func lowestKey(db *badger.DB) []byte {
	txn := db.NewTransaction(false)
	defer txn.Discard()
	it := txn.NewIterator(badger.IteratorOptions{Prefix: []byte{dataPrefix}, AllVersions: true})
	defer it.Close()
	if it.Rewind(); !it.Valid() {
		return nil
	}
	return it.Item().KeyCopy(nil)[1:]
}

// publish makes all writes visible to new readers.
func (e *engine) publish(floor []byte) {
	next := &snapshot{db: e.db, holders: 1, floor: floor}
	if e.db != nil {
		next.txn = e.db.NewTransaction(false)
	}
	e.mu.Lock()
	old := e.snapshot
	e.snapshot = next
	e.mu.Unlock()
	e.drop(old)
}

// publishNone makes new reads fail, and waits for current readers.
func (e *engine) publishNone() {
	e.mu.Lock()
	old := e.snapshot
	e.snapshot = nil
	e.mu.Unlock()
	e.drop(old)
	e.mu.Lock()
	defer e.mu.Unlock()
	for e.readers > 0 {
		e.idle.Wait()
	}
}

// drop releases a snapshot.
func (e *engine) drop(s *snapshot) {
	if s == nil {
		return
	}
	e.mu.Lock()
	s.holders--
	last := s.holders == 0
	e.mu.Unlock()
	if last && s.txn != nil {
		s.txn.Discard()
	}
}

// acquire returns the latest snapshot. The caller must release it.
func (e *engine) acquire() (*snapshot, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return nil, state.ErrClosed
	}
	if e.full != nil {
		return nil, e.full
	}
	if e.snapshot == nil {
		return nil, state.ErrRestoring
	}
	e.readers++
	e.snapshot.holders++
	return e.snapshot, nil
}

func (e *engine) releaseSnapshot(s *snapshot) {
	e.drop(s)
	e.mu.Lock()
	e.readers--
	if e.readers == 0 {
		e.idle.Broadcast()
	}
	e.mu.Unlock()
}

// Get implements state.Reader.
func (e *engine) Get(dst, key []byte) ([]byte, bool, error) {
	e.view.RLock()
	if row, ok := e.buffer.Get(key); ok {
		dst = append(dst, row.Value()...)
		e.view.RUnlock()
		return dst, !row.Deleted, nil
	}
	s, err := e.acquire()
	e.view.RUnlock()
	if err != nil {
		return dst, false, err
	}
	defer e.releaseSnapshot(s)
	if !s.mayHave(key) {
		return dst, false, nil
	}
	var room [128]byte
	item, err := s.txn.Get(append(append(room[:0], dataPrefix), key...))
	if errors.Is(err, badger.ErrKeyNotFound) {
		return dst, false, nil
	}
	if err != nil {
		return dst, false, e.damaged(fmt.Errorf("read key %x: %w", key, err))
	}
	start := len(dst)
	err = item.Value(func(stored []byte) error {
		value, err := openValue(key, stored)
		dst = append(dst, value...)
		return err
	})
	if err != nil {
		return dst[:start], false, e.damaged(fmt.Errorf("read key %x: %w", key, err))
	}
	return dst, true, nil
}

// Scan implements state.Reader. It sees the state at its beginning.
func (e *engine) Scan(from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	e.orderForScans()
	e.view.RLock()
	s, err := e.acquire()
	if err != nil {
		e.view.RUnlock()
		return err
	}
	defer e.releaseSnapshot(s)
	newer := e.buffer.Range(from, to, reverse)
	defer newer.Close()
	e.view.RUnlock()
	return rowtable.Merge(newer.Next, func(visit rowtable.Visitor) error { return e.scanRows(s, from, to, reverse, visit) }, reverse, fn)
}

// freeScans is the number of scans between two checkpoints that leave the buffer as it is. A task makes
// a few when it starts.
const freeScans = 8

// orderForScans sorts the buffer of a store that is scanned often. Until then, each scan reads all of it.
func (e *engine) orderForScans() {
	if e.scans.Add(1) <= freeScans || !e.writing.TryLock() {
		return
	}
	defer e.writing.Unlock()
	if !e.buffer.Ordered() {
		e.view.Lock()
		defer e.view.Unlock()
		e.buffer.Order()
		e.count()
	}
}

// scanRows scans the database without the buffer.
func (e *engine) scanRows(s *snapshot, from, to []byte, reverse bool, fn rowtable.Visitor) error {
	if !s.mayHave(from) {
		from = s.floor
	}
	if s.floor == nil || to != nil && bytes.Compare(from, to) >= 0 {
		return nil
	}
	it := s.txn.NewIterator(badger.IteratorOptions{Reverse: reverse, Prefix: []byte{dataPrefix}})
	defer it.Close()
	low := append([]byte{dataPrefix}, from...)
	high := []byte{dataPrefix + 1} // after every key
	if to != nil {
		high = append([]byte{dataPrefix}, to...)
	}
	if reverse {
		it.Seek(high) // finds the last key that is not after high
	} else {
		it.Seek(low)
	}
	for ; it.Valid(); it.Next() {
		item := it.Item()
		stored := item.Key()
		if bytes.Compare(stored, high) >= 0 {
			if reverse {
				continue // high itself is excluded
			}
			return nil
		}
		if reverse && bytes.Compare(stored, low) < 0 {
			return nil
		}
		more := true
		err := item.Value(func(b []byte) error {
			value, err := openValue(stored[1:], b)
			if err == nil {
				more = fn(stored[1:], value)
			}
			return err
		})
		if err != nil {
			return e.damaged(fmt.Errorf("scan at key %x: %w", stored[1:], err))
		}
		if !more {
			return nil
		}
	}
	return nil
}

// sealValue appends value and the checksum of key and value to dst.
func sealValue(dst, key, value []byte) []byte {
	dst = append(slices.Grow(dst, len(value)+crc32.Size), value...)
	return binary.BigEndian.AppendUint32(dst, crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value))
}

func openValue(key, stored []byte) ([]byte, error) {
	n := len(stored) - crc32.Size
	if n < 0 {
		return nil, fmt.Errorf("the value has %d bytes", len(stored))
	}
	sum := crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, stored[:n])
	if want := binary.BigEndian.Uint32(stored[n:]); sum != want {
		return nil, fmt.Errorf("the value's checksum is %08x, expected %08x", sum, want)
	}
	return stored[:n:n], nil
}

// damaged makes the next open start with an empty store.
func (e *engine) damaged(reason error) error {
	if err := removeCheckpoint(e.dir); err != nil {
		reason = errors.Join(reason, fmt.Errorf("remove the checkpoint: %w", err))
	}
	e.log.Warn().Err(reason).Str("directory", e.dir).
		Msg("store damaged: its task stops, and the store is rebuilt from its changelog at the next start")
	return fmt.Errorf("badger: %w: %w", state.ErrDamaged, reason)
}
