package plan

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
)

// Misses extends a proof of order (see [InputProgress]) to records whose lookup finds no row. Such a record has emitted
// nothing yet, so it waits for seconds instead of the usual allowance. Misses says which records have waited that long by the
// time of the proof. Its offsets are indexed by source and partition.
type Misses struct {
	// Waited has the end offsets from a whole wait before the proof.
	Waited [][]int64 `json:",omitempty"`
	// Backlog has the offsets below which nobody has seen the records arrive, because the app wasn't running. Those records
	// have waited long enough if their own time is at most BacklogWaited.
	Backlog       [][]int64 `json:",omitempty"`
	BacklogWaited int64
}

// Lookahead is a [Processor] that can tell what a record will find, before the record has any effect.
type Lookahead interface {
	// WouldMiss returns a lookup that would find no row if a source's record were processed now, at the given turn. It considers
	// only the tables that the source with the index rows feeds. It doesn't change any store or result, and ignores errors,
	// which Process will meet again.
	WouldMiss(source int, r *Record, turn Turn, rows int) (operator string, misses bool)
}

// RowInputs returns the input topics that feed, directly or through repartitions, the tables in which the given
// sub-topologies look up the records of streams.
func (p *Physical) RowInputs(subs ...SubTopology) []Source {
	var tables []string
	for _, sub := range subs {
		for _, o := range sub.Operators {
			if o.Joins && o.State == prop.Stateless {
				tables = append(tables, o.Inputs[len(o.Inputs)-o.Lookups:]...)
			}
		}
	}
	if len(tables) == 0 {
		return nil
	}
	inputs := map[string][]string{}
	for _, sub := range p.SubTopologies {
		for _, o := range sub.Operators {
			inputs[o.Name] = append(inputs[o.Name], o.Inputs...)
		}
	}
	feedsTable := map[string]bool{}
	for _, name := range walk.From(tables, func(name string) []string { return inputs[name] }) {
		feedsTable[name] = true
	}
	return slices.DeleteFunc(p.Sources(), func(s Source) bool { return s.Internal || s.Redrive || !feedsTable[s.Operator] })
}
