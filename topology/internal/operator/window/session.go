package window

import (
	"slices"

	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// sessionAggregation aggregates by key and session.
//
// A session is closed when the watermark has passed its end plus the gap plus the grace. Closed sessions are not merged any more.
type sessionAggregation struct {
	*fold
	spans *spans
	gap   int64
	// joined lists the existing sessions that the current record extends or merges.
	joined []*span
}

func (a *sessionAggregation) process(raw []byte, timestamp int64) error {
	late := a.spans.lateAt(timestamp)
	if a.spans.clock.Reached(late) {
		return a.drop(timestamp, late)
	}
	if err := a.spans.prepare(raw, timestamp-a.gap, timestamp+a.gap); err != nil {
		return err
	}
	w := a.join(raw, timestamp)
	if len(a.joined) == 0 && a.spans.closed(w, a.spans.clock.Time) {
		return a.drop(timestamp, late)
	}
	if a.spans.clock.Missed(late) {
		a.spans.clock.CountMissed(timestamp)
	}
	for _, p := range a.joined {
		if err := a.spans.load(p); err != nil {
			return err
		}
	}
	value := a.spare(0)
	if err := a.aggregate(value); err != nil {
		return a.fail(err)
	}
	var p *span
	if len(a.joined) == 0 {
		p = a.spans.add(raw, w)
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

// join finds the open sessions that a record extends or merges, and puts them into a.joined, sorted by start. It
// returns the bounds of the resulting session.
func (a *sessionAggregation) join(raw []byte, timestamp int64) run.Window {
	a.joined = a.joined[:0]
	w := run.Window{Start: timestamp, End: timestamp}
	of := a.spans.keys[string(raw)]
	if of == nil {
		return w
	}
	now := a.spans.clock.Time
	for _, p := range slices.Backward(of.until(timestamp + a.gap)) {
		if a.spans.closed(p.window, now) {
			continue
		}
		if p.window.End < timestamp-a.gap {
			break // open sessions don't overlap, so the remaining ones end even earlier
		}
		a.joined = append(a.joined, p)
		w.Start = min(w.Start, p.window.Start)
		w.End = max(w.End, p.window.End)
	}
	slices.Reverse(a.joined)
	return w
}

// aggregate merges the joined sessions, adds the record, and puts the result into a cell.
func (a *sessionAggregation) aggregate(to stores.AnyCell) error {
	var from stores.AnyCell
	for _, p := range a.joined {
		if from == nil {
			from = p.cell
			continue
		}
		if _, err := a.merge(to, from, p.cell); err != nil {
			return run.Wrap("merge sessions", err)
		}
		from = to
	}
	_, err := a.step(to, from)
	return err
}
