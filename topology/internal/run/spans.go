package run

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/statekey"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
)

// span is a window of one key whose bounds come from its records: a session or a sliding window.
type span[K, A any] struct {
	of     *spansOf[K, A]
	window Window
	// timestamp is the latest timestamp of its records.
	timestamp int64
	value     A
	// size is the last known size of the encoded value.
	size int
	// loaded is set if value is in memory, and used if it was used since the last eviction. dirty is
	// set if the store must be updated. closed is set if the span does not change any more. gone is set
	// if it was removed or merged into another span.
	loaded, used, dirty, closed, gone bool
	// row is the window under which the store has the span, if stored is set.
	row    Window
	stored bool
	// replaced has the rows of spans that were merged into this one.
	replaced []Window
}

// spansOf has the spans of a key, by start.
type spansOf[K, A any] struct {
	raw  string // the bytes of the key
	key  K
	list []*span[K, A]
}

// dueSpan is a span in the order of closing. window has the bounds at the time when it was added.
type dueSpan[K, A any] struct {
	window Window
	span   *span[K, A]
}

func (d dueSpan[K, A]) before(other dueSpan[K, A]) bool {
	return cmp.Or(cmp.Compare(d.window.End, other.window.End), cmp.Compare(d.window.Start, other.window.Start),
		strings.Compare(d.span.of.raw, other.span.of.raw)) < 0
}

// spans aggregates by key and session or sliding window. The bounds of all windows that can still
// change are in memory. The aggregates are cached, and read from the store one at a time.
//
// The keys of the store are those of statekey.SessionKey for sessions and of statekey.WindowKey for
// sliding windows. The store also has the mark of the [eventClock].
type spans[R, K, A any] struct {
	rows[K, A]
	emitter[R, K, A]
	key     Serde[K]
	onClose bool
	idle    int64 // see Windows
	kind    state.Kind
	clock   eventClock
	// difference is the length of sliding windows, and 0 for sessions.
	difference int64
	// A window is closed when the event time has passed its end plus closing. It is not needed any more
	// when the event time has passed its end plus keep. The store keeps its row until the event time
	// has passed retention after the end of a session or the start of a sliding window.
	closing, keep, retention int64
	keys                     map[string]*spansOf[K, A]
	// due has the open windows. old has the closed windows that are still needed, by end.
	due minHeap[dueSpan[K, A]]
	old []*span[K, A]
	// dirty and loaded have the spans in the order in which they became dirty or loaded. held is how
	// many of the latter are still loaded.
	dirty, loaded []*span[K, A]
	held          int
	// expired is the time before which rows were deleted.
	expired int64
}

func newSpans[R, K, V, A any](spec *Aggregation[R, K, V, A], i *Instance, n *graph.Node) *spans[R, K, A] {
	w := spec.Windows
	s := &spans[R, K, A]{
		rows: newRows[K](i, n, spec.Aggregate, reflect.TypeFor[span[K, A]]().Size()), emitter: newEmitter(next[R, A](i, n), spec.ResultKey),
		key: spec.Key, onClose: spec.OnClose, idle: w.Idle, kind: n.Store.Kind,
		closing: w.Closing, keep: w.Keep, retention: w.Retention, keys: map[string]*spansOf[K, A]{},
	}
	s.clock = newEventClock(i, n.Name, s.store, slices.Clone(s.rowKey(Window{Start: markStart, End: markStart}, "")))
	i.stateful = append(i.stateful, s)
	return s
}

// rowKey returns the key of a window in the store. It is valid until the next call.
func (s *spans[R, K, A]) rowKey(w Window, raw string) []byte {
	if s.kind == state.Session {
		s.keyBuf = binary.BigEndian.AppendUint64(s.keyBuf[:0], uint64(w.End))
		s.keyBuf = binary.BigEndian.AppendUint64(s.keyBuf, uint64(w.Start))
	} else {
		s.keyBuf = binary.BigEndian.AppendUint64(s.keyBuf[:0], uint64(w.Start))
	}
	s.keyBuf = append(s.keyBuf, raw...)
	return s.keyBuf
}

// closed reports whether a window is closed at a time.
func (s *spans[R, K, A]) closed(w Window, now int64) bool { return w.End+s.closing < now }

// open reads the mark and the bounds of the windows that are still needed.
func (s *spans[R, K, A]) open() error {
	if err := s.clock.open(); err != nil {
		return err
	}
	from := max(0, s.clock.marked-s.keep-s.difference)
	return eachRow(s.i, s.operator, s.store, statekey.WindowKey(nil, from, nil), s.clock.key, func(key, value []byte) error {
		return s.broken(s.openRow(key, value))
	})
}

