package run

import (
	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// fold is the typed side of an aggregation with windows. Its functions use the record that is being processed.
type fold struct {
	cells *cellType
	emit  emitter
	// onClose delays results until their windows are closed. skips is set if the policy drops a record on which step fails.
	onClose, skips bool

	// key returns a cell with the key of the record.
	key func() anyCell
	// step adds the record to the aggregate of from, which is nil for the first record of a window. It puts the result
	// into to, which may be the same cell, and reports whether it is not null. After an error, to keeps its value.
	step func(to, from anyCell) (present bool, err error)
	// merge puts the combined aggregates of two sessions into to.
	merge func(to, earlier, later anyCell) error
	// copy copies an aggregate, so that changing the copy does not change the original.
	copy func(to, from anyCell) error
	// move assigns an aggregate, clears it in from, and reports whether it is not null.
	move func(to, from anyCell) (present bool)
	// handle applies the policy to an error of the record.
	handle func(error) error
	// dropLate counts the record as late, and passes it on to the readers of late records.
	dropLate func() error

	spares []anyCell
}

// spare returns the nth cell for aggregates that are not in a window yet.
func (f *fold) spare(n int) anyCell {
	for n >= len(f.spares) {
		f.spares = append(f.spares, f.cells.newEntry().cell)
	}
	return f.spares[n]
}

// fail applies the policy to an error of the record, and releases the aggregates that were computed for it.
func (f *fold) fail(err error) error {
	for _, c := range f.spares {
		f.cells.clearValue(c)
	}
	return f.handle(err)
}

// Windowed aggregates by key and window.
func Windowed[R, K, V, A any](spec Aggregation[R, K, V, A], i *Instance, n *graph.Node) any {
	spec = checked(spec, i, n)
	in, late := newInput(i, n, spec.Input), lateSink[K, V](i, n)
	step, merge, copyOf, null := spec.Step, spec.Merge, copier(spec.Aggregate, spec.Mutable), nullCheck[A]()
	var r *Record[K, V]
	var key cell[K, A]
	clock, process := newWindowAggregation(i, n, spec.Windows, &fold{
		cells: newCellType(spec.Key, spec.Aggregate), emit: newEmitter(next[R, A](i, n), spec.ResultKey),
		onClose: spec.OnClose, skips: spec.Policy.Skip,
		key: func() anyCell {
			key.key = r.Key
			return &key
		},
		step: func(to, from anyCell) (present bool, err error) {
			var value A
			if from != nil {
				value = from.(*cell[K, A]).value
			}
			if value, err = step(value, from != nil, r); err != nil {
				return false, err
			}
			to.(*cell[K, A]).value = value
			return !null.isNull(value), nil
		},
		merge: func(to, earlier, later anyCell) (err error) {
			to.(*cell[K, A]).value, err = merge(earlier.(*cell[K, A]).value, later.(*cell[K, A]).value, r)
			return err
		},
		copy: func(to, from anyCell) (err error) {
			to.(*cell[K, A]).value, err = copyOf(from.(*cell[K, A]).value)
			return err
		},
		move: func(to, from anyCell) bool {
			target, source := to.(*cell[K, A]), from.(*cell[K, A])
			target.value, source.value = source.value, *new(A)
			return !null.isNull(target.value)
		},
		handle: func(err error) error { return in.handle(err, r) },
		dropLate: func() error {
			i.ctx.Dropped(n.Name, plan.DropLate, nil)
			return late(r)
		},
	})
	raw := make([]byte, 0, 64)
	return sink[K, V](func(current *Record[K, V]) (err error) {
		r = current
		clock.observe(r.Timestamp)
		if raw, err = in.Key.Append(raw[:0], r.Key); err != nil {
			return in.handle(wrap("key", err), r)
		}
		return process(raw, r.Timestamp)
	})
}

// newWindowAggregation creates the operator for a kind of windows. It returns its clock, and the function that processes a
// record with these bytes of its key.
func newWindowAggregation(i *Instance, n *graph.Node, w Windows, f *fold) (*eventClock, func(raw []byte, timestamp int64) error) {
	switch {
	case w.Sessions:
		a := &sessionAggregation{fold: f, spans: newSpans(i, n, w, f), gap: w.Size}
		return &a.spans.clock, a.process
	case w.Sliding:
		a := &slidingAggregation{fold: f, spans: newSpans(i, n, w, f)}
		a.spans.difference = w.Size
		return &a.spans.clock, a.process
	}
	a := &windowedAggregation{
		fold: f, cache: newWindowCache(i, n, f.cells, w.Retention, w.Advance),
		size: w.Size, grace: w.Grace, idle: w.Idle, calendar: w.Calendar, atomic: f.skips && w.Advance < w.Size,
	}
	i.stateful = append(i.stateful, a)
	return &a.cache.clock, a.process
}
