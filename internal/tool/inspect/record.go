package inspect

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"unicode/utf8"

	"github.com/leatlog/leat/internal/plan"
)

// Record is the JSON form of a record, as used by `leat consume` and `leat produce`. A key or value that isn't valid
// UTF-8 is stored in the corresponding Base64 field instead.
type Record struct {
	Topic       string   `json:"topic"`
	Partition   int32    `json:"partition"`
	Offset      int64    `json:"offset"`
	Timestamp   int64    `json:"timestamp"`
	Key         *string  `json:"key"`
	KeyBase64   []byte   `json:"key_base64,omitempty"`
	Value       *string  `json:"value"`
	ValueBase64 []byte   `json:"value_base64,omitempty"`
	Headers     []Header `json:"headers,omitempty"`
	// DecodedKey and DecodedValue hold the JSON form of binary data whose schema or format is known. [ParseJSON] ignores them.
	DecodedKey   json.RawMessage `json:"decoded_key,omitempty"`
	DecodedValue json.RawMessage `json:"decoded_value,omitempty"`
}

// Header is a header of a [Record].
type Header struct {
	Name   string  `json:"name"`
	Value  *string `json:"value"`
	Base64 []byte  `json:"value_base64,omitempty"`
}

// AppendJSON appends a [Record] as one line, including the decoded key and value. Either may be nil.
func AppendJSON(dst []byte, topic string, partition int32, r *plan.Record, key, value []byte) ([]byte, error) {
	v := Record{Topic: topic, Partition: partition, Offset: r.Offset, Timestamp: r.Timestamp, DecodedKey: key, DecodedValue: value}
	v.Key, v.KeyBase64 = textOrBytes(r.Key)
	v.Value, v.ValueBase64 = textOrBytes(r.Value)
	for _, h := range r.Headers {
		text, encoded := textOrBytes(h.Value)
		v.Headers = append(v.Headers, Header{h.Key, text, encoded})
	}
	b, err := json.Marshal(v)
	return append(append(dst, b...), '\n'), err
}

func textOrBytes(b []byte) (*string, []byte) {
	if b == nil {
		return nil, nil
	}
	if !utf8.Valid(b) {
		return nil, b
	}
	return new(string(b)), nil
}

// recordLine is used for parsing a Record. It shadows the value, whose absence must be detected.
type recordLine struct {
	Record
	Value valueJSON `json:"value"`
}

// valueJSON distinguishes a null value from a missing one. Null deletes the key in a compacted topic, so a
// missing value must be an error.
type valueJSON struct {
	given bool
	text  *string
}

// UnmarshalJSON implements json.Unmarshaler.
func (v *valueJSON) UnmarshalJSON(b []byte) error {
	v.given = true
	return json.Unmarshal(b, &v.text)
}

// ParseJSON parses a line written by AppendJSON. If the line omits them, the partition defaults to -1 and the
// timestamp to now.
func ParseJSON(line []byte, now int64) (r plan.Record, partition int32, err error) {
	v := recordLine{Record: Record{Partition: -1, Timestamp: now}}
	d := json.NewDecoder(bytes.NewReader(line))
	d.DisallowUnknownFields()
	if err := d.Decode(&v); err != nil {
		return r, -1, err
	}
	if _, err := d.Token(); err != io.EOF {
		return r, -1, errors.New("unexpected text after the record")
	}
	if !v.Value.given && v.ValueBase64 == nil {
		return r, -1, errors.New(`"value" is missing; null deletes the key in a compacted topic`)
	}
	r = plan.Record{Timestamp: v.Timestamp, Key: bytesOf(v.Key, v.KeyBase64), Value: bytesOf(v.Value.text, v.ValueBase64)}
	for _, h := range v.Headers {
		r.Headers = append(r.Headers, plan.Header{Key: h.Name, Value: bytesOf(h.Value, h.Base64)})
	}
	return r, v.Partition, nil
}

// bytesOf returns text as bytes if it is set, and otherwise returns encoded.
func bytesOf(text *string, encoded []byte) []byte {
	if text != nil {
		return []byte(*text)
	}
	return encoded
}
