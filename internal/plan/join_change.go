package plan

import (
	"fmt"
	"hash/crc32"
	"slices"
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

// JoinChange describes a stream join that has kept its store through a change of its terms.
type JoinChange struct {
	// First has the terms under which the store began. A task records its terms in the store only once they have changed.
	First JoinTerms `json:"first"`
	// At is the event time that the join's input had reached when the window last changed, or NoTime.
	At int64 `json:"at"`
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
