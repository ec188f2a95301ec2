package progress

import "slices"

// stallsPerPatience says how soon a lack of progress counts as an [UpstreamStall]: after a tenth of the patience.
const stallsPerPatience = 10

// UpstreamStall says where an upstream app stands still. The reader stores it, so that a restart doesn't begin the wait again.
//
// Suppose that a task of crm has failed at offset 40 since 12:00, and that the reader restarts at 12:04. If crm is still at offset 40, it
// has made no progress in between, so the wait ends at 12:05.
type UpstreamStall struct {
	// Topic is the app's output that lacks records. Since is the wall time of the app's last progress.
	App, Topic string
	Since      int64
	// Positions lists all partitions in which the app had work that the reader waits for.
	Positions []StalledPosition
}

// StalledPosition has the fields of a [Partition] that change when an app makes progress in it. Calling is 0 unless the reader
// waits for that call.
type StalledPosition struct {
	Topic              string
	Partition          int
	Committed, Calling int64
}

// Stalls returns the current stalls.
func (u *Upstream) Stalls() (stalls []UpstreamStall) {
	for _, l := range u.links {
		if l.stall != nil {
			stalls = append(stalls, *l.stall)
		}
	}
	return stalls
}

// Resume takes an earlier process's [Upstream.Stalls]. The next snapshots will show whether they still last.
func (u *Upstream) Resume(stalls []UpstreamStall) {
	for _, stall := range stalls {
		for _, l := range u.links {
			if l.app == stall.App && l.output == stall.Topic {
				l.stall = &stall
			}
		}
	}
}

// stallIn returns what keeps the oldest round from ending, or nil.
func (l *link) stallIn(s *Snapshot) *UpstreamStall {
	if len(l.rounds) == 0 {
		return nil
	}
	stall := &UpstreamStall{App: l.app, Topic: l.output, Since: l.progressAt}
	for _, topic := range l.topics {
		now, then := s.Topics[topic], l.rounds[0].targets.Topics[topic]
		for i, p := range now[:min(len(now), len(then))] {
			at := StalledPosition{Topic: topic, Partition: i, Committed: p.Committed}
			if p.Calling <= l.rounds[0].reached {
				at.Calling = p.Calling
			}
			if p.Behind(then[i].End) || at.Calling != 0 {
				stall.Positions = append(stall.Positions, at)
			}
		}
	}
	if stall.Positions == nil {
		return nil
	}
	return stall
}

// lastsIn reports whether the app still has work at all of the positions.
func (stall *UpstreamStall) lastsIn(s *Snapshot) bool {
	return !slices.ContainsFunc(stall.Positions, func(at StalledPosition) bool {
		partitions := s.Topics[at.Topic]
		if at.Partition < 0 || at.Partition >= len(partitions) {
			return true
		}
		p := &partitions[at.Partition]
		isDone := !p.HasRecords() && p.Calling == 0
		hasCallReturned := at.Calling != 0 && p.Calling != at.Calling
		return isDone || hasCallReturned || p.Committed != at.Committed
	})
}
