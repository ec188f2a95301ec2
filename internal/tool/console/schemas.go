package console

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/record"
)

// mayHaveSchema matches the formats of data that can begin with a schema id: unknown ones, and those of packages schema and debezium.
var mayHaveSchema = regexp.MustCompile(`^$|^bytes$|^(pointer\()?(avro|protobuf|jsonschema|oneof|debezium)\(`)

// schemas is the decoder of Config.Schemas. It can be nil.
type schemas plan.SchemaDecoder

func (c *Console) schemas() schemas { return schemas(c.cfg.Schemas.Decode) }

// plainRecord is a record whose key and value need no schema any more.
type plainRecord struct {
	*record.Record
	formats recordFormats
	// keyErr and valueErr say why a part that has a schema id is unchanged.
	keyErr, valueErr error
}

// plain replaces the key and the value of a record by JSON if they have schema ids, and if the console knows a registry. It does
// not change r.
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

// decodePart sets part and its format if data has a schema. A string loses its quotes, so that a search by key finds it.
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

// shown returns a key or value for a page. size is that of its bytes in the topic.
func shown(format string, data []byte, size int, err error, limit int) decodedValue {
	v := decodeBytes(format, data, limit)
	v.Size = size
	if err != nil {
		v.Note = fmt.Sprintf("not decoded: %.300s", err)
	}
	return v
}
