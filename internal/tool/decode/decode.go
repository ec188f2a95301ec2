// Package decode renders the keys and values of records as readable text, for the web console and `leat consume`. It must cope with
// arbitrary bytes.
package decode

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/internal/security/printable"
)

// Value is a decoded key or value.
type Value struct {
	// Format is null, string, json, bool, int32, int64, uint64, float64 or hex.
	Format string `json:"format"`
	// Text is valid UTF-8. It can contain control characters, so escape it before you show it.
	Text string `json:"text"`
	// Note holds extra information, such as a key's window or a store row's timestamp.
	Note string `json:"note,omitempty"`
	// Size is the number of bytes before decoding.
	Size      int  `json:"size"`
	Truncated bool `json:"truncated,omitempty"`
	// Guessed is set if the data is binary, and its format was unknown or didn't match.
	Guessed bool `json:"-"`
}

// String returns the text followed by the note, as in "web (window from 2027-01-31T14:05:00Z for 1m0s)".
func (v Value) String() string {
	text := v.Text
	if v.Format == "hex" || v.Format == "null" {
		text = strings.TrimSpace(v.Format + " " + text)
	}
	if v.Note != "" {
		text += " (" + v.Note + ")"
	}
	return text
}

// Bytes decodes b into roughly limit bytes of text at most. The result doesn't alias b. format is a serde name,
// "hex", or the layout of a store's rows, such as "row(int64)". If format is empty, unknown or doesn't match the data,
// Bytes guesses.
func Bytes(format string, b []byte, limit int) Value {
	if b == nil {
		return Value{Format: "null"}
	}
	v, ok := decodeAs(format, b, limit)
	if !ok {
		v, _ = decodeAs(guessFormat(b), b, limit)
		v.Guessed = !isText(b)
	}
	v.Size = len(b)
	return v
}

// maxFormat limits the length of a format, and therefore the recursion depth. Formats come from untrusted requests
// and manifests.
const maxFormat = 512

func decodeAs(format string, b []byte, limit int) (v Value, ok bool) {
	name, inner, _ := strings.Cut(strings.TrimSuffix(format[:min(len(format), maxFormat)], ")"), "(")
	v.Format = name
	switch {
	case name == "string" && utf8.Valid(b), name == "json" && utf8.Valid(b) && json.Valid(b):
		v.Text, _ = printable.Cut(string(b), limit)
		v.Truncated = len(v.Text) < len(b)
	case name == "hex":
		n := min(len(b), limit/3)
		v.Text = fmt.Sprintf("% x", b[:n])
		v.Truncated = n < len(b)
	case name == "bool" && len(b) == 1 && b[0] <= 1:
		v.Text = strconv.FormatBool(b[0] == 1)
	case name == "int32" && len(b) == 4:
		v.Text = strconv.Itoa(int(int32(binary.BigEndian.Uint32(b))))
	case name == "int64" && len(b) == 8:
		v.Text = strconv.FormatInt(int64At(b), 10)
	case name == "uint64" && len(b) == 8:
		v.Text = strconv.FormatUint(binary.BigEndian.Uint64(b), 10)
	case name == "float64" && len(b) == 8:
		v.Text = fmt.Sprint(math.Float64frombits(binary.BigEndian.Uint64(b)))
	default:
		return decodeWrapped(name, inner, b, limit)
	}
	return v, true
}

// decodeWrapped decodes formats that wrap another format, such as windowed(string).
func decodeWrapped(name, inner string, b []byte, limit int) (v Value, ok bool) {
	n := len(b)
	note := ""
	switch {
	case name == "pointer", name == "typed":
	case name == "migrated":
		version, value := statekey.CutTag(b)
		b = value
		note = fmt.Sprint("version ", version, " of the type")
		if version == 1 {
			inner = "" // guess the format, since other versions may use a different serde
		}
	case name == "windowed" && n >= 8 && int64At(b[n-8:]) == -1, name == "session" && n >= 16 && int64At(b[n-16:]) == -1:
		return Value{Format: "string", Note: "the operator's own row, not a window"}, true
	case name == "windowed" && n >= 8:
		b, note = b[:n-8], "window from "+plan.TimeText(int64At(b[n-8:]))
		if i := strings.LastIndexByte(inner, ','); i >= 0 {
			if size, err := time.ParseDuration(inner[i+1:]); err == nil {
				inner, note = inner[:i], note+" for "+size.String()
			}
		}
	case name == "session" && n >= 16:
		b, note = b[:n-16], "session from "+plan.TimeText(int64At(b[n-8:]))+" to "+plan.TimeText(int64At(b[n-16:]))
	case name == "row" && n >= statekey.TimestampSize && int64At(b) >= 0 && int64At(b) < year2100:
		b, note = b[statekey.TimestampSize:], "as of "+plan.TimeText(int64At(b))
	case name == "versioned":
		key, from, ok := statekey.SplitVersionKey([]byte{}, b)
		if !ok {
			return v, false
		}
		b = key
		note = "version from " + plan.TimeText(from)
	case name == "version" && n == 1 && b[0] == statekey.RemovedVersion:
		b, note = nil, "removed"
	case name == "version" && n >= 1 && b[0] == statekey.ValueVersion:
		b = b[1:]
	default:
		return v, false
	}
	v = Bytes(inner, b, limit)
	v.Note = strings.Trim(v.Note+", "+note, ", ")
	return v, true
}

// An int64 in this range is probably a Unix timestamp in milliseconds.
const year2000, year2100 = 946684800e3, 4102444800e3

// guessFormat returns the most plausible format for b, falling back to "hex".
func guessFormat(b []byte) string {
	n := len(b)
	isTime := func(b []byte) bool { return int64At(b) >= year2000 && int64At(b) < year2100 }
	switch {
	case isText(b):
		start := bytes.TrimSpace(b)
		opensJSON := len(start) > 0 && (start[0] == '{' || start[0] == '[')
		if opensJSON && json.Valid(b) {
			return "json"
		}
		return "string"
	case n == 4 && (b[0] == 0 || b[0] == 0xff):
		return "int32"
	case n == 8 && (b[0] == 0 || b[0] == 0xff):
		return "int64"
	case n == 8 && b[0]&0x7f >= 0x3e && b[0]&0x7f <= 0x42: // looks like a float64 with a magnitude of about 1e-9 to 1e14
		return "float64"
	case n > 16 && isTime(b[n-8:]) && isTime(b[n-16:]) && isText(b[:n-16]):
		return "session"
	case n > 8 && isTime(b[n-8:]) && isText(b[:n-8]):
		return "windowed"
	}
	return "hex"
}

// isText reports whether b is UTF-8 without the control characters that are typical of binary data.
func isText(b []byte) bool {
	return !slices.ContainsFunc(b, func(c byte) bool { return c < '\a' }) && utf8.Valid(b)
}

func int64At(b []byte) int64 { return int64(binary.BigEndian.Uint64(b)) }
