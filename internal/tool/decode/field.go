package decode

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/tool/dump"
)

// Formats holds a topic's key and value formats, as accepted by [Bytes].
type Formats struct{ Key, Value string }

// Field is a record's key or value, in a form that [Bytes] can decode.
type Field struct {
	Data   []byte
	Format string
	// JSON is set if the field has been converted from a schema's encoding, or from a coordinator's. Data is then the same JSON,
	// except that a string is unquoted, so that searching by key finds it.
	JSON []byte
	// Err is set if the field has a schema ID, but couldn't be converted. It wraps [plan.ErrTemporary] if the registry is unavailable.
	Err error

	size int // the field's length in the topic
}

// Fields returns a record's key and value, which may alias r. schemas is nil if no registry is configured.
func Fields(schemas plan.SchemaDecoder, topic string, r *record.Record, formats Formats) (key, value Field) {
	key = Field{Data: r.Key, Format: formats.Key, size: len(r.Key)}
	value = Field{Data: r.Value, Format: formats.Value, size: len(r.Value)}
	switch {
	case strings.HasPrefix(topic, "__"):
		value.JSON = dump.StateJSON(topic, r)
		if value.JSON != nil {
			value.Data = value.JSON
		}
	case schemas != nil:
		ids := plan.SchemaIDs{Key: true, Value: true}
		prefixed := ids.Prefixed(r)
		key.convert(schemas, prefixed.Key)
		value.convert(schemas, prefixed.Value)
	}
	return key, value
}

// mayHaveSchema matches the formats whose data may start with a schema ID: unknown formats, raw bytes, and the serdes
// in packages schema and debezium.
var mayHaveSchema = regexp.MustCompile(`^$|^bytes$|^(pointer\()?(avro|protobuf|jsonschema|oneof|debezium)\(`)

// convert replaces the field's data with JSON, if prefixed starts with a schema ID.
func (f *Field) convert(schemas plan.SchemaDecoder, prefixed []byte) {
	if !mayHaveSchema.MatchString(f.Format) {
		return
	}
	f.JSON, f.Err = schemas(prefixed)
	if f.JSON == nil {
		return
	}
	f.Data = f.JSON
	f.Format = "json"
	var unquoted string
	if f.JSON[0] == '"' && json.Unmarshal(f.JSON, &unquoted) == nil {
		f.Data = append([]byte{}, unquoted...)
		f.Format = "string"
	}
}

// Decode decodes the field into roughly limit bytes of text at most.
func (f Field) Decode(limit int) Value {
	v := Bytes(f.Format, f.Data, limit)
	v.Size = f.size
	if f.Err != nil {
		v.Note = fmt.Sprintf("not decoded: %.300s", f.Err)
	}
	return v
}
