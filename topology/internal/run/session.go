package run

import (
	"slices"

	"github.com/leatlog/leat/topology/internal/graph"
)

// sessionAggregation aggregates by key and session.
//
// A session is closed when the event time has passed its end plus the gap plus the grace. A record
// that would extend it is late then. Closed sessions are not merged any more.
type sessionAggregation[R, K, V, A any] struct {
	spans *spans[R, K, A]
	in    windowedInput[K, V]
	spec  Aggregation[R, K, V, A]
	gap   int64
	// joined has the sessions that the current record joins.
	joined []*span[K, A]
}

// Sessions aggregates by key and session.
func Sessions[R, K, V, A any](spec Aggregation[R, K, V, A], i *Instance, n *graph.Node) any {
	spec = checked(spec, i, n)
	a := &sessionAggregation[R, K, V, A]{
		spans: newSpans(&spec, i, n), in: newWindowedInput(i, n, spec.Input), spec: spec, gap: spec.Windows.Size,
	}
	return sink[K, V](a.process)
}

func (a *sessionAggregation[R, K, V, A]) process(r *Record[K, V]) error {
	a.spans.clock.observe(r.Timestamp)
	if err := a.in.encodeKey(r); err != nil {
		return a.in.handle(err, r)
	}
	w := a.join(r.Timestamp)
	if len(a.joined) == 0 && a.spans.closed(w, a.spans.clock.time) {
		return a.in.dropLate(r)
	}
	for _, p := range a.joined {
		if err := a.spans.load(p); err != nil {
			return err
		}
	}
	value, err := a.aggregate(r)
	if err != nil {
		return a.in.handle(err, r)
	}
	var p *span[K, A]
	if len(a.joined) == 0 {
		p = a.spans.add(a.in.raw, r.Key, w)
	} else {
		p = a.joined[0]
		p.window = w
		for _, other := range a.joined[1:] {
			a.spans.absorb(p, other)
		}
	}
	a.spans.set(p, value, w.End)
	return a.spans.relieve()
}

// join sets joined to the open sessions that a record joins, by start. It returns the bounds of the
// resulting session.
func (a *sessionAggregation[R, K, V, A]) join(timestamp int64) Window {
	a.joined = a.joined[:0]
	w := Window{Start: timestamp, End: timestamp}
	of := a.spans.keys[string(a.in.raw)]
	if of == nil {
		return w
	}
	now := a.spans.clock.time
	for _, p := range slices.Backward(of.list) {
		if p.window.Start > timestamp+a.gap || a.spans.closed(p.window, now) {
			continue
		}
		if p.window.End < timestamp-a.gap {
			break // open sessions do not overlap, so those before it end earlier
		}
		a.joined = append(a.joined, p)
		w.Start, w.End = min(w.Start, p.window.Start), max(w.End, p.window.End)
	}
	slices.Reverse(a.joined)
	return w
}

// aggregate merges the joined sessions and adds the record.
func (a *sessionAggregation[R, K, V, A]) aggregate(r *Record[K, V]) (value A, err error) {
	for n, p := range a.joined {
		if n == 0 {
			value = p.value
		} else if value, err = a.spec.Merge(value, p.value, r); err != nil {
			return value, wrap("merge sessions", err)
		}
	}
	return a.spec.Step(value, len(a.joined) > 0, r)
}
