package aggregate

import (
	"encoding/binary"
	"fmt"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
	"github.com/leatlog/leat/topology/serde"
)

// Counted is the aggregate of a table's group, together with the number of rows in that group.
type Counted[A any] struct {
	Value A
	Rows  int64
}

// CountedSerde is the serde of [Counted]. If the user's function has returned nil, the flag is 0 and the value is omitted.
//
//	| rows (8) | flag (1) | value (n) |
type CountedSerde[A any] struct {
	values run.Serde[A]
	null   run.Nulls[A]
}

const countedHeader = 9

// NewCountedSerde returns a serde that encodes the aggregates with values.
func NewCountedSerde[A any](values run.Serde[A]) CountedSerde[A] {
	return CountedSerde[A]{values, run.NullCheck[A]()}
}

// Name implements Serde.
func (s CountedSerde[A]) Name() string { return "counted(" + s.values.Name() + ")" }

// StoredTypes describes the values for the plan.
func (s CountedSerde[A]) StoredTypes() []plan.StoredType {
	return stores.ValueTypes("values", s.values)
}

// Append implements Serde.
func (s CountedSerde[A]) Append(dst []byte, c Counted[A]) ([]byte, error) {
	dst = binary.BigEndian.AppendUint64(dst, uint64(c.Rows))
	if run.IsNull(s.null, c.Value) {
		return append(dst, 0), nil
	}
	return s.values.Append(append(dst, 1), c.Value)
}

// Decode implements Serde.
func (s CountedSerde[A]) Decode(src []byte) (c Counted[A], err error) {
	if len(src) < countedHeader || src[countedHeader-1] > 1 {
		return c, fmt.Errorf("%w: %d bytes are not an aggregate with its number of rows", serde.ErrFormat, len(src))
	}
	c.Rows = int64(binary.BigEndian.Uint64(src))
	if src[countedHeader-1] == 1 {
		c.Value, err = s.values.Decode(src[countedHeader:])
	}
	return c, err
}

// Rewrite converts the value for a migration.
func (s CountedSerde[A]) Rewrite(encoded []byte, convert plan.Convert) ([]byte, error) {
	if len(encoded) == countedHeader && encoded[countedHeader-1] == 0 {
		return encoded, nil
	}
	return stores.RewriteFrom(encoded, countedHeader, s.values, convert)
}
