package decode

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/leatlog/leat/internal/plan/statekey"
)

func TestDecodeBytes(t *testing.T) {
	const at, shown = "\x00\x00\x01\x8b\xcf\xe5\x68\x00", "2023-11-14T22:13:20Z"
	const seven = "\x00\x00\x00\x00\x00\x00\x00\x07"
	const noTime = "\xff\xff\xff\xff\xff\xff\xff\xff"
	for _, c := range []struct{ format, bytes, want string }{
		{"", "", "string||"},
		{"migrated(json(T))", "\xffleat-v\xff\x02[1]", "json|[1]|version 2 of the type"},
		{"migrated(json(T))", seven, "int64|7|version 1 of the type"},
		{"", "12345678", "string|12345678|"},
		{"", `{"a":1}`, `json|{"a":1}|`},
		{"json", `{"a":`, `string|{"a":|`},
		{"", "\xff\xff\xff\xfe", "int32|-2|"},
		{"", seven, "int64|7|"},
		{"", "\x3f\xf8\x00\x00\x00\x00\x00\x00", "float64|1.5|"},
		{"string", "\xc3\x28", "hex|c3 28|"},
		{"pointer(bool)", "\x01", "bool|true|"},
		{"", "a" + strings.Repeat("ü", 20), "string|aüüüüüüüüü|"},
		{"", "web" + at, "string|web|window from " + shown},
		{"windowed(int64,1m0s)", seven + at, "int64|7|window from " + shown + " for 1m0s"},
		{"session(string)", "web" + at + seven, "string|web|session from 1970-01-01T00:00:00.007Z to " + shown},
		{"windowed(int64)", seven + at, "int64|7|window from " + shown},
		{"windowed(int64,1m0s)", noTime, "string||the operator's own row, not a window"},
		{"session(string)", noTime + noTime, "string||the operator's own row, not a window"},
		{"row(int64)", at + seven, "int64|7|as of " + shown},
		{"versioned(string)", string(statekey.VersionKey(nil, []byte("k"), 1700000000000)), "string|k|version from " + shown},
		{"version(json(main.T))", "\x013", "json|3|"},
		{"version(json(main.T))", "\x00", "null||removed"},
	} {
		if v := Bytes(c.format, []byte(c.bytes), 20); v.Format+"|"+v.Text+"|"+v.Note != c.want || v.Size != len(c.bytes) {
			t.Errorf("%q as %q: got %+v, want %s", c.bytes, c.format, v, c.want)
		}
	}
}

func FuzzDecodeBytes(f *testing.F) {
	f.Add("row(session(windowed(versioned(version(json)),1s)))", []byte("\x00\x1b\xff\u202e0123456789abcdef"), uint8(5))
	f.Fuzz(func(t *testing.T, format string, b []byte, limit uint8) {
		if v := Bytes(format, b, int(limit)); v.Format == "" || !utf8.ValidString(v.Text) || len(v.Text) > max(int(limit), 32) {
			t.Errorf("got %+v", v)
		}
	})
}
