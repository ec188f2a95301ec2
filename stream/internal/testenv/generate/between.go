package generate

import (
	"fmt"
	"maps"
	"slices"

	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// bag counts equal records.
type bag map[model.Record]int

func bagOf(records []model.Record) bag {
	b := bag{}
	for _, r := range records {
		b[r]++
	}
	return b
}

// bounds describes what a stream may contain if each cause has the results of one of two runs.
//
// Suppose that a deploy under load changes a function, so that three orders give a, b and c in one run, and a, B and C in
// the other. The stream must then have a, one of b and B, and one of c and C.
type bounds struct {
	least, most bag
	// alternatives has a pair for each cause whose only result differs between the runs.
	alternatives [][2]model.Record
}

func boundsOf(early, late map[model.Cause][]model.Record) bounds {
	b := bounds{least: bag{}, most: bag{}}
	causes := maps.Clone(early)
	maps.Copy(causes, late)
	for cause := range causes {
		one, other := bagOf(early[cause]), bagOf(late[cause])
		for r := range bagOf(slices.Concat(early[cause], late[cause])) {
			b.least[r] += min(one[r], other[r])
			b.most[r] += max(one[r], other[r])
		}
		if len(early[cause]) == 1 && len(late[cause]) == 1 && !maps.Equal(one, other) {
			b.alternatives = append(b.alternatives, [2]model.Record{early[cause][0], late[cause][0]})
		}
	}
	return b
}

// allow adds the records of all that required lacks, as optional results.
func (b bounds) allow(all, required []model.Record) {
	counted := bagOf(required)
	for r, n := range bagOf(all) {
		b.most[r] += max(0, n-counted[r])
	}
}

// include widens the bounds so that they admit the results of another run.
func (b *bounds) include(run bag) {
	for r := range b.least {
		b.least[r] = min(b.least[r], run[r])
	}
	for r, n := range run {
		b.most[r] = max(b.most[r], n)
	}
	b.alternatives = slices.DeleteFunc(b.alternatives, func(pair [2]model.Record) bool {
		return run[pair[0]] == b.least[pair[0]] && run[pair[1]] == b.least[pair[1]]
	})
}

// checkMost returns an error if a stream has a record too often.
func (b bounds) checkMost(got bag) error {
	for r, n := range got {
		if n > b.most[r] {
			return fmt.Errorf("the model has %+v at most %d times, and the engine %d times", r, b.most[r], n)
		}
	}
	for _, pair := range b.alternatives {
		if got[pair[0]] == b.most[pair[0]] && got[pair[1]] == b.most[pair[1]] {
			return fmt.Errorf("the engine has the results of both programs: %+v", pair)
		}
	}
	return nil
}

// check returns an error unless a complete stream is within the bounds.
func (b bounds) check(got bag) error {
	for r, n := range b.least {
		if got[r] < n {
			return fmt.Errorf("the model has %+v at least %d times, and the engine %d times", r, n, got[r])
		}
	}
	for _, pair := range b.alternatives {
		if got[pair[0]] == b.least[pair[0]] && got[pair[1]] == b.least[pair[1]] {
			return fmt.Errorf("the engine has the result of neither program: %+v", pair)
		}
	}
	return b.checkMost(got)
}