func (s *spans[R, K, A]) openRow(row, value []byte) error {
	var w Window
	var raw []byte
	if s.kind == state.Session {
		w.Start, w.End, raw, _ = statekey.SplitSessionKey(row)
	} else {
		w.Start, raw, _ = statekey.SplitWindowKey(row)
		w.End = w.Start + s.difference
	}
	if len(value) < timestampSize {
		return errTooShort
	}
	of := s.keys[string(raw)]
	if of == nil {
		key, err := s.key.Decode(raw)
		if err != nil {
			return wrap("stored key", err)
		}
		of = s.of(raw, key)
	}
	p := &span[K, A]{of: of, window: w, timestamp: int64(binary.BigEndian.Uint64(value)), size: len(value), row: w, stored: true}
	s.insert(p)
	if p.closed = s.closed(w, s.clock.marked); p.closed {
		s.old = append(s.old, p)
	} else {
		s.due.push(dueSpan[K, A]{w, p})
	}
	return nil
}

// of returns the spans of a key.
func (s *spans[R, K, A]) of(raw []byte, key K) *spansOf[K, A] {
	of := s.keys[string(raw)]
	if of == nil {
		of = &spansOf[K, A]{raw: string(raw), key: key}
		s.keys[of.raw] = of
	}
	return of
}

func (s *spans[R, K, A]) insert(p *span[K, A]) {
	at := len(p.of.list)
	for at > 0 && p.of.list[at-1].window.Start > p.window.Start {
		at--
	}
	p.of.list = slices.Insert(p.of.list, at, p)
}

// add opens a window for a key.
func (s *spans[R, K, A]) add(raw []byte, key K, w Window) *span[K, A] {
	p := &span[K, A]{of: s.of(raw, key), window: w, timestamp: -1}
	s.insert(p)
	s.due.push(dueSpan[K, A]{w, p})
	s.hold(p)
	return p
}

// hold notes that the aggregate of a span is in memory.
func (s *spans[R, K, A]) hold(p *span[K, A]) {
	p.loaded, p.used = true, true
	s.loaded = append(s.loaded, p)
	s.bytes += s.weight(p)
	s.held++
}

func (s *spans[R, K, A]) weight(p *span[K, A]) int { return s.overhead + len(p.of.raw) + p.size }

// load reads the aggregate of a span unless it is in memory.
func (s *spans[R, K, A]) load(p *span[K, A]) error {
	p.used = true
	if p.loaded {
		s.counted.Hits++
		return nil
	}
	s.counted.Misses++
	stored, _, err := s.store.Get(s.valueBuf[:0], s.rowKey(p.row, p.of.raw))
	if err != nil {
		return s.broken(err)
	}
	s.valueBuf = stored[:0]
	if p.value, _, err = s.decode(stored); err != nil {
		return s.broken(fmt.Errorf("window %v of key %x: %w", p.row, p.of.raw, err))
	}
	s.hold(p)
	return nil
}

// set changes a span, which must be loaded. A null aggregate removes it.
func (s *spans[R, K, A]) set(p *span[K, A], value A, timestamp int64) {
	p.value, p.timestamp = value, max(p.timestamp, timestamp)
	if s.null.isNull(value) {
		s.drop(p)
	}
	if !p.dirty {
		p.dirty = true
		s.i.pending++
		s.dirty = append(s.dirty, p)
	}
}

// drop removes a span from the spans of its key.
func (s *spans[R, K, A]) drop(p *span[K, A]) {
	p.gone = true
	list := p.of.list
	at := slices.Index(list, p)
	p.of.list = slices.Delete(list, at, at+1)
	if len(p.of.list) == 0 {
		delete(s.keys, p.of.raw)
	}
	s.release(p)
}

// release removes the aggregate of a span from memory. The span stays in the list of loaded spans
// until the next eviction.
func (s *spans[R, K, A]) release(p *span[K, A]) {
	if p.loaded {
		var none A
		p.loaded, p.value = false, none
		s.bytes -= s.weight(p)
		s.held--
	}
}

// absorb merges span p into another one of its key. The next flush deletes the rows of p.
func (s *spans[R, K, A]) absorb(into, p *span[K, A]) {
	into.replaced = append(into.replaced, p.replaced...)
	if p.stored {
		into.replaced = append(into.replaced, p.row)
	}
	p.dirty = false
	s.drop(p)
}

