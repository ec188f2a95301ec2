package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/tool/decode"
)

// recordDecoder decodes a topic's records for `leat consume`.
type recordDecoder struct {
	ctx     context.Context
	topic   string
	formats decode.Formats
	schemas plan.SchemaDecoder // nil without a registry
	timeout time.Duration      // how long to retry while the registry is unavailable
	notes   io.Writer
	// guesses is set for a terminal. A script receives binary data of an unknown format unchanged.
	guesses bool
	asJSON  bool
}

// decode returns a record's key and value as text, or as JSON if d.asJSON is set. A result is nil if the original should be shown.
// If d is nil, both results are nil.
func (d *recordDecoder) decode(partition int32, r *plan.Record) (key, value []byte, err error) {
	if d == nil {
		return nil, nil, nil
	}
	keyField, valueField, err := d.fields(r)
	if err != nil {
		return nil, nil, fmt.Errorf("partition %d, offset %d: %w", partition, r.Offset, err)
	}
	render := func(name string, f decode.Field) []byte {
		if f.Err != nil {
			fmt.Fprintf(d.notes, "note: the %s at partition %d, offset %d is not decoded: %v\n", name, partition, r.Offset, f.Err)
			return nil
		}
		return d.render(f)
	}
	return render("key", keyField), render("value", valueField), nil
}

// fields returns a record's key and value. If the registry is unavailable, it retries until d.timeout has passed.
func (d *recordDecoder) fields(r *plan.Record) (key, value decode.Field, err error) {
	deadline := time.Now().Add(d.timeout)
	for {
		key, value = decode.Fields(d.schemas, d.topic, r, d.formats)
		err = errors.Join(key.Err, value.Err)
		switch {
		case !errors.Is(err, plan.ErrTemporary):
			return key, value, nil
		case !time.Now().Before(deadline):
			return key, value, fmt.Errorf("%w; --raw shows the records without the registry", err)
		case !pause.For(d.ctx, 100*time.Millisecond):
			return key, value, d.ctx.Err()
		}
	}
}

func (d *recordDecoder) render(f decode.Field) []byte {
	if f.JSON != nil || (f.Format == "" && !d.guesses) {
		return f.JSON
	}
	v := f.Decode(math.MaxInt)
	text := v.String()
	isUnchanged := f.Data == nil || text == string(f.Data)
	if isUnchanged || (v.Guessed && !d.guesses) {
		return nil
	}
	if !d.asJSON || (v.Format != "string" && json.Valid([]byte(text))) {
		return []byte(text)
	}
	quoted, _ := json.Marshal(text) // a string always has a JSON form
	return quoted
}
