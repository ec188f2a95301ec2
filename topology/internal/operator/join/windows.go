package join

import (
	"fmt"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
	"github.com/leatlog/leat/topology/serde"
)

// WindowPair holds the results that two windowed tables have for one key and window. A join of such tables needs no
// operator of its own: it is a windowed aggregation that merges pairs.
type WindowPair[A, B any] struct {
	A          A
	B          B
	HasA, HasB bool
}

// AddToPair adds the result in a record to its window's pair.
func AddToPair[K, A, B any](p WindowPair[A, B], _ bool, r *run.Record[K, WindowPair[A, B]]) (WindowPair[A, B], error) {
	if r.Value.HasA {
		p.A = r.Value.A
		p.HasA = true
	}
	if r.Value.HasB {
		p.B = r.Value.B
		p.HasB = true
	}
	return p, nil
}

// WindowPairSerde encodes a [WindowPair]. The flags say which results follow.
//
//	| flags (1) | length of A (4) | A (n) | B (n) |
type WindowPairSerde[A, B any] struct {
	A run.Serde[A]
	B run.Serde[B]
}

const (
	pairHasA = 1 << iota
	pairHasB
)

// Name implements Serde.
func (s WindowPairSerde[A, B]) Name() string { return "pair(" + s.A.Name() + "," + s.B.Name() + ")" }

// StoredTypes describes the values for the plan.
func (s WindowPairSerde[A, B]) StoredTypes() []plan.StoredType {
	return append(stores.ValueTypes("values", s.A), stores.ValueTypes("values of the second table", s.B)...)
}

// Append implements Serde.
func (s WindowPairSerde[A, B]) Append(dst []byte, p WindowPair[A, B]) (_ []byte, err error) {
	var flags byte
	if p.HasA {
		flags |= pairHasA
	}
	if p.HasB {
		flags |= pairHasB
	}
	dst = append(dst, flags)
	if p.HasA {
		dst, err = stores.AppendSized(dst, s.A, p.A)
	}
	if p.HasB && err == nil {
		dst, err = s.B.Append(dst, p.B)
	}
	return dst, err
}

// Decode implements Serde.
func (s WindowPairSerde[A, B]) Decode(src []byte) (p WindowPair[A, B], err error) {
	if len(src) == 0 || src[0] > pairHasA|pairHasB {
		return p, fmt.Errorf("%w: a pair of window results has invalid flags", serde.ErrFormat)
	}
	p.HasA = src[0]&pairHasA != 0
	p.HasB = src[0]&pairHasB != 0
	src = src[1:]
	if p.HasA {
		a, rest, ok := stores.CutSized(src)
		if !ok {
			return p, fmt.Errorf("%w: a pair of window results is truncated", serde.ErrFormat)
		}
		src = rest
		p.A, err = s.A.Decode(a)
	}
	if p.HasB && err == nil {
		p.B, err = s.B.Decode(src)
	}
	return p, err
}

// Rewrite converts the results for a migration.
func (s WindowPairSerde[A, B]) Rewrite(encoded []byte, convert plan.Convert) ([]byte, error) {
	e := stores.EditRow(encoded, convert)
	flags := e.Keep(1)[0]
	if flags&pairHasA != 0 {
		e.ConvertSized(s.A)
	}
	if flags&pairHasB != 0 {
		e.ConvertRest(s.B)
	}
	return e.Result()
}
