package console

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
)

// mayHaveSchema matches the formats whose data may start with a schema ID: unknown formats, raw bytes, and the serdes
// in packages schema and debezium.
var mayHaveSchema = regexp.MustCompile(`^$|^bytes$|^(pointer\()?(avro|protobuf|jsonschema|oneof|debezium)\(`)

// schemas decodes data that carries a schema ID. It is nil if no registry is configured.
type schemas plan.SchemaDecoder

func (c *Console) schemas() schemas { return schemas(c.cfg.Schemas.Decode) }

// plainRecord is a record whose schema-encoded key and value have been converted to JSON.
type plainRecord struct {
	*record.Record
	formats recordFormats
	// keyErr and valueErr are set if the key or value has a schema ID but couldn't be decoded.
	keyErr, valueErr error
}

// plain returns r with any schema-encoded key or value converted to JSON, provided that a registry is configured. It
// doesn't modify r.
func (s schemas) plain(topic string, r *record.Record, formats recordFormats) plainRecord {
	p := plainRecord{Record: readable(topic, r), formats: formats}
	if s == nil || strings.HasPrefix(topic, "__") {
		return p
	}
	ids := plan.SchemaIDs{Key: true, Value: true}
	decoded := *r
	prefixed := ids.Prefixed(r)
	p.keyErr = s.decodePart(prefixed.Key, &decoded.Key, &p.formats.Key)
	p.valueErr = s.decodePart(prefixed.Value, &decoded.Value, &p.formats.Value)
	p.Record = &decoded
	return p
}

// unavailable returns an error if the record could not be decoded because of the registry.
func (p *plainRecord) unavailable() error {
	for _, err := range []error{p.keyErr, p.valueErr} {
		if errors.Is(err, plan.ErrTemporary) {
			return fmt.Errorf("the search would miss records: %w: try again, or choose formats for the key and the value", err)
		}
	}
	return nil
}

// decodePart decodes schema-encoded data into *part and updates *format. JSON strings are unquoted, so that searching
// by key finds them.
func (s schemas) decodePart(data []byte, part *[]byte, format *string) error {
	if !mayHaveSchema.MatchString(*format) {
		return nil
	}
	text, err := s(data)
	if text == nil {
		return err
	}
	*part = text
	*format = "json"
	var unquoted string
	if text[0] == '"' && json.Unmarshal(text, &unquoted) == nil {
		*part = append([]byte{}, unquoted...)
		*format = "string"
	}
	return nil
}

// shown prepares a key or value for display. size is its encoded length in the topic.
func shown(format string, data []byte, size int, err error, limit int) decodedValue {
	v := decodeBytes(format, data, limit)
	v.Size = size
	if err != nil {
		v.Note = fmt.Sprintf("not decoded: %.300s", err)
	}
	return v
}
