package httpsource

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"

	"github.com/leatlog/leat/topology/serde"
)

// maxValue limits both a key and a value, so that together they fit in the 1 MiB that brokers accept by default.
const maxValue = 500_000

// check counts the records in a body, and makes sure that they can be stored, so that a bad request can't fail a commit.
// It doesn't keep the values, because they can take far more memory than their JSON.
func (s *Source[K, V]) check(body []byte) (records int, err error) {
	_, values := s.Serdes()
	keys := serde.For[K]()
	var encoded []byte
	err = decodeBody(body, func(v V) (err error) {
		records++
		record := s.record(v) // if the key function panics, only this request fails
		encoded, err = keys.Append(encoded[:0], record.Key)
		if err != nil {
			return fmt.Errorf("the record's key is invalid: %w", err)
		}
		if len(encoded) > maxValue {
			return fmt.Errorf("the record's key has %d bytes, and the limit is %d", len(encoded), maxValue)
		}
		encoded, err = values.Append(encoded[:0], record.Value)
		if len(encoded) > maxValue {
			return fmt.Errorf("the record has %d bytes, and the limit is %d", len(encoded), maxValue)
		}
		return err
	})
	return records, err
}

// decodeBody calls each for the values in a body. An error names the line on which the bad value starts.
func decodeBody[V any](body []byte, each func(V) error) error {
	d := json.NewDecoder(bytes.NewReader(body))
	var start int64
	fail := func(err error) error {
		rest := bytes.TrimLeft(body[start:], ", \t\r\n")
		return fmt.Errorf("line %d: %w", 1+bytes.Count(body[:len(body)-len(rest)], []byte("\n")), err)
	}
	text := bytes.TrimSpace(body)
	if len(text) == 0 {
		return errors.New("the body is empty: send JSON or JSON lines")
	}
	kind := reflect.TypeFor[V]().Kind()
	isList := text[0] == '[' && kind != reflect.Slice && kind != reflect.Array
	if isList {
		if _, err := d.Token(); err != nil {
			return fail(err)
		}
	}
	for start = d.InputOffset(); d.More(); start = d.InputOffset() {
		var value *V
		if err := d.Decode(&value); err != nil {
			return fail(err)
		}
		if value == nil {
			return fail(errors.New("null is not a record"))
		}
		if err := each(*value); err != nil {
			return fail(err)
		}
	}
	if isList {
		if _, err := d.Token(); err != nil {
			return fail(errors.New("the array is not closed"))
		}
		start = d.InputOffset()
	}
	if _, err := d.Token(); err != io.EOF {
		return fail(errors.New("unexpected text after the last record"))
	}
	return nil
}
