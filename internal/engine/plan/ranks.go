package plan

import (
	"cmp"
	"slices"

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

// rankGap is the distance between two ranks of a new app. It has room for ten deploys that each add something at the same place.
const rankGap = 1 << 10

// Rank is the [Turn.Rank] of a source, or of the timers of an operator.
type Rank struct {
	// Name is `topic NAME` for a source. For an operator it is the name of its store, or else its own.
	Name string `json:"name"`
	// Number is the [Operator.Rank] in the program.
	Number int32 `json:"number"`
	Rank   int32 `json:"rank"`
}

func (r Rank) name() string { return r.Name }

// firstRank returns the rank for a number in an app that has never changed.
func firstRank(number int32) int32 { return (number + 1) * rankGap }

// ranks returns those of a new app, in order.
func (p *Physical) ranks() (ranks []Rank) {
	var timers []Rank
	for i := range p.SubTopologies {
		for _, o := range p.SubTopologies[i].Operators {
			if o.Role == prop.Source {
				ranks = append(ranks, Rank{"topic " + o.Topic, o.Rank, firstRank(o.Rank)})
			} else if o.Time != prop.Timeless && o.CopyOf == "" && o.Rank != LastRank {
				timers = append(timers, Rank{cmp.Or(o.Store, o.Name), o.Rank, firstRank(o.Rank)})
			}
		}
	}
	ranks = append(ranks, timers...)
	slices.SortStableFunc(ranks, func(a, b Rank) int { return cmp.Compare(a.Number, b.Number) })
	return slices.CompactFunc(ranks, func(a, b Rank) bool { return a.Number == b.Number })
}

// keepRanks returns the ranks of a program, with those of an earlier one as far as they are in the same order.
func keepRanks(program, earlier []Rank) []Rank {
	if len(earlier) == 0 {
		return program
	}
	ranks, last, open := slices.Clone(program), int32(0), 0 // those from open on have no rank yet
	spread := func(end int, step int32) {
		for ; open < end; open++ {
			last += step
			ranks[open].Rank = last
		}
	}
	for i := range ranks {
		steps := int32(i-open) + 1
		if was := find(earlier, ranks[i].Name); was != nil && was.Rank-last >= steps {
			spread(i, (was.Rank-last)/steps)
			spread(i+1, was.Rank-last)
		}
	}
	spread(len(ranks), rankGap)
	return ranks
}

// Rank returns the [Turn.Rank] for the [Source.Rank] or the [Operator.Rank] of the program. d is nil for an app that has never changed.
func (d *Deployment) Rank(number int32) int32 {
	switch {
	case number == LastRank:
		return LastRank
	case d == nil || len(d.ranks) == 0:
		return firstRank(number)
	}
	i, _ := slices.BinarySearchFunc(d.ranks, number, func(r Rank, number int32) int { return cmp.Compare(r.Number, number) })
	return d.ranks[min(i, len(d.ranks)-1)].Rank
}
