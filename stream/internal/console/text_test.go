package console

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func FuzzMakeVisible(f *testing.F) {
	f.Add("\x00\x1b\xff\u202e0123456789abcdef")
	f.Fuzz(func(t *testing.T, raw string) {
		if text := makeVisible(raw); !utf8.ValidString(text) || strings.ContainsAny(text, "\x00\r\x1b\u202e") {
			t.Errorf("got %q", text)
		}
	})
}
