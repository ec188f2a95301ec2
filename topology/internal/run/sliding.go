package run

import (
	"slices"

	"github.com/leatlog/leat/topology/internal/graph"
)

// slidingAggregation aggregates by key and sliding window (KIP-450).
//
// It keeps one window for each combination of records that a window can hold: for each record the
// window that ends with it, its left window, and the window that starts behind it, its right window,
// if that holds any record. A new window starts with a copy of the aggregate of a window that holds
// the same records except the new one.
//
//	records        a     b  c
//	left of b   [--------]
//	right of a      [--------]   holds b, and then c
//	left of c       .  [--------]
type slidingAggregation[R, K, V, A any] struct {
	spans   *spans[R, K, A]
	in      windowedInput[K, V]
	spec    Aggregation[R, K, V, A]
	copier  copier[A]
	near    nearWindows[K, A]
	targets []slidingTarget[K, A]
}

// nearWindows are the windows of a key that matter for a record at a time t.
type nearWindows[K, A any] struct {
	// holding has the windows that hold t and later times, the latest one first.
	holding []*span[K, A]
	// exact ends at t. before is the latest window that ends before t. Either may be nil.
	exact, before *span[K, A]
	// right is set if the window that starts behind t exists.
	right bool
}

// slidingTarget is a window that takes a record.
type slidingTarget[K, A any] struct {
	// span is nil for a new window.
	span   *span[K, A]
	window Window
	value  A
	// found is set if the window has a value.
	found bool
}

// Sliding aggregates by key and sliding window.
func Sliding[R, K, V, A any](spec Aggregation[R, K, V, A], i *Instance, n *graph.Node) any {
	spec = checked(spec, i, n)
	a := &slidingAggregation[R, K, V, A]{
		spans: newSpans(&spec, i, n), in: newWindowedInput(i, n, spec.Input), spec: spec, copier: newCopier(spec.Aggregate, spec.Mutable),
	}
	a.spans.difference = spec.Windows.Size
	return sink[K, V](a.process)
}

func (a *slidingAggregation[R, K, V, A]) window(start int64) Window {
	return Window{Start: start, End: start + a.spans.difference}
}

func (a *slidingAggregation[R, K, V, A]) process(r *Record[K, V]) error {
	a.spans.clock.observe(r.Timestamp)
	if err := a.in.encodeKey(r); err != nil {
		return a.in.handle(err, r)
	}
	if a.spans.closed(a.window(r.Timestamp), a.spans.clock.time) { // then all windows that hold it are closed
		return a.in.dropLate(r)
	}
	a.look(r.Timestamp)
	right, err := a.rightOf(r.Timestamp)
	if err != nil {
		return err
	}
	if err := a.target(r.Timestamp); err != nil {
		return err
	}
	for n := range a.targets {
		target := &a.targets[n]
		if a.in.Policy.Skip && n+1 < len(a.targets) { // a later step may fail, and drop the record from all windows
			if target.value, err = a.copier.copy(target.value); err != nil {
				return a.spans.broken(err)
			}
		}
		if target.value, err = a.spec.Step(target.value, target.found, r); err != nil {
			return a.in.handle(err, r)
		}
	}
	if right != nil {
		a.spans.set(a.spans.add(a.in.raw, r.Key, right.window), right.value, right.span.timestamp)
	}
	for _, target := range a.targets {
		p := target.span
		if p == nil {
			p = a.spans.add(a.in.raw, r.Key, target.window)
		}
		a.spans.set(p, target.value, r.Timestamp)
	}
	if len(a.targets) == 0 {
		if err := a.in.dropLate(r); err != nil {
			return err
		}
	}
	return a.spans.relieve()
}

// look finds the windows near a record.
func (a *slidingAggregation[R, K, V, A]) look(timestamp int64) {
	a.near = nearWindows[K, A]{holding: a.near.holding[:0]}
	of := a.spans.keys[string(a.in.raw)]
	if of == nil {
		return
	}
	for _, p := range slices.Backward(of.list) {
		switch w := p.window; {
		case w.Start > timestamp+1:
		case w.End+a.spans.keep < a.spans.clock.time, w.Start < timestamp-2*a.spans.difference:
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

// rightOf returns the right window of a record if it is new and holds any record. Its aggregate is a copy of
// the latest window that holds the record. That window is the span of the target.
func (a *slidingAggregation[R, K, V, A]) rightOf(timestamp int64) (*slidingTarget[K, A], error) {
	if a.near.right || len(a.near.holding) == 0 || a.near.holding[0].timestamp <= timestamp {
		return nil, nil
	}
	p := a.near.holding[0]
	value, err := a.copyOf(p)
	return &slidingTarget[K, A]{span: p, window: a.window(timestamp + 1), value: value}, err
}

func (a *slidingAggregation[R, K, V, A]) copyOf(p *span[K, A]) (A, error) {
	if err := a.spans.load(p); err != nil {
		return p.value, err
	}
	value, err := a.copier.copy(p.value)
	return value, a.spans.broken(err)
}

// target finds the windows that take a record: those that hold it, its left window, and the right
// window of the record before it.
func (a *slidingAggregation[R, K, V, A]) target(timestamp int64) error {
	clear(a.targets)
	a.targets = a.targets[:0]
	now := a.spans.clock.time
	existing := func(p *span[K, A]) error {
		if p == nil || a.spans.closed(p.window, now) {
			return nil
		}
		if err := a.spans.load(p); err != nil {
			return err
		}
		a.targets = append(a.targets, slidingTarget[K, A]{p, p.window, p.value, true})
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
		a.targets = append(a.targets, slidingTarget[K, A]{window: a.window(start)})
		if start == left {
			return nil // they are the same window
		}
	}
	if left < 0 || a.spans.closed(a.window(left), now) {
		return nil
	}
	target := slidingTarget[K, A]{window: a.window(left)}
	if previous >= 0 && previous >= left && left > 0 {
		var err error
		if target.value, err = a.copyOf(a.near.before); err != nil {
			return err
		}
		target.found = true
	}
	a.targets = append(a.targets, target)
	return nil
}

// leftOf returns the start of the left window of a record if the window is new, and the time of the
// record before. It returns -1 for a value that does not exist. The first possible window is
// [0, difference]. It is the left window of all records in it.
func (a *slidingAggregation[R, K, V, A]) leftOf(timestamp int64) (start, previous int64) {
	before := a.near.before
	start = timestamp - a.spans.difference
	if start < 0 {
		start = 0
		if held := a.near.holding; len(held) > 0 && held[len(held)-1].window.Start == 0 {
			before, start = held[len(held)-1], -1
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
func (a *slidingAggregation[R, K, V, A]) begins(start int64) bool {
	of := a.spans.keys[string(a.in.raw)]
	if of == nil {
		return false
	}
	_, found := slices.BinarySearchFunc(of.list, start, func(p *span[K, A], start int64) int {
		return int(min(1, max(-1, p.window.Start-start)))
	})
	return found
}
