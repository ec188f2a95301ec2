package pass

import (
	"math/big"
	"math/bits"

	"github.com/leatlog/leat/topology/internal/graph"
)

// sourceSet is an immutable set of sources, with a bit for each source's rank. nil is the empty set.
type sourceSet struct{ bits big.Int }

func setOf(source *graph.Node) *sourceSet {
	s := &sourceSet{}
	s.bits.SetBit(&s.bits, int(source.Rank), 1)
	return s
}

// unionOf returns the union of some nodes' sets.
func unionOf(ids []int, of func(id int) *sourceSet) (union *sourceSet) {
	for _, id := range ids {
		union = union.with(of(id))
	}
	return union
}

// with returns the union of two sets. If that equals one of them, it returns the same pointer.
func (s *sourceSet) with(other *sourceSet) *sourceSet {
	switch {
	case s == nil:
		return other
	case other == nil, other == s:
		return s
	}
	union := &sourceSet{}
	union.bits.Or(&s.bits, &other.bits)
	for _, operand := range []*sourceSet{s, other} {
		if union.bits.Cmp(&operand.bits) == 0 {
			return operand
		}
	}
	return union
}

// without returns the sources that are in s, but not in other.
func (s *sourceSet) without(other *sourceSet) *sourceSet {
	if s == nil || other == nil {
		return s
	}
	rest := &sourceSet{}
	rest.bits.AndNot(&s.bits, &other.bits)
	return rest
}

func (s *sourceSet) ranks() (ranks []int) {
	if s == nil {
		return nil
	}
	for i, word := range s.bits.Bits() {
		for ; word != 0; word &= word - 1 {
			ranks = append(ranks, i*bits.UintSize+bits.TrailingZeros(uint(word)))
		}
	}
	return ranks
}
