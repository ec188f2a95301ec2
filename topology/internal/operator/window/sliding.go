package window

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// slidingAggregation aggregates by key and sliding window (KIP-450).
//
// It keeps one window for each distinct set of records that a window can hold. Each record defines up to two: its
// left window ends at the record, and its right window starts just after the record. A right window exists only if it
// isn't empty. A new window is initialized by copying the aggregate of a window that holds the same records, apart
// from the new one.
//
//	records        a     b  c
//	left of b   [--------]
//	right of a      [--------]   holds b, and then c
//	left of c       .  [--------]
type slidingAggregation struct {
	*fold
	spans   *spans
	near    nearWindows
	targets []slidingTarget
}

// nearWindows holds a key's windows around the current record. The field comments call the record's timestamp t.
type nearWindows struct {
	// all lists all of the key's windows, sorted by start.
	all []*span
	// holding lists the windows that contain t and end after it, latest first.
	holding []*span
	// exact ends at t. before is the latest window that ends before t. Either may be nil.
	exact, before *span
	// right is set if the record's right window, which starts at t+1, already exists.
	right bool
}

// slidingTarget is a window to which the current record will be added.
type slidingTarget struct {
	// span is nil for a new window.
	span   *span
	window run.Window
	// from holds the aggregate before the record is added, or is nil for an empty window. to is a spare cell for the
	// result.
	from, to stores.AnyCell
}

func (a *slidingAggregation) window(start int64) run.Window {
	return run.Window{Start: start, End: start + a.spans.difference}
}

func (a *slidingAggregation) process(raw []byte, timestamp int64) error {
	late := a.spans.lateAt(timestamp)
	if a.spans.clock.Reached(late) || a.spans.closed(a.window(timestamp), a.spans.clock.Time) { // even its latest window is closed
		return a.drop(timestamp, late)
	}
	if err := a.spans.prepare(raw, timestamp-a.spans.difference, timestamp+1); err != nil {
		return err
	}
	a.findNear(raw, timestamp)
	origin := a.originOfRight(timestamp)
	right := a.spare(0)
	if origin != nil {
		if err := a.copyOf(right, origin); err != nil {
			return err
		}
	}
	if err := a.target(timestamp); err != nil {
		return err
	}
	for n, target := range a.targets {
		if a.skips && target.from != nil && n+1 < len(a.targets) { // work on a copy, because a later step may fail and drop the record
			if err := a.copy(target.to, target.from); err != nil {
				return a.spans.Broken(err)
			}
			target.from = target.to
		}
		if _, err := a.step(target.to, target.from); err != nil {
			return a.fail(err)
		}
	}
	if origin != nil {
		a.spans.set(a.spans.add(raw, a.window(timestamp+1)), right, origin.timestamp)
	}
	for _, target := range a.targets {
		p := target.span
		if p == nil {
			p = a.spans.add(raw, target.window)
		}
		a.spans.set(p, target.to, timestamp)
	}
	var err error
	if len(a.targets) == 0 {
		err = a.drop(timestamp, late)
	} else if a.spans.clock.Missed(late) {
		err = a.missed(&a.spans.clock, timestamp)
	}
	if err != nil {
		return err
	}
	return a.spans.relieve()
}

// findNear finds the windows near a record.
func (a *slidingAggregation) findNear(raw []byte, timestamp int64) {
	a.near = nearWindows{holding: a.near.holding[:0]}
	of := a.spans.keys[string(raw)]
	if of == nil {
		return
	}
	a.near.all = of.list
	for _, p := range slices.Backward(of.until(timestamp + 1)) {
		switch w := p.window; {
		case w.End+a.spans.windows.Keep < a.spans.clock.Time, w.Start < timestamp-2*a.spans.difference:
			return
		case w.Start == timestamp+1:
			a.near.right = true
		case w.End > timestamp:
			a.near.holding = append(a.near.holding, p)
		case w.End == timestamp:
			a.near.exact = p
		default:
			a.near.before = p
			return
		}
	}
}

// originOfRight returns the window to copy when creating a record's right window: the latest window that contains the
// record. It returns nil if the right window already exists or would be empty.
func (a *slidingAggregation) originOfRight(timestamp int64) *span {
	if a.near.right || len(a.near.holding) == 0 || a.near.holding[0].timestamp <= timestamp {
		return nil
	}
	return a.near.holding[0]
}

// copyOf copies the aggregate of a window into a cell.
func (a *slidingAggregation) copyOf(to stores.AnyCell, p *span) error {
	if err := a.spans.load(p); err != nil {
		return err
	}
	return a.spans.Broken(a.copy(to, p.cell))
}

// addTarget appends a window to a.targets, with a spare cell for its new aggregate, and returns the new element. It
// skips spare cell 0, which is reserved for the record's right window.
func (a *slidingAggregation) addTarget(p *span, w run.Window, from stores.AnyCell) *slidingTarget {
	a.targets = append(a.targets, slidingTarget{p, w, from, a.spare(1 + len(a.targets))})
	return &a.targets[len(a.targets)-1]
}

// target collects the windows to which a record must be added: the existing windows that contain it, its own left
// window, and the preceding record's right window.
func (a *slidingAggregation) target(timestamp int64) error {
	clear(a.targets)
	a.targets = a.targets[:0]
	now := a.spans.clock.Time
	existing := func(p *span) error {
		if p == nil || a.spans.closed(p.window, now) {
			return nil
		}
		if err := a.spans.load(p); err != nil {
			return err
		}
		a.addTarget(p, p.window, p.cell)
		return nil
	}
	for _, p := range a.near.holding {
		if err := existing(p); err != nil {
			return err
		}
	}
	if err := existing(a.near.exact); err != nil {
		return err
	}
	left, previous := a.leftOf(timestamp)
	if start := previous + 1; previous >= 0 && start+a.spans.difference >= timestamp && !a.begins(start) && !a.spans.closed(a.window(start), now) {
		a.addTarget(nil, a.window(start), nil)
		if start == left {
			return nil // the window just added is also this record's left window
		}
	}
	if left < 0 || a.spans.closed(a.window(left), now) {
		return nil
	}
	target := a.addTarget(nil, a.window(left), nil)
	if previous >= 0 && previous >= left && left > 0 {
		target.from = target.to
		return a.copyOf(target.to, a.near.before)
	}
	return nil
}

// leftOf returns the start of a record's left window, or -1 if that window already exists. It also returns the
// preceding record's timestamp, or -1 if there is none. The earliest possible window, [0, difference], is the left
// window of every record in it.
func (a *slidingAggregation) leftOf(timestamp int64) (start, previous int64) {
	before := a.near.before
	start = timestamp - a.spans.difference
	if start < 0 {
		start = 0
		if held := a.near.holding; len(held) > 0 && held[len(held)-1].window.Start == 0 {
			before = held[len(held)-1]
			start = -1
		}
	} else if a.near.exact != nil {
		before, start = a.near.exact, -1
	}
	if before == nil || before.timestamp >= timestamp {
		return start, -1
	}
	return start, before.timestamp
}

// begins reports whether a window of the key starts at start.
func (a *slidingAggregation) begins(start int64) bool {
	_, found := slices.BinarySearchFunc(a.near.all, start, func(p *span, start int64) int { return cmp.Compare(p.window.Start, start) })
	return found
}
