package deploy

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
)

// This file keeps the order of records with the same time across deploys.
//
// The compiler numbers the sources and timers of a program from 0. Suppose that a deploy adds a source in front of the others, so that each of
// them gets the next number. The records in repartition topics still have their former numbers in their turns. An order that is under way
// would then have the number that the prices have now, and could come before the price of its own millisecond.
//
// So turns do not have the numbers of the program, but ranks that the manifest records. These have gaps. A deploy leaves each source
// and timer its rank, and puts new ones in between.

// firstRanks returns the ranks of a new app, in order.
func firstRanks(p *plan.Physical) (ranks []plan.Rank) {
	var timers []plan.Rank
	for i := range p.SubTopologies {
		for _, o := range p.SubTopologies[i].Operators {
			if o.Role == prop.Source {
				ranks = append(ranks, plan.Rank{Name: "topic " + o.Topic, Number: o.Rank, Rank: plan.FirstRank(o.Rank)})
			} else if o.Time != prop.Timeless && o.CopyOf == "" && o.Rank != plan.LastRank {
				timers = append(timers, plan.Rank{Name: cmp.Or(o.Store, o.Name), Number: o.Rank, Rank: plan.FirstRank(o.Rank)})
			}
		}
	}
	ranks = append(ranks, timers...)
	slices.SortStableFunc(ranks, func(a, b plan.Rank) int { return cmp.Compare(a.Number, b.Number) })
	return slices.CompactFunc(ranks, func(a, b plan.Rank) bool { return a.Number == b.Number })
}

// keepRanks returns the ranks of a program, with those of an earlier one as far as they are in the same order.
func keepRanks(program, earlier []plan.Rank) []plan.Rank {
	if len(earlier) == 0 {
		return program
	}
	// those from open on have no rank yet
	ranks := slices.Clone(program)
	last := int32(0)
	open := 0
	spread := func(end int, step int32) {
		for ; open < end; open++ {
			last += step
			ranks[open].Rank = last
		}
	}
	for i := range ranks {
		steps := int32(i-open) + 1
		if was := findRank(earlier, ranks[i].Name); was != nil && was.Rank-last >= steps {
			spread(i, (was.Rank-last)/steps)
			spread(i+1, was.Rank-last)
		}
	}
	spread(len(ranks), plan.RankGap)
	return ranks
}

// findRank returns the rank with a name, or nil.
func findRank(ranks []plan.Rank, name string) *plan.Rank {
	for i := range ranks {
		if ranks[i].Name == name {
			return &ranks[i]
		}
	}
	return nil
}
