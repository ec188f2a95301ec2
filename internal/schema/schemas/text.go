package schemas

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/serde"
)

// This file converts between records and JSON without a Go type, for the console and the leat command.

// maxProtobuf limits the size of messages converted for display, because every byte could decode to a separate value
// in memory.
const maxProtobuf = 2 << 20

// Converter returns the functions that the console uses to convert records to and from JSON.
func (c *Client) Converter() plan.SchemaConverter {
	return plan.SchemaConverter{Decode: c.Decode, Encode: func(ctx context.Context, subject string, text []byte) ([]byte, error) {
		encode, err := c.Encoder(ctx, subject, Latest, "")
		if err != nil {
			return nil, fmt.Errorf("subject %q: %w", subject, err)
		}
		return encode(text)
	}}
}

// Decode converts a key or value to JSON, with the schema's field names and human-readable decimals and times. It is
// a plan.SchemaDecoder.
func (c *Client) Decode(data []byte) (text []byte, err error) {
	t, data, err := c.read(data, nil) // don't wait for unknown IDs: plenty of data only appears to start with one
	if errors.Is(err, ErrNoSchema) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer refusePanic(&err)
	if t.Format == sr.TypeProtobuf && len(data) > maxProtobuf {
		return nil, fmt.Errorf("%w: %d bytes are too many to show as %.100q", serde.ErrFormat, len(data), t.Name)
	}
	var compact bytes.Buffer
	if text, err = t.toJSON(data); err == nil {
		err = json.Compact(&compact, text)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: the data does not fit its schema: %.300s", serde.ErrFormat, err)
	}
	return compact.Bytes(), nil
}

func (t *Type) toJSON(data []byte) ([]byte, error) {
	switch t.Format {
	case sr.TypeAvro:
		return t.Avro.ToJSON(data)
	case sr.TypeProtobuf:
		return t.files.toJSON(t.Proto, data)
	}
	return data, nil
}

// Encoder returns a function that encodes JSON as a key or value, using the given version of a subject or [Latest].
// name selects one of the schema's types, and defaults to the first. An Avro union's null branch is used only for a
// JSON null.
func (c *Client) Encoder(ctx context.Context, subject string, version int, name string) (func(text []byte) ([]byte, error), error) {
	s, prefix, err := c.Version(ctx, subject, version)
	if err != nil {
		return nil, err
	}
	var names []string
	var types []*Type
	for _, t := range s.Types {
		names = append(names, t.Name)
		if name == "" || t.Is(name) {
			types = append(types, t)
		}
	}
	if len(types) == 0 {
		return nil, fmt.Errorf("the schema has no type %q: use one of %.500s", name, strings.Join(names, ", "))
	}
	return func(text []byte) (data []byte, err error) {
		defer refusePanic(&err)
		isNull := string(bytes.TrimSpace(text)) == "null"
		t := types[max(0, slices.IndexFunc(types, func(t *Type) bool { return (t.Name == "null") == isNull }))]
		data, err = t.fromJSON(text)
		return slices.Concat(prefix, t.Index, data), err
	}, nil
}

func (t *Type) fromJSON(text []byte) ([]byte, error) {
	switch t.Format {
	case sr.TypeAvro:
		data, err := t.Avro.FromJSON(text)
		return t.InRecord(data), err
	case sr.TypeProtobuf:
		return t.files.fromJSON(t.Proto, text)
	}
	s, err := t.JSON()
	if err != nil {
		return nil, err
	}
	return text, Validate(s, text)
}
