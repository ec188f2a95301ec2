package join

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
	"github.com/leatlog/leat/topology/serde"
)

// This file ensures that a foreign-key join converges on the right rows, even if its responses arrive out of order.
//
// Suppose that an order moves from customer 1 to customer 2. Responses are sorted by turn, so customer 2's response
// normally comes last. But if the order's producer was slow, customer 1's task may already have emitted another
// result with a later turn. That stale result would remain forever.
//
// To prevent this, each response names its foreign key, and the task that owns the previous foreign key withdraws its
// result. Responses from any one task stay in order. A row shows the most recent result, and remembers the results it
// replaced until they are withdrawn. If the visible result is withdrawn, a replaced result takes over. Eventually,
// only the current foreign key's result is left.

// Response carries the join result for one row and foreign key, or withdraws that result. The encoding is:
//
//	| foreign key length (4) | foreign key (n) | 1 if there is a result, else 0 (1) | result (n) |
type Response[R any] struct {
	foreignKey []byte
	found      bool
	result     R
}

var errResponse = errors.New("a response of a foreign-key join is damaged")

// ResponseSerde is the serde of a [Response].
type ResponseSerde[R any] struct{ Result run.Serde[R] }

// Name implements Serde.
func (s ResponseSerde[R]) Name() string { return "response(" + s.Result.Name() + ")" }

// Append implements Serde.
func (s ResponseSerde[R]) Append(dst []byte, r Response[R]) ([]byte, error) {
	dst, _ = stores.AppendSized(dst, serde.Bytes, r.foreignKey) // this serde does not fail
	if !r.found {
		return append(dst, 0), nil
	}
	return s.Result.Append(append(dst, 1), r.result)
}

// Decode implements Serde.
func (s ResponseSerde[R]) Decode(src []byte) (r Response[R], err error) {
	foreignKey, rest, ok := stores.CutSized(src)
	if !ok || len(rest) == 0 || rest[0] > 1 {
		return r, fmt.Errorf("%w: it has %d bytes", errResponse, len(src))
	}
	r.foreignKey = bytes.Clone(foreignKey)
	r.found = rest[0] == 1
	if r.found {
		r.result, err = s.Result.Decode(rest[1:])
	}
	return r, err
}

// origins tracks which foreign keys have supplied a result for a row. shown is the foreign key whose result is in the
// table, or nil if there is no result. Each stored field is length-prefixed:
//
//	| shown | foreign key of a replaced result | that result | ... |
type origins struct {
	shown    []byte
	replaced []replacedResult
}

type replacedResult struct{ foreignKey, result []byte }

func parseOrigins(row []byte) (o origins, ok bool) {
	if row == nil {
		return o, true
	}
	for o.shown, row, ok = stores.CutSized(row); ok && len(row) > 0; {
		var r replacedResult
		r.foreignKey, row, ok = stores.CutSized(row)
		if ok {
			r.result, row, ok = stores.CutSized(row)
		}
		o.replaced = append(o.replaced, r)
	}
	return o, ok
}

// encode overwrites buffer with the row. It returns nil if there is no result.
func (o *origins) encode(buffer []byte) []byte {
	if o.shown == nil {
		return nil
	}
	row := buffer[:0]
	add := func(field []byte) { row, _ = stores.AppendSized(row, serde.Bytes, field) }
	add(o.shown)
	for _, r := range o.replaced {
		add(r.foreignKey)
		add(r.result)
	}
	return row
}

// OriginValues returns the [plan.Rewriter] for a store of [origins].
//
//go:noinline
func OriginValues(results run.Format) plan.Rewriter {
	return stores.Editing(func(e *stores.RowEditor) {
		e.Keep(stores.TimestampSize)
		e.KeepSized()
		for e.HasMore() {
			e.KeepSized()
			e.ConvertSized(results)
		}
	})
}

// Origins creates the operator that passes the responses to the table of results, which is its only reader.
func (spec *ForeignJoin[K, A, FK, B, R]) Origins(i *run.Instance, n *graph.Node) any {
	results := stores.NewUpdates[K, R](i, n)
	table := i.Graph.Readers(n.ID)[0]
	rows := stores.NewUncachedTable(i, n, spec.Key)
	in := run.NewInlet(i, n, run.Erase(run.Input[K, Response[R]]{Policy: spec.Policy, Key: spec.Key, Value: ResponseSerde[R]{spec.Result}}))
	// apply updates a row's origins and returns the update for the table. A response without a foreign key means that the
	// table doesn't change.
	apply := func(o *origins, key K, r Response[R]) (_ Response[R], err error) {
		o.replaced = slices.DeleteFunc(o.replaced, func(old replacedResult) bool { return bytes.Equal(old.foreignKey, r.foreignKey) })
		switch isShown := bytes.Equal(o.shown, r.foreignKey); {
		case r.found && !isShown && o.shown != nil:
			var old tableValue[R]
			if old, err = lookUp[K, R](i, table, key); old.found && err == nil {
				var encoded []byte
				encoded, err = spec.Result.Append(nil, old.value)
				o.replaced = append(o.replaced, replacedResult{o.shown, encoded})
			}
			o.shown = r.foreignKey
		case r.found:
			o.shown = r.foreignKey
		case !isShown:
			return Response[R]{}, nil
		case len(o.replaced) == 0:
			o.shown = nil
		default:
			last := o.replaced[len(o.replaced)-1]
			o.shown = last.foreignKey
			o.replaced = o.replaced[:len(o.replaced)-1]
			r.found = true
			r.result, err = spec.Result.Decode(last.result)
		}
		return r, err
	}
	var now []byte
	return run.Sink[K, Response[R]](func(r *run.Record[K, Response[R]]) error {
		_, before, err := rows.Get(r.Key)
		if err != nil {
			return in.Settle(err, r)
		}
		o, ok := parseOrigins(before)
		if !ok {
			return run.Broken(i, n.Name, fmt.Errorf("the stored origins of key %s are damaged", run.KeyText(r.Key)))
		}
		update, err := apply(&o, r.Key, r.Value)
		if err != nil {
			return run.Broken(i, n.Name, err)
		}
		now = o.encode(now)
		if !bytes.Equal(before, now) {
			if err := rows.Replace(now, r.Time.UnixMilli()); err != nil {
				return err
			}
		}
		return results.Emit(r.Key, r.Time.UnixMilli(), update.result, update.found, update.foreignKey != nil)
	})
}
