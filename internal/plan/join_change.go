package plan

import (
	"fmt"
	"hash/crc32"
	"slices"
)

// The values of [JoinTerms.Kind].
const (
	InnerJoin = "join-streams"
	LeftJoin  = "left-join-streams"
	OuterJoin = "outer-join-streams"
)

// JoinTerms are the settings of a stream join that decide which results its stored records still get. A deploy may change
// them and keep the store.
type JoinTerms struct {
	// Kind is the operator's [Operator.Layout], which tells inner, left and outer joins apart.
	Kind     string `json:"kind"`
	BeforeMS int64  `json:"before_ms"`
	AfterMS  int64  `json:"after_ms"`
}

// JoinTerms returns the terms of a stream join with these windows.
func (w *Windows) JoinTerms(kind string) JoinTerms { return JoinTerms{kind, w.BeforeMS, w.AfterMS} }

// WaitMS returns how long the join holds a record before it emits the record as unmatched, apart from the grace period.
func (t JoinTerms) WaitMS() int64 {
	switch t.Kind {
	case LeftJoin:
		return max(0, t.AfterMS)
	case OuterJoin:
		return max(0, t.AfterMS, t.BeforeMS)
	}
	return 0
}

// JoinChange describes a stream join that has kept its store through a change of its terms.
type JoinChange struct {
	// First has the terms under which the store began. A task records its terms in the store only once they have changed.
	First JoinTerms `json:"first"`
	// MissedUntil is the latest event time at which the store may have missed a record before it began, or NoTime.
	MissedUntil int64 `json:"missed_until"`
	// At is the event time that the input had reached at the last change after which the waiting records get other results than a
	// rebuild would give them, or NoTime.
	At int64 `json:"at"`
	// LagMS is the most by which the results of an earlier left or outer join have lagged, and LagUntil is the turn time at which the
	// last such join was changed. Up to that turn, operators downstream still allow for this lag. So they accept the results that
	// were in flight, and wait for those that a narrower window has made overdue.
	LagMS    int64 `json:"lag_ms,omitempty"`
	LagUntil int64 `json:"lag_until,omitempty"`
	// FirstUnmatched and SecondUnmatched are the earliest timestamps in each stream that may be emitted as unmatched. If an inner join
	// becomes a left join at 12:00, the windows downstream have closed up to 12:00, and couldn't take an unpaid order from 11:55.
	FirstUnmatched  int64 `json:"first_unmatched,omitempty"`
	SecondUnmatched int64 `json:"second_unmatched,omitempty"`
}

// Add records a change of terms at an event time. graceMS is the previous grace period, and feedsWindows is set if the previous
// program has windows downstream of the join.
func (c *JoinChange) Add(was, now JoinTerms, graceMS, at int64, feedsWindows bool) {
	lag := graceMS + was.WaitMS()
	if was.Kind != InnerJoin {
		c.LagMS = max(c.LagMS, lag)
		c.LagUntil = at
	}
	if was.BeforeMS != now.BeforeMS || was.AfterMS != now.AfterMS {
		c.At = at
	}
	if feedsWindows && was.Kind == InnerJoin && now.Kind != InnerJoin {
		c.FirstUnmatched = at - lag
		c.At = at
	}
	if feedsWindows && was.Kind != OuterJoin && now.Kind == OuterJoin {
		c.SecondUnmatched = at - lag
		c.At = at
	}
}

// WithChangedJoins returns a copy of the plan whose [SubTopology.Graces] also cover the terms of the joins in
// [Deployment.ChangedJoins]. Like a grace period, those terms decide how far a join's results lag behind the watermark. Other
// joins are left out, so that their programs keep the checksum of Leat 0.2 in a rolling upgrade.
func (p *Physical) WithChangedJoins(changed map[string]JoinChange) *Physical {
	out := *p
	out.SubTopologies = slices.Clone(p.SubTopologies)
	graces := GracesOf(p.SubTopologies)
	for _, sub := range p.SubTopologies {
		for _, o := range sub.Operators {
			if _, isChanged := changed[o.Store]; isChanged {
				graces += crc32.ChecksumIEEE(fmt.Append(nil, o.Store, o.Windows.JoinTerms(o.Layout)))
			}
		}
	}
	for i := range out.SubTopologies {
		out.SubTopologies[i].Graces = graces
	}
	return &out
}
