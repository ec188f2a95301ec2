package run

import (
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/statekey"
	"github.com/leatlog/leat/topology/internal/graph"
)

// windowedAggregation aggregates by key and tumbling, hopping or calendar window.
type windowedAggregation[R, K, V, A any] struct {
	cache windowCache[K, A]
	emitter[R, K, A]
	in          windowedInput[K, V]
	step        Step[K, V, A]
	size, grace int64
	idle        int64
	onClose     bool
	// calendar is nil for windows of a fixed size. recent is its window that was used last.
	calendar *plan.Calendar
	recent   Window
	// atomic is set if a record counts in all of its windows or in none, because the policy drops
	// records on which the step fails. staged has the new values until the last step succeeds.
	atomic bool
	staged []stagedValue[K, A]
	copier copier[A]
}

type stagedValue[K, A any] struct {
	e     *entry[K, A]
	value A
}

// Windowed aggregates by key and tumbling, hopping or calendar window.
func Windowed[R, K, V, A any](spec Aggregation[R, K, V, A], i *Instance, n *graph.Node) any {
	spec = checked(spec, i, n)
	w := spec.Windows
	a := &windowedAggregation[R, K, V, A]{
		cache: newWindowCache[K](i, n, spec.Aggregate, w.Retention, w.Advance), emitter: newEmitter(next[R, A](i, n), spec.ResultKey),
		in: newWindowedInput(i, n, spec.Input), step: spec.Step,
		size: w.Size, grace: w.Grace, idle: w.Idle, onClose: spec.OnClose, calendar: w.Calendar,
		atomic: spec.Policy.Skip && w.Advance < w.Size, copier: newCopier(spec.Aggregate, spec.Mutable),
	}
	i.stateful = append(i.stateful, a)
	return sink[K, V](a.process)
}

// open reads the mark and finds the open windows of the store. The cache knows all entries of any
// other window.
func (a *windowedAggregation[R, K, V, A]) open() error {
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
			a.cache.pages = append(a.cache.pages, newPage[K, A](start, false))
		}
	}
}

func (a *windowedAggregation[R, K, V, A]) figures() plan.CacheFigures { return a.cache.figures() }

// calendarWindow returns the calendar window of a timestamp.
func (a *windowedAggregation[R, K, V, A]) calendarWindow(timestamp int64) Window {
	if timestamp < a.recent.Start || timestamp >= a.recent.End {
		a.recent = a.calendar.Window(timestamp)
	}
	return a.recent
}

// end returns the end of the window that starts at start.
func (a *windowedAggregation[R, K, V, A]) end(start int64) int64 {
	if a.calendar != nil {
		return a.calendarWindow(start).End
	}
	return start + a.size
}

// closed reports whether the window that starts at start is closed.
func (a *windowedAggregation[R, K, V, A]) closed(start int64) bool {
	return a.end(start)+a.grace <= a.cache.clock.time
}

func (a *windowedAggregation[R, K, V, A]) process(r *Record[K, V]) error {
	a.cache.clock.observe(r.Timestamp)
	if err := a.in.encodeKey(r); err != nil {
		return a.in.handle(err, r)
	}
	late := true
	first := max(0, r.Timestamp-a.size+a.cache.advance) / a.cache.advance * a.cache.advance
	if a.calendar != nil {
		first = a.calendarWindow(r.Timestamp).Start
	}
	for start := first; start <= r.Timestamp; start += a.cache.advance {
		if a.closed(start) {
			continue
		}
		late = false
		e, err := a.cache.find(a.cache.pageAt(start), a.in.raw, r.Key)
		if err != nil {
			return err
		}
		value := e.value
		if a.atomic && start+a.cache.advance <= r.Timestamp { // a later step may still fail
			value, err = a.copier.copy(value)
		}
		if err == nil {
			value, err = a.step(value, e.present, r)
		}
		if err != nil {
			a.unstage()
			if err := a.in.handle(err, r); err != nil {
				return err
			}
			break
		}
		if a.atomic {
			a.staged = append(a.staged, stagedValue[K, A]{e, value})
		} else {
			a.cache.set(e, value, r.Timestamp)
		}
	}
	for _, staged := range a.staged {
		a.cache.set(staged.e, staged.value, r.Timestamp)
	}
	a.unstage()
	if late {
		if err := a.in.dropLate(r); err != nil {
			return err
		}
	}
	if a.cache.full() {
		return a.relieve()
	}
	return nil
}

func (a *windowedAggregation[R, K, V, A]) unstage() {
	clear(a.staged)
	a.staged = a.staged[:0]
}

// punctuate emits the windows that have closed, in order, if results wait for that.
func (a *windowedAggregation[R, K, V, A]) punctuate() error {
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
func (a *windowedAggregation[R, K, V, A]) emitWindow(p *page[K, A]) error {
	if !p.complete {
		return a.emitStored(p)
	}
	slices.SortFunc(p.list, func(x, y *entry[K, A]) int { return strings.Compare(x.raw, y.raw) })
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
func (a *windowedAggregation[R, K, V, A]) emitStored(p *page[K, A]) error {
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
			e = &entry[K, A]{page: p}
			if e.key, err = a.in.Key.Decode(raw); err == nil {
				err = a.cache.fill(e, value)
			}
			if err != nil {
				return a.cache.broken(err)
			}
		}
		return a.emitEntry(e)
	})
}

func (a *windowedAggregation[R, K, V, A]) emitEntry(e *entry[K, A]) error {
	start := e.page.start
	return a.emit(e.key, Window{Start: start, End: a.end(start)}, e.value, e.present, e.timestamp)
}

// flushWindows writes the changed entries and emits them, unless results wait for the close.
func (a *windowedAggregation[R, K, V, A]) flushWindows() error {
	if a.onClose {
		return a.cache.flushEntries(nil)
	}
	return a.cache.flushEntries(a.emitEntry)
}

func (a *windowedAggregation[R, K, V, A]) flush() error {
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
func (a *windowedAggregation[R, K, V, A]) relieve() error {
	if err := inOrder(a.punctuate, a.flushWindows); err != nil {
		return err
	}
	a.cache.evict(a.cache.pages...)
	return nil
}
