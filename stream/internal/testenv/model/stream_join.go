package model

import (
	"cmp"
	"slices"
)

// joinState is what a stream join remembers.
type joinState struct {
	// sides has each stream's records in event time order.
	sides [2][]*joinRecord
	// former has the windows that the first stream's older records keep, because a wider one came too late for them.
	former []formerWindow
	// covered is the time from which the second stream's records have outlasted all changes.
	covered int64
	// began is the time from which the join has received all records. It is set at the first change.
	began int64
	// Up to the time lagUntil, the join's results lag by at least formerLag.
	formerLag, lagUntil int64
	// unmatchedFrom has each stream's earliest time at which a record can be emitted as unmatched.
	unmatchedFrom [2]int64
}

type joinRecord struct {
	Record
	// isMatched is set once the record has a partner. isClosed is set once it can't get another result.
	isMatched, isClosed bool
	alone               *timer
}

// formerWindow applies to the records before the time until.
type formerWindow struct{ until, before, after int64 }

func (s joinState) clone() joinState {
	s.former = slices.Clone(s.former)
	for port, records := range s.sides {
		s.sides[port] = nil
		for _, r := range records {
			s.sides[port] = append(s.sides[port], new(*r))
		}
	}
	return s
}

// joinStreams joins each record with the other stream's earlier records within the join window, in event time order.
// Left and outer joins emit an unmatched record once any possible match would be late.
func (n *node) joinStreams(port int, r Record) {
	if alone := n.joinedAt(port, r.Value, ""); r.Key == "" && alone != "" {
		n.emit(r.with("", alone))
	}
	if r.Key == "" || r.Value == "" || n.reached(r, r.Time+n.Grace+1) {
		return
	}
	kept := &joinRecord{Record: r}
	for _, partner := range n.join.sides[1-port] {
		var times [2]int64
		times[port] = r.Time
		times[1-port] = partner.Time
		before, after := n.joinWindow(times[0])
		if partner.Key != r.Key || partner.isClosed || times[1] < times[0]-before || times[1] > times[0]+after {
			continue
		}
		n.cancel(partner.alone)
		partner.isMatched = true
		kept.isMatched = true
		result := Record{Key: r.Key, Value: n.joinedAt(port, r.Value, partner.Value), Time: max(r.Time, partner.Time), created: true}
		n.pairs = append(n.pairs, pair{result, times})
		n.emit(result)
	}
	n.awaitPartner(port, kept)
	n.join.sides[port] = append(n.join.sides[port], kept)
	slices.SortStableFunc(n.join.sides[port], func(a, b *joinRecord) int { return cmp.Compare(a.Time, b.Time) })
}

// joinedAt is [node.joined] for a value from one of the two ports.
func (n *node) joinedAt(port int, value, partner string) string {
	if port == 1 {
		return n.joined(partner, value)
	}
	return n.joined(value, partner)
}

// joinWindow returns the window of the first stream's record at a time.
func (n *node) joinWindow(time int64) (before, after int64) {
	before, after = n.Before, n.After
	for _, w := range n.join.former {
		if time < w.until {
			before, after = min(before, w.before), min(after, w.after)
		}
	}
	return before, after
}

// joinCloses returns the event time at which a record stops waiting for partners.
func (n *node) joinCloses(port int, r *joinRecord) int64 {
	_, waits := n.joinWindow(r.Time)
	if port == 1 {
		waits = n.Before
	}
	return r.Time + max(waits, 0) + n.Grace + 1
}

// joinLag returns how far a stream join's results can lag behind its input.
func (s Step) joinLag() int64 {
	var waits int64
	if s.Left {
		waits = max(waits, s.After)
	}
	if s.Outer {
		waits = max(waits, s.Before)
	}
	return s.Grace + waits
}

// awaitPartner sets the timer that emits a record as unmatched, if the record needs one. A record from before
// [Step.CompleteFrom] waits too, although its timer emits nothing: if a rebuild finds its partner in the meantime, the pair is owed.
func (n *node) awaitPartner(port int, r *joinRecord) {
	alone := n.joinedAt(port, r.Value, "")
	if alone == "" || r.isMatched || r.isClosed {
		return
	}
	closes := n.joinCloses(port, r)
	r.alone = n.setClosing(timer{rank: [3]int64{closes, r.Time, int64(port)}, key: r.Key, fire: func() {
		r.isClosed = true
		if r.Time >= max(n.CompleteFrom, n.join.unmatchedFrom[port]) {
			n.emit(Record{Key: r.Key, Value: alone, Time: r.Time, created: true})
		}
	}})
}

// awaitPartners replaces all of a stream join's timers.
func (n *node) awaitPartners() {
	n.timers = slices.DeleteFunc(n.timers, func(t *timer) bool { return t.step == n.id })
	for port, records := range n.join.sides {
		for _, r := range records {
			n.awaitPartner(port, r)
		}
	}
}

// HasOtherTerms reports whether two versions of a stream join differ in their window or their kind.
func (s Step) HasOtherTerms(other Step) bool {
	areJoins := s.Op == JoinStreams && other.Op == JoinStreams
	differ := s.Before != other.Before || s.After != other.After || s.Left != other.Left || s.Outer != other.Outer
	return areJoins && differ
}

// markClosed notes which of a stream join's records have closed. They stay closed even if a deploy extends their window, or makes
// the join's input lag more.
func (n *node) markClosed() {
	for port, records := range n.join.sides {
		for _, r := range records {
			r.isClosed = r.isClosed || n.joinCloses(port, r) <= n.eventTime(n.now)
		}
	}
}

// endLag notes what the windows downstream may assume about the results of a stream join's next version, whose state is given.
// If such windows are kept, another kind applies only to records for which they are still waiting.
func (n *node) endLag(next Step, state *joinState, feedsWindows bool) {
	if feedsWindows {
		state.unmatchedFrom = n.join.unmatchedFrom
	}
	if next.joinLag() < n.joinLag() {
		state.formerLag = max(n.join.formerLag, n.joinLag())
		state.lagUntil = n.now
	}
	for port, beginsToEmit := range []bool{next.Left && !n.Left, next.Outer && !n.Outer} {
		if feedsWindows && beginsToEmit {
			state.unmatchedFrom[port] = n.now - n.joinLag()
		}
	}
}

// endTerms prepares a kept stream join for the window of its next version. A wider window applies only to
// records that can't have missed any of their partners.
func (n *node) endTerms(next Step) {
	if n.CompleteFrom > 0 {
		n.join.began = cmp.Or(n.join.began, n.CompleteFrom-max(0, n.Before, n.After))
	}
	n.join.covered = max(n.join.covered, n.join.began, n.now-n.Before)
	for i, w := range n.join.former { // a later record needs no former window if the next one is covered
		n.join.former[i].until = min(w.until, max(n.now+1, n.join.covered+max(next.Before, 0)))
	}
	if next.After > n.After {
		n.join.former = append(n.join.former, formerWindow{max(n.join.began, n.now-n.After), n.Before, n.After})
	}
	if next.Before > n.Before {
		n.join.former = append(n.join.former, formerWindow{n.join.covered + next.Before, n.Before, n.After})
	}
}
