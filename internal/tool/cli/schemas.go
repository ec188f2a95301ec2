package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/schema/schemas"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/topology/serde"
)

// recordDecoder decodes records for `leat consume`.
type recordDecoder struct {
	ctx     context.Context
	decode  plan.SchemaDecoder
	timeout time.Duration // how long to retry while the registry is unavailable
	notes   io.Writer
	ids     plan.SchemaIDs
}

// toJSON decodes a record's key and value to JSON. A result is nil if the data has no schema or doesn't match its
// schema. If d is nil, both results are nil.
func (d *recordDecoder) toJSON(partition int32, r *plan.Record) (key, value []byte, err error) {
	if d == nil {
		return nil, nil, nil
	}
	r = d.ids.Prefixed(r)
	if key, err = d.part("key", partition, r.Offset, r.Key); err == nil {
		value, err = d.part("value", partition, r.Offset, r.Value)
	}
	return key, value, err
}

func (d *recordDecoder) part(name string, partition int32, offset int64, data []byte) ([]byte, error) {
	text, err := d.decode(data)
	for deadline := time.Now().Add(d.timeout); errors.Is(err, plan.ErrTemporary); text, err = d.decode(data) {
		if time.Now().After(deadline) {
			return nil, fmt.Errorf("partition %d, offset %d: %w; --raw shows the records without the registry", partition, offset, err)
		}
		if !pause.For(d.ctx, 100*time.Millisecond) {
			return nil, d.ctx.Err()
		}
	}
	if err != nil {
		fmt.Fprintf(d.notes, "note: the %s at partition %d, offset %d is not decoded: %v\n", name, partition, offset, err)
	}
	return text, nil
}

// schemaFlags holds the `leat produce` flags that select a schema for either keys or values.
type schemaFlags struct {
	part          string // "key" or "value"
	subject, name string
	encode        func(text []byte) ([]byte, error) // nil without a subject
}

func (f *schemaFlags) addFlags(cmd *cobra.Command, part string) {
	f.part = part
	cmd.Flags().StringVar(&f.subject, part+"-schema", "", "read each "+part+" as JSON, and encode it with the latest schema of this `SUBJECT`, or with SUBJECT:VERSION")
	cmd.Flags().StringVar(&f.name, part+"-type", "", "`NAME` of the protobuf message or Avro union branch to use with --"+part+"-schema (default: the first)")
}

// load gets the schema from the registry.
func (f *schemaFlags) load(ctx context.Context, s *command.Session) (err error) {
	if f.subject == "" {
		if f.name != "" {
			return fmt.Errorf("--%s-type selects a type of a schema: add --%[1]s-schema", f.part)
		}
		return nil
	}
	subject := f.subject
	version := schemas.Latest
	if i := strings.LastIndexByte(subject, ':'); i > 0 { // split at the last colon, since a subject can contain colons too
		if n, err := strconv.Atoi(subject[i+1:]); err == nil {
			subject, version = subject[:i], n
		}
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	f.encode, err = schemas.Of((*serde.Registry)(s.Cluster.Registry)).Encoder(ctx, subject, version, f.name)
	if err != nil {
		return fmt.Errorf("--%s-schema %s: %w", f.part, f.subject, err)
	}
	return nil
}

// apply encodes a key or value unless it is null.
func (f *schemaFlags) apply(data *[]byte) (err error) {
	if f.encode == nil || *data == nil {
		return nil
	}
	*data, err = f.encode(*data)
	if err != nil {
		return fmt.Errorf("the %s does not fit the schema: %w", f.part, err)
	}
	return nil
}
