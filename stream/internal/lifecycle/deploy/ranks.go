package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// This file keeps the order of records with equal times stable across deploys.
//
// The compiler numbers a program's sources and timers from 0, and ties are broken in that order. Suppose that prices
// are 0 and orders are 1, and a deploy adds a source that shifts them to 1 and 2. An order in a repartition topic
// would still carry the number 1, and could be processed before the price from the same millisecond.
//
// So records carry ranks instead, which are stored in the manifest and have gaps between them. Existing sources and
// timers keep their ranks, and new ones go into the gaps.

// keepRanks assigns a program's ranks, reusing the earlier ranks wherever the order allows.
func keepRanks(program, earlier []plan.Rank) []plan.Rank {
	if len(earlier) == 0 {
		return program
	}
	// The entries in ranks[open:] haven't been assigned yet.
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
		if was := findFunc(earlier, func(r plan.Rank) bool { return r.Name == ranks[i].Name }); was != nil && was.Rank-last >= steps {
			spread(i, (was.Rank-last)/steps)
			spread(i+1, was.Rank-last)
		}
	}
	spread(len(ranks), plan.RankGap)
	return ranks
}
