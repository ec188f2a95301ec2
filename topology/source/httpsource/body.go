package httpsource

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/topology/serde"
)

// maxValue limits both a key and a value, so that together they fit in the 1 MiB that brokers accept by default.
const maxValue = 500_000

// values calls a function for each of a request's values, until that function fails. It can be called repeatedly.
type values[V any] func(each func(V) error) error

// jsonValues decodes the body at each call, because the values can take far more memory than their JSON.
func jsonValues[V any](body []byte) values[V] {
	return func(each func(V) error) error { return decodeBody(body, each) }
}

func listedValues[V any](list []V) values[V] {
	return func(each func(V) error) error {
		for i, v := range list {
			if err := each(v); err != nil {
				return fmt.Errorf("record %d: %w", i+1, err)
			}
		}
		return nil
	}
}

// decode runs the handler, if there is one, and checks the records.
func (s *Source[K, V]) decode(r *http.Request, body []byte) (*request[V], error) {
	decoded := &request[V]{key: r.Header.Get(keyHeader), bodyHash: xxhash.Sum64(body), values: jsonValues[V](body), done: make(chan answer, 1)}
	if s.hasHandler {
		list, key, err := s.handler(r, body)
		if err != nil {
			return nil, err
		}
		decoded.key = key
		decoded.values = listedValues(list)
	}
	var err error
	decoded.records, err = s.check(decoded.values)
	return decoded, err
}

// check counts a request's records, and makes sure that they can be stored, so that a bad request can't fail a commit.
func (s *Source[K, V]) check(all values[V]) (records int, err error) {
	_, values := s.Serdes()
	keys := serde.For[K]()
	var encoded []byte
	err = all(func(v V) (err error) {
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
