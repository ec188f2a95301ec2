package console

import (
	"bytes"
	"encoding/json"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/tool/decode"
)

// filterInput is a record that is decoded only as far as a filter needs it.
type filterInput struct {
	record.Record
	Partition int32
	Formats   decode.Formats
	// Canceled reports whether the caller has given up. The result of a filter is then meaningless. It can be nil.
	Canceled func() bool

	key, value decode.Value
}

// maxHex limits how many bytes of binary data a filter sees, because hex encoding triples their size.
const maxHex = 1 << 20

func decoded(v *decode.Value, format string, b []byte) *decode.Value {
	if v.Format == "" {
		*v = decode.Bytes(format, b, max(len(b), 3*maxHex))
	}
	return v
}

func (r *filterInput) decodedKey() *decode.Value { return decoded(&r.key, r.Formats.Key, r.Key) }
func (r *filterInput) decodedValue() *decode.Value {
	return decoded(&r.value, r.Formats.Value, r.Value)
}

// HasKey reports whether the record's key equals key, in either its raw or its displayed form.
func (r *filterInput) HasKey(key string) bool {
	return string(r.Key) == key || r.decodedKey().Text == key
}

func (r *filterInput) contains(text string) bool {
	in := func(b []byte) bool { return bytes.Contains(b, []byte(text)) }
	return in(r.Key) || in(r.Value) || slices.ContainsFunc(r.Headers, func(h record.Header) bool { return in(h.Value) }) ||
		strings.Contains(r.decodedKey().Text, text) || strings.Contains(r.decodedValue().Text, text)
}

// matches reports whether text matches pattern. Matching a long text can take minutes, so it stops early if the
// search is canceled.
func (r *filterInput) matches(pattern *regexp.Regexp, text string) bool {
	const long = 16 << 10
	if len(text) < long || r.Canceled == nil {
		return pattern.MatchString(text)
	}
	return pattern.MatchReader(cancelableText{strings.NewReader(text), r.Canceled})
}

type cancelableText struct {
	text     *strings.Reader
	canceled func() bool
}

// ReadRune implements io.RuneReader.
func (t cancelableText) ReadRune() (r rune, size int, err error) {
	if t.canceled() {
		return 0, 0, io.EOF
	}
	return t.text.ReadRune()
}

// filterField returns a part of a record. found is false if the part is missing or null.
type filterField func(*filterInput) (text string, found bool)

// fieldOf returns the accessor for the named field, or nil if the name is unknown.
func fieldOf(name string) filterField {
	if header, ok := strings.CutPrefix(name, "header."); ok {
		return func(r *filterInput) (string, bool) {
			for _, h := range slices.Backward(r.Headers) {
				if h.Key == header {
					return decoded(new(decode.Value), "", h.Value).Text, h.Value != nil
				}
			}
			return "", false
		}
	}
	steps := strings.Split(strings.NewReplacer("[", ".", "]", "").Replace(name), ".")
	switch {
	case name == "partition":
		return func(r *filterInput) (string, bool) { return strconv.Itoa(int(r.Partition)), true }
	case name == "offset":
		return func(r *filterInput) (string, bool) { return strconv.FormatInt(r.Offset, 10), true }
	case name == "timestamp":
		return func(r *filterInput) (string, bool) { return strconv.FormatInt(r.Timestamp, 10), true }
	case steps[0] == "key":
		return func(r *filterInput) (string, bool) { return jsonAt(r.decodedKey(), steps[1:]) }
	case steps[0] == "value":
		return func(r *filterInput) (string, bool) { return jsonAt(r.decodedValue(), steps[1:]) }
	}
	return nil
}

// jsonAt returns the JSON value at a path of member names and array indexes. It streams through the document, because
// a parsed tree could be many times larger than the record.
func jsonAt(v *decode.Value, steps []string) (text string, found bool) {
	if len(steps) == 0 {
		return v.Text, v.Format != "null"
	}
	d := json.NewDecoder(strings.NewReader(v.Text))
	for _, step := range steps {
		if !enterJSON(d, step) {
			return "", false
		}
	}
	var raw json.RawMessage
	if d.Decode(&raw) != nil || string(raw) == "null" {
		return "", false
	}
	if raw[0] != '"' {
		return string(raw), true
	}
	err := json.Unmarshal(raw, &text)
	return text, err == nil
}

// enterJSON advances d to the given member or element of the next object or array, and reports whether it was found.
func enterJSON(d *json.Decoder, step string) bool {
	start, _ := d.Token() // nil after an error
	if start != json.Delim('{') && start != json.Delim('[') {
		return false
	}
	var skipped json.RawMessage
	for i := 0; d.More(); i++ {
		if start == json.Delim('{') {
			if name, _ := d.Token(); name == step {
				return true
			}
		} else if strconv.Itoa(i) == step {
			return true
		}
		if d.Decode(&skipped) != nil {
			break
		}
	}
	return false
}
