package join

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
	"github.com/leatlog/leat/topology/serde"
)

var errForeign = errors.New("a record of a foreign-key join is damaged")

// subscription says that a row subscribes to a foreign key, or that its subscription ends. In the topic:
//
//	| 1: subscribed, 0: not any more (1) | key of the row (n) |
type subscription struct {
	row        []byte
	subscribed bool
}

type subscriptionSerde struct{}

// Name implements Serde.
func (subscriptionSerde) Name() string { return "subscription" }

// Append implements Serde.
func (subscriptionSerde) Append(dst []byte, s subscription) ([]byte, error) {
	flag := byte(0)
	if s.subscribed {
		flag = 1
	}
	return append(append(dst, flag), s.row...), nil
}

// Decode implements Serde.
func (subscriptionSerde) Decode(src []byte) (subscription, error) {
	if len(src) < 1 || src[0] > 1 {
		return subscription{}, fmt.Errorf("%w: invalid subscription of %d bytes", errForeign, len(src))
	}
	return subscription{bytes.Clone(src[1:]), src[0] == 1}, nil
}

// foreignRow is the state of a row of the first table, and the response for its foreign key. In the
// store and in the topic:
//
//	| flags (1) | length of the foreign key (4) | foreign key (n) | value (n) |
//
// The flags are 1: found, 2: pending, 4: shown, 8: the row has no foreign key. A response has no
// other flag than found.
type foreignRow[B any] struct {
	foreignKey []byte // nil for none
	value      B
	// found is set if the second table has the foreign key. pending is set until the first response
	// arrives. shown is set if the table of the join has the row.
	found, pending, shown bool
}

type foreignRowSerde[B any] struct{ value run.Serde[B] }

// Name implements Serde.
func (s foreignRowSerde[B]) Name() string { return "response(" + s.value.Name() + ")" }

// Append implements Serde.
func (s foreignRowSerde[B]) Append(dst []byte, r foreignRow[B]) ([]byte, error) {
	flags := byte(0)
	for bit, set := range [...]bool{r.found, r.pending, r.shown, r.foreignKey == nil} {
		if set {
			flags |= 1 << bit
		}
	}
	dst, err := stores.AppendSized(append(dst, flags), serde.Bytes, r.foreignKey)
	if err != nil || !r.found {
		return dst, err
	}
	return s.value.Append(dst, r.value)
}

// Decode implements Serde.
func (s foreignRowSerde[B]) Decode(src []byte) (r foreignRow[B], err error) {
	if len(src) == 0 {
		return r, errForeign
	}
	flags := src[0]
	key, value, ok := stores.CutSized(src[1:])
	if !ok {
		return r, fmt.Errorf("%w: invalid length in %d bytes", errForeign, len(src))
	}
	r.found, r.pending, r.shown = flags&1 != 0, flags&2 != 0, flags&4 != 0
	if flags&8 == 0 {
		r.foreignKey = append([]byte{}, key...)
	}
	if r.found {
		r.value, err = s.value.Decode(value)
	}
	return r, err
}
