package dump

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// field is a name and value in an output line.
type field struct {
	name  string
	value any
}

// printer prints lines of fields as text or JSON. It keeps the first error.
type printer struct {
	w    io.Writer
	json bool
	line []byte
	err  error
}

// print writes one line with the given kind and fields. depth is the indentation level in text output.
func (p *printer) print(depth int, kind string, fields ...field) {
	if p.err != nil {
		return
	}
	p.line = p.line[:0]
	if p.json {
		p.line = append(p.line, `{"type":`...)
		p.line = strconv.AppendQuote(p.line, kind)
		for _, f := range fields {
			value, err := json.Marshal(jsonValue(f.value))
			if err != nil {
				p.err = fmt.Errorf("write %s: %w", f.name, err)
				return
			}
			p.line = append(p.line, ',')
			p.line = strconv.AppendQuote(p.line, strings.ReplaceAll(f.name, " ", "_"))
			p.line = append(append(p.line, ':'), value...)
		}
		p.line = append(p.line, '}')
	} else {
		p.line = append(p.line, strings.Repeat("  ", depth)...)
		p.line = append(p.line, kind...)
		for _, f := range fields {
			p.line = append(p.line, "  "+f.name+" "+text(f.value)...)
		}
	}
	p.line = append(p.line, '\n')
	_, p.err = p.w.Write(p.line)
}

// timestamp is in milliseconds since 1970.
type timestamp int64

func (t timestamp) String() string {
	if t < 0 {
		return "none"
	}
	return time.UnixMilli(int64(t)).UTC().Format("2006-01-02T15:04:05.000Z")
}

// text formats a value for text output.
func text(v any) string {
	switch v := v.(type) {
	case nil:
		return "null"
	case []byte:
		if v == nil {
			return "null"
		}
		if utf8.Valid(v) && strings.IndexFunc(string(v), func(r rune) bool { return !unicode.IsPrint(r) && r != '\n' && r != '\t' }) < 0 {
			return strconv.Quote(string(v))
		}
		return fmt.Sprintf("0x%x", v)
	case string:
		return strconv.Quote(v)
	case *string:
		if v == nil {
			return "null"
		}
		return strconv.Quote(*v)
	case json.RawMessage:
		return string(v)
	}
	return fmt.Sprint(v)
}

// jsonValue converts a value for JSON output. Bytes that are not valid UTF-8 become an object with base64.
func jsonValue(v any) any {
	switch b, isBytes := v.([]byte); {
	case !isBytes:
		return v
	case b == nil:
		return nil
	case utf8.Valid(b):
		return string(b)
	default:
		return map[string]string{"base64": base64.StdEncoding.EncodeToString(b)}
	}
}

// word is a string that text output shows without quotes.
type word string
