package stores

import (
	"cmp"
	"fmt"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/serde"
)

// This file migrates a store. The operator itself doesn't run: a rebuild copies each record from the previous changelog,
// and only replaces the user's values. So timers, clocks and waiting records carry over as they are.

// nested is an operator's serde whose encoding contains the user's values.
type nested interface {
	Rewrite(encoded []byte, convert plan.Convert) ([]byte, error)
}

// NewConvert returns the function that converts a store's values. versions is [plan.ChangelogInput.Versions].
func NewConvert(types []plan.StoredType, versions map[string]int) plan.Convert {
	untagged := map[*migrations]int{}
	for _, t := range types {
		if s, hasMigrations := t.Serde.(upgrader); hasMigrations {
			untagged[s.chain()] = versions[t.Role]
		}
	}
	var convert plan.Convert
	convert = func(format any, value []byte) ([]byte, error) {
		switch s := format.(type) {
		case nested:
			return s.Rewrite(value, convert)
		case upgrader:
			return s.upgrade(value, untagged[s.chain()])
		}
		return value, nil
	}
	return convert
}

// Migrator returns the operator that fills a store from its previous changelog. If the node has a second input, that is
// the changelog of the store's index.
func Migrator(convert plan.Convert) run.Compile {
	return func(i *run.Instance, n *graph.Node) any {
		ports := run.Ports{copyInto(i, n, n.Store, n.Rewrite, convert)}
		if len(n.Inputs) > 1 {
			ports = append(ports, copyInto(i, n, n.IndexStore(), n.RewriteIndex, convert))
		}
		return ports
	}
}

// copyInto returns a sink that applies changelog records to a store. No error policy applies, because a skipped row would
// start again at zero.
func copyInto(i *run.Instance, n *graph.Node, spec *state.Spec, rewrite plan.Rewriter, convert plan.Convert) run.Sink[[]byte, []byte] {
	store := i.Ctx.Store(spec.Name)
	return func(r *run.Record[[]byte, []byte]) (err error) {
		key, ok := statekey.StoreKey([]byte{}, spec.Kind, r.Key)
		if !ok {
			return run.Broken(i, n.Name, plan.ErrRowLayout)
		}
		row := r.Value
		if row != nil && rewrite != nil && !isClockKey(spec.Kind, key) {
			row, err = rewrite(key, row, convert)
			if err != nil {
				return run.Broken(i, n.Name, fmt.Errorf("migrate the row with key %q: %w", r.Key, err))
			}
			row = run.NotNil(row)
		}
		return run.Broken(i, n.Name, store.Put(key, row, r.Time.UnixMilli()))
	}
}

// ValueAt returns the [plan.Rewriter] for rows that consist of a header with a fixed size, and one value.
//
//go:noinline
func ValueAt(header int, values run.Format) plan.Rewriter {
	return func(_, row []byte, convert plan.Convert) ([]byte, error) {
		return RewriteFrom(row, header, values, convert)
	}
}

// Editing returns the [plan.Rewriter] that lets edit go through the fields of each row.
func Editing(edit func(*RowEditor)) plan.Rewriter {
	return func(_, row []byte, convert plan.Convert) ([]byte, error) {
		e := EditRow(row, convert)
		edit(e)
		return e.Result()
	}
}

// TableValues returns the [plan.Rewriter] for a table or a processor's store.
//
//go:noinline
func TableValues(kind state.Kind, values run.Format) plan.Rewriter {
	if kind != state.Versioned {
		return ValueAt(TimestampSize, values)
	}
	return func(_, row []byte, convert plan.Convert) ([]byte, error) {
		if len(row) == 1 && row[0] == statekey.RemovedVersion {
			return row, nil
		}
		return RewriteFrom(row, 1, values, convert)
	}
}

// RewriteFrom converts the value that extends from start to the end of a row.
func RewriteFrom(row []byte, start int, values run.Format, convert plan.Convert) ([]byte, error) {
	e := EditRow(row, convert)
	e.Keep(start)
	e.ConvertRest(values)
	return e.Result()
}

// RowEditor copies a row field by field, and converts the fields that hold values. After an error, it does nothing.
type RowEditor struct {
	rest, copied []byte
	convert      plan.Convert
	err          error
}

// EditRow returns an editor at the start of a row.
func EditRow(row []byte, convert plan.Convert) *RowEditor {
	return &RowEditor{rest: row, copied: make([]byte, 0, len(row)), convert: convert}
}

// HasMore reports whether there is another field.
func (e *RowEditor) HasMore() bool { return e.err == nil && len(e.rest) > 0 }

// Keep copies a field with a fixed size, and returns it. After an error, it returns zeros.
func (e *RowEditor) Keep(size int) []byte {
	if e.err != nil || len(e.rest) < size {
		e.err = cmp.Or(e.err, plan.ErrRowLayout)
		return make([]byte, size)
	}
	field := e.rest[:size]
	e.rest = e.rest[size:]
	e.copied = append(e.copied, field...)
	return field
}

// KeepSized copies a field from [AppendSized].
func (e *RowEditor) KeepSized() { e.ConvertSized(serde.Bytes) }

// ConvertSized converts a field from [AppendSized].
func (e *RowEditor) ConvertSized(values run.Format) {
	value, rest, ok := CutSized(e.rest)
	if e.err != nil || !ok {
		e.err = cmp.Or(e.err, plan.ErrRowLayout)
		return
	}
	e.rest = rest
	value, e.err = e.convert(values, value)
	if e.err == nil {
		e.copied, e.err = AppendSized(e.copied, serde.Bytes, value)
	}
}

// ConvertRest converts the row's last field.
func (e *RowEditor) ConvertRest(values run.Format) {
	if e.err == nil {
		e.rest, e.err = e.convert(values, e.rest)
	}
}

// Result returns the new row, including any fields that the editor hasn't reached.
func (e *RowEditor) Result() ([]byte, error) { return append(e.copied, e.rest...), e.err }
