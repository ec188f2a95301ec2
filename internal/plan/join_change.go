package plan

import (
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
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

// AddsUnmatched reports, for each stream, whether the join emits its unmatched records and an earlier join didn't.
func (t JoinTerms) AddsUnmatched(was JoinTerms) (first, second bool) {
	return was.Kind == InnerJoin && t.Kind != InnerJoin, was.Kind != OuterJoin && t.Kind == OuterJoin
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
	// LeftUntil is the event time at which a left or outer join was last changed, or 0.
	LeftUntil int64 `json:"left_until,omitempty"`
}

// Add records a change of terms at an event time. feedsWindows is set if the deploy keeps windows downstream of the join.
func (c *JoinChange) Add(was, now JoinTerms, at int64, feedsWindows bool) {
	if was.Kind != InnerJoin {
		c.LeftUntil = at
	}
	first, second := now.AddsUnmatched(was)
	withholds := feedsWindows && (first || second)
	if was.BeforeMS != now.BeforeMS || was.AfterMS != now.AfterMS || withholds {
		c.At = at
	}
}

// WithChangedJoins returns a copy of the plan whose [SubTopology.Graces] also cover the terms of the joins in
// [Deployment.ChangedJoins], and the lowered waits of joins with tables. Like a grace period, those terms decide how far a join's
// results lag behind the watermark. Other joins are left out, so that their programs keep the checksum of Leat 0.2 in a rolling
// upgrade.
func (p *Physical) WithChangedJoins(d *Deployment) *Physical {
	out := *p
	out.SubTopologies = slices.Clone(p.SubTopologies)
	graces := GracesOf(p.SubTopologies)
	for _, sub := range p.SubTopologies {
		for _, o := range sub.Operators {
			if _, isChanged := d.ChangedJoins[o.Store]; isChanged {
				graces += crc32.ChecksumIEEE(fmt.Append(nil, o.Store, o.Windows.JoinTerms(o.Layout)))
			}
			if o.Holds == prop.HoldsUnmatched && d.FormerLags[o.Store].MS > 0 {
				graces += crc32.ChecksumIEEE(fmt.Append(nil, o.Store, " ", o.WaitMS))
			}
		}
	}
	for i := range out.SubTopologies {
		out.SubTopologies[i].Graces = graces
	}
	return &out
}
