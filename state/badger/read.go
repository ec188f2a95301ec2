package badger

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/leatlog/leat/internal/state/rowtable"
	"github.com/leatlog/leat/state"
)

// snapshot is an immutable, reference-counted list of a store's runs.
type snapshot struct {
	runs []run // the oldest first; the list never changes
	// holders counts the readers, plus one for the engine if this is the latest snapshot. The runs are released when the
	// count drops to zero. It grows only under engine.mu, while the engine holds the snapshot.
	holders atomic.Int32
}

// publish makes new readers see these runs.
func (e *engine) publish(runs []run) {
	s := &snapshot{runs: retain(runs)}
	s.holders.Store(1)
	e.replaceSnapshot(s)
}

func (e *engine) replaceSnapshot(next *snapshot) {
	e.mu.Lock()
	old := e.snapshot
	e.snapshot = next
	e.mu.Unlock()
	old.drop()
}

// publishNone makes new reads fail, and waits for current readers.
func (e *engine) publishNone() {
	e.replaceSnapshot(nil)
	e.readers.Wait()
}

// drop gives up one hold on a snapshot, which may be nil.
func (s *snapshot) drop() {
	if s != nil && s.holders.Add(-1) == 0 {
		release(s.runs)
	}
}

// acquire returns the latest snapshot. The caller must release it.
func (e *engine) acquire() (*snapshot, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed.Load() {
		return nil, state.ErrClosed
	}
	if e.full != nil {
		return nil, e.full
	}
	if e.snapshot == nil {
		return nil, state.ErrRestoring
	}
	e.readers.Add(1)
	e.snapshot.holders.Add(1)
	return e.snapshot, nil
}

func (e *engine) releaseSnapshot(s *snapshot) {
	s.drop()
	e.readers.Done()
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
	if len(s.runs) == 0 {
		return dst, false, nil
	}
	wait := e.backend.beginRead()
	dst, found, err := get(s.runs, dst, key)
	wait.end()
	if err != nil {
		return dst, false, e.damaged(fmt.Errorf("read key %x: %w", key, err))
	}
	return dst, found, nil
}

// Scan implements state.Reader. It doesn't see writes made after it starts.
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
	return rowtable.Merge(newer.Next, func(visit rowtable.Visitor) error {
		seek := e.backend.beginRead()
		err := scan(s.runs, from, to, reverse, func(r row) bool {
			seek.end()
			return r.deleted || visit(r.key, r.value)
		})
		seek.end()
		if err != nil {
			return e.damaged(fmt.Errorf("scan from key %x: %w", from, err))
		}
		return nil
	}, reverse, fn)
}

// freeScans is how many scans may run between checkpoints before the buffer starts keeping its keys sorted. It allows
// for the few scans that a task does at startup.
const freeScans = 8

// orderForScans counts a scan, and sorts the buffer once scans become frequent. Scanning an unsorted buffer has to
// visit every row.
func (e *engine) orderForScans() {
	if e.scans.Add(1) <= freeScans || !e.writing.TryLock() {
		return
	}
	defer e.writing.Unlock()
	e.orderBuffer()
}

// PrepareScans sorts the buffer now, so that no later scan has to. That can take a second for a large buffer.
func (e *engine) PrepareScans() {
	e.writing.Lock()
	defer e.writing.Unlock()
	e.orderBuffer()
}

// orderBuffer makes the buffer keep its keys sorted. The caller must hold e.writing.
func (e *engine) orderBuffer() {
	if !e.buffer.Ordered() {
		e.view.Lock()
		defer e.view.Unlock()
		e.buffer.Order()
		e.count()
	}
}

// damaged logs corruption and retires the checkpoint, so that the store will be rebuilt when it is next opened. The
// next write fails too, so the task reopens the store even if a query has found the damage.
func (e *engine) damaged(reason error) error {
	e.isDamaged.Store(true)
	if err := retireCheckpoint(e.dir); err != nil {
		reason = errors.Join(reason, fmt.Errorf("retire the checkpoint: %w", err))
	}
	e.log.Warn().Err(reason).Str("directory", e.dir).
		Msg("store damaged: its task stops, and the store is rebuilt from its changelog when it is reopened")
	return fmt.Errorf("badger: %w: %w", state.ErrDamaged, reason)
}
