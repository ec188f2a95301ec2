package schemas

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/avro"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/leatlog/leat/topology/serde"
)

// This file converts between records and JSON without a Go type, for the console and the leat command.

// maxValues limits the values of one record, because each of them takes memory. Protobuf has at most one for each byte.
const maxValues = 2 << 20

// Decode is a plan.SchemaDecoder. The JSON has the field names of the schema, and Avro unions have no wrapper.
func (c *Client) Decode(data []byte) (text []byte, err error) {
	t, data, err := c.read(data, nil) // a person should not wait, and much data only looks as if it had an id
	if errors.Is(err, ErrNoSchema) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer refusePanic(&err)
	if t.Format != sr.TypeJSON && float64(len(data))*max(t.density, 1) > maxValues {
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
		s, err := t.Avro()
		if err != nil {
			return nil, err
		}
		var value any
		if err := DecodeAvro(s, data, &value, avro.TaggedUnions()); err != nil {
			return nil, err
		}
		return s.EncodeJSON(value)
	case sr.TypeProtobuf:
		m := dynamicpb.NewMessage(t.Proto)
		if err := (proto.UnmarshalOptions{RecursionLimit: maxNesting}).Unmarshal(data, m); err != nil {
			return nil, err
		}
		return protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}.Marshal(m)
	}
	return data, nil
}

// DecodeAvro decodes data, which must have nothing after the value.
func DecodeAvro(s *avro.Schema, data []byte, to any, options ...avro.Opt) error {
	rest, err := s.Decode(data, to, options...)
	if err == nil && len(rest) > 0 {
		return fmt.Errorf("%d bytes follow the value", len(rest))
	}
	return err
}

// Encoder returns the function that turns JSON into a key or value with a version of a subject, which can be [Latest]. name selects
// one of the types of the schema, and "" the first.
func (c *Client) Encoder(ctx context.Context, subject string, version int, name string) (func(text []byte) ([]byte, error), error) {
	s, prefix, err := c.Version(ctx, subject, version)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, t := range s.Types {
		if names = append(names, t.Name); name != "" && !t.Is(name) {
			continue
		}
		return func(text []byte) (data []byte, err error) {
			defer refusePanic(&err)
			data, err = t.fromJSON(text)
			return slices.Concat(prefix, t.Index, data), err
		}, nil
	}
	return nil, fmt.Errorf("the schema has no type %q: use one of %.500s", name, strings.Join(names, ", "))
}

func (t *Type) fromJSON(text []byte) ([]byte, error) {
	switch t.Format {
	case sr.TypeAvro:
		s, err := t.Avro()
		if err != nil {
			return nil, err
		}
		var value any
		if err := s.DecodeJSON(text, &value, avro.TaggedUnions()); err != nil {
			return nil, err
		}
		return s.Encode(value)
	case sr.TypeProtobuf:
		m := dynamicpb.NewMessage(t.Proto)
		if err := protojson.Unmarshal(text, m); err != nil {
			return nil, err
		}
		return proto.MarshalOptions{Deterministic: true}.Marshal(m)
	}
	s, err := t.JSON()
	if err != nil {
		return nil, err
	}
	return text, Validate(s, text)
}