// punctuate closes the windows that are due, in the order of their ends, starts and keys. It emits them
// if results wait for that.
func (s *spans[R, K, A]) punctuate() error {
	now := max(s.clock.time, s.clock.idleLimit(s.idle))
	for len(s.due) > 0 && s.closed(s.due[0].window, now) {
		d := s.due.pop()
		p := d.span
		switch {
		case p.gone:
			continue
		case p.window != d.window:
			s.due.push(dueSpan[K, A]{p.window, p})
			continue
		}
		s.clock.skipTo(p.window.End + s.closing + 1)
		p.closed = true
		s.old = append(s.old, p)
		if !s.onClose {
			continue
		}
		if err := s.load(p); err != nil {
			return err
		}
		if err := s.emitSpan(p); err != nil {
			return err
		}
		if s.retention <= s.closing {
			p.dirty = false // its row would be deleted at once
		}
	}
	return nil
}

func (s *spans[R, K, A]) emitSpan(p *span[K, A]) error {
	return s.emit(p.of.key, p.window, p.value, true, p.timestamp)
}

func (s *spans[R, K, A]) flush() error {
	if err := inOrder(s.punctuate, s.flushDirty); err != nil {
		return err
	}
	now := s.clock.time
	old := 0
	for ; old < len(s.old) && s.old[old].window.End+s.keep < now; old++ {
		if p := s.old[old]; !p.gone {
			s.drop(p)
		}
	}
	s.old = slices.Delete(s.old, 0, old)
	if len(s.loaded) > 64 && s.held < len(s.loaded)/2 {
		s.evict(s.limit) // most spans of the list are not loaded any more
	}
	return inOrder(s.clock.flush, s.expire)
}

// flushDirty writes the changed spans and emits them, unless results wait for the close. It deletes
// replaced rows first.
func (s *spans[R, K, A]) flushDirty() error {
	for _, p := range s.dirty {
		if !p.dirty {
			continue
		}
		p.dirty = false
		if p.stored && (p.gone || p.row != p.window) {
			p.replaced = slices.Insert(p.replaced, 0, p.row)
			p.stored = false
		}
		for _, w := range p.replaced {
			if err := s.remove(p, w); err != nil {
				return err
			}
		}
		p.replaced = nil
		if p.gone {
			continue
		}
		size, err := s.put(s.rowKey(p.window, p.of.raw), p.of.key, p.value, p.timestamp)
		if err != nil {
			return s.broken(err)
		}
		s.bytes += size - p.size
		p.size, p.stored, p.row = size, true, p.window
		if s.onClose {
			continue
		}
		if err := s.emitSpan(p); err != nil {
			return err
		}
	}
	clear(s.dirty)
	s.dirty = s.dirty[:0]
	return nil
}

// remove deletes a row of a span and emits that it is gone, unless results wait for the close.
func (s *spans[R, K, A]) remove(p *span[K, A], w Window) error {
	timestamp := w.End
	if s.kind == state.Window {
		timestamp = p.timestamp
	}
	if err := s.store.Delete(s.rowKey(w, p.of.raw), timestamp); err != nil {
		return s.broken(err)
	}
	if s.onClose {
		return nil
	}
	return s.emit(p.of.key, w, p.value, false, timestamp)
}

// expire deletes the rows whose retention has passed, a sixteenth of the retention at a time.
func (s *spans[R, K, A]) expire() error {
	last := s.clock.time - s.retention
	last -= last % max(1, s.retention/16)
	if last <= s.expired {
		return nil
	}
	s.expired = last
	return s.broken(s.store.DeleteBefore(statekey.WindowKey(nil, last, nil)))
}

// relieve makes room if the cache is full. It flushes early and evicts aggregates.
func (s *spans[R, K, A]) relieve() error {
	if !s.full() {
		return nil
	}
	if err := inOrder(s.punctuate, s.flushDirty); err != nil {
		return err
	}
	target := s.limit / 4 * 3
	for range 2 {
		if s.bytes > target {
			s.evict(target)
		}
	}
	return nil
}

// evict removes aggregates from memory, see keeps.
func (s *spans[R, K, A]) evict(target int) {
	s.loaded = slices.DeleteFunc(s.loaded, func(p *span[K, A]) bool {
		if p.loaded && s.keeps(p.dirty, &p.used, target) {
			return false
		}
		s.release(p)
		return true
	})
}
