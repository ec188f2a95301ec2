package run

import (
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/statekey"
)

// windowedAggregation aggregates by key and tumbling, hopping or calendar window.
type windowedAggregation struct {
	*fold
	cache             windowCache
	size, grace, idle int64
	// calendar is nil for windows of a fixed size. recent is its window that was used last.
	calendar *plan.Calendar
	recent   Window
	// atomic is set if a record counts in all of its windows or in none, because the policy drops
	// records on which the step fails. Until the last step succeeds, the new values of the entries in staged are in the
	// spare cells with the same index.
	atomic bool
	staged []*entry
}

// open reads the mark and finds the open windows of the store. The cache knows all entries of any
// other window.
func (a *windowedAggregation) open() error {
	if err := a.cache.clock.open(); err != nil {
		return err
	}
	for start := max(0, a.cache.clock.time-a.size-a.grace+1); ; start++ {
		more := false
		err := a.cache.store.Scan(statekey.WindowKey(nil, start, nil), a.cache.clock.key, false, func(key, _ []byte) bool {
			start, _, more = statekey.SplitWindowKey(key)
			return false
		})
		if err != nil || !more {
			return a.cache.broken(err)
		}
		if !a.closed(start) { // calendar windows are shorter than size
			a.cache.pages = append(a.cache.pages, newPage(start, false))
		}
	}
}

func (a *windowedAggregation) figures() plan.CacheFigures { return a.cache.figures() }

// calendarWindow returns the calendar window of a timestamp.
func (a *windowedAggregation) calendarWindow(timestamp int64) Window {
	if timestamp < a.recent.Start || timestamp >= a.recent.End {
		a.recent = a.calendar.Window(timestamp)
	}
	return a.recent
}

// end returns the end of the window that starts at start.
func (a *windowedAggregation) end(start int64) int64 {
	if a.calendar != nil {
		return a.calendarWindow(start).End
	}
	return start + a.size
}

// closed reports whether the window that starts at start is closed.
func (a *windowedAggregation) closed(start int64) bool {
	return a.end(start)+a.grace <= a.cache.clock.time
}

func (a *windowedAggregation) process(raw []byte, timestamp int64) error {
	late := true
	a.staged = a.staged[:0]
	first := max(0, timestamp-a.size+a.cache.advance) / a.cache.advance * a.cache.advance
	if a.calendar != nil {
		first = a.calendarWindow(timestamp).Start
	}
	for start := first; start <= timestamp; start += a.cache.advance {
		if a.closed(start) {
			continue
		}
		late = false
		p := a.cache.pageAt(start)
		e := a.cache.cached(p, raw)
		if e == nil {
			var err error
			if e, err = a.cache.add(p, raw, a.key()); err != nil {
				return err
			}
		}
		var from anyCell
		if e.present {
			from = e.cell
		}
		if a.atomic {
			if err := a.stage(e, from, start+a.cache.advance > timestamp); err != nil {
				return a.failed(err)
			}
			continue
		}
		present, err := a.step(e.cell, from)
		if err != nil {
			return a.failed(err)
		}
		a.cache.changed(e, present, timestamp)
	}
	for n, e := range a.staged {
		a.cache.changed(e, a.move(e.cell, a.spare(n)), timestamp)
	}
	if late {
		if err := a.dropLate(); err != nil {
			return err
		}
	}
	if a.cache.full() {
		return a.relieve()
	}
	return nil
}

// stage computes the next value of an entry in a spare cell. Unless this is the last window of the record, a later step may
// still fail, so the step gets a copy.
func (a *windowedAggregation) stage(e *entry, from anyCell, last bool) error {
	to := a.spare(len(a.staged))
	a.staged = append(a.staged, e)
	if from != nil && !last {
		if err := a.copy(to, from); err != nil {
			return err
		}
		from = to
	}
	_, err := a.step(to, from)
	return err
}

// failed applies the policy to a failed step. The record may have filled the cache with empty entries.
func (a *windowedAggregation) failed(err error) error {
	if err := a.fail(err); err != nil || !a.cache.full() {
		return err
	}
	return a.relieve()
}

// punctuate emits the windows that have closed, in order, if results wait for that.
func (a *windowedAggregation) punctuate() error {
	if !a.onClose {
		return nil
	}
	now := max(a.cache.clock.time, a.cache.clock.idleLimit(a.idle))
	for len(a.cache.pages) > 0 {
		start := a.cache.pages[0].start
		closes := a.end(start) + a.grace
		if closes > now {
			break
		}
		a.cache.clock.skipTo(closes)
		if err := a.emitWindow(a.cache.pages[0]); err != nil {
			return err
		}
		if start+a.cache.retention > closes { // the store keeps the window, so its last values count
			if err := a.flushWindows(); err != nil {
				return err
			}
		}
		a.cache.dropFirst()
	}
	return nil
}

// emitWindow emits the results of a window in the order of the bytes of their keys.
func (a *windowedAggregation) emitWindow(p *page) error {
	if !p.complete {
		return a.emitStored(p)
	}
	slices.SortFunc(p.list, func(x, y *entry) int { return strings.Compare(x.raw, y.raw) })
	for _, e := range p.list {
		if !e.present {
			continue
		}
		if err := a.emitEntry(e); err != nil {
			return err
		}
	}
	return nil
}

// emitStored is emitWindow for a window that the cache has only in part.
func (a *windowedAggregation) emitStored(p *page) error {
	for _, e := range a.cache.dirty {
		if e.page == p && e.dirty {
			if _, err := a.cache.write(e); err != nil {
				return a.cache.broken(err)
			}
		}
	}
	from, to := statekey.WindowKey(nil, p.start, nil), statekey.WindowKey(nil, p.start+1, nil)
	return eachRow(a.cache.i, a.cache.operator, a.cache.store, from, to, func(key, value []byte) (err error) {
		raw := key[statekey.WindowStartSize:]
		e := p.entries[string(raw)]
		if e == nil {
			e = &entry{page: p, cell: a.spare(0)}
			if err = a.cells.decodeKey(e.cell, raw); err == nil {
				err = a.cache.fill(e, value)
			}
			if err != nil {
				return a.cache.broken(err)
			}
		}
		return a.emitEntry(e)
	})
}

func (a *windowedAggregation) emitEntry(e *entry) error {
	start := e.page.start
	return a.emit(e.cell, Window{Start: start, End: a.end(start)}, e.present, e.timestamp)
}

// flushWindows writes the changed entries and emits them, unless results wait for the close.
func (a *windowedAggregation) flushWindows() error {
	if a.onClose {
		return a.cache.flushEntries(nil)
	}
	return a.cache.flushEntries(a.emitEntry)
}

func (a *windowedAggregation) flush() error {
	if err := inOrder(a.punctuate, a.flushWindows); err != nil {
		return err
	}
	for len(a.cache.pages) > 0 && a.closed(a.cache.pages[0].start) {
		a.cache.dropFirst()
	}
	return inOrder(a.cache.clock.flush, a.cache.expire)
}

// relieve makes room in a full cache. It emits closed windows, flushes early and evicts entries, those
// of the oldest windows first.
func (a *windowedAggregation) relieve() error {
	if err := inOrder(a.punctuate, a.flushWindows); err != nil {
		return err
	}
	a.cache.evict(a.cache.pages...)
	return nil
}
