package plan

import (
	"fmt"
	"slices"
)

// TTL is the time-to-live of the rows of a key-value store. The zero value keeps them forever.
type TTL struct {
	MS int64 `json:"ms"`
	// Wall is set if rows expire by the clock, and not by event time.
	Wall bool `json:"wall,omitempty"`
}

// String returns a description such as "1h0m0s of event time".
func (t TTL) String() string {
	switch {
	case t.MS == 0:
		return "unlimited"
	case t.Wall:
		return fmt.Sprintf("%v of wall time", duration(t.MS))
	}
	return fmt.Sprintf("%v of event time", duration(t.MS))
}

// Progress lets operators tell a source without records from one whose records have not reached them yet.
// Its times are wall times in milliseconds since the Unix epoch, or 0 if nothing is known.
type Progress struct {
	// Complete is a time before which all input is processed and committed, also in the sub-topologies
	// that lead to this one.
	Complete int64
	// Available is the time from which the input topics were available, at least until Complete.
	Available int64
}

// NeedsProgress reports whether an operator of the sub-topology calls Context.Progress.
func (s *SubTopology) NeedsProgress() bool {
	return slices.ContainsFunc(s.Operators, func(o Operator) bool {
		return o.TTL.Wall || o.Kind == "join-table-within" || o.Windows != nil && o.Windows.IdleMS > 0
	})
}

// Upstream returns the full names of the topics whose records can reach a sub-topology, grouped by the
// sub-topology that reads them. The groups are in the order in which records pass them.
func (p *Physical) Upstream(app string, id int) (stages [][]string) {
	seen := map[int]bool{}
	var visit func(id int)
	visit = func(id int) {
		seen[id] = true
		var topics []string
		for _, source := range p.SubTopologies[id].Sources {
			if !source.Redrive {
				topics = append(topics, source.FullName(app))
			}
		}
		feeds := func(sink Sink) bool { return slices.Contains(topics, sink.FullName(app)) }
		for _, s := range p.SubTopologies {
			if !seen[s.ID] && slices.ContainsFunc(s.Sinks, feeds) {
				visit(s.ID)
			}
		}
		stages = append(stages, topics)
	}
	visit(id)
	return stages
}
