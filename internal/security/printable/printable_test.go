package printable

import (
	"strings"
	"testing"
)

func TestEscapes(t *testing.T) {
	const text, want = "ö€😀\\\x1b[2J\r\x7f\u009b\u202e\xff\xe2\x82", `ö€😀\\u001b[2J\u000d\u007f\u009b\u202e\xff\xe2\x82`
	if got := String(text + "\n"); got != want+`\u000a` {
		t.Errorf("String: %q", got)
	}
	if name := text + "\"\\\"\n\\xff"; FromLabel(Label(name)) != name {
		t.Errorf("FromLabel: %q", FromLabel(Label(name)))
	}
	for cut := range len(text) {
		var got strings.Builder
		w := Writer{To: &got}
		w.Write([]byte(text[:cut]))
		w.Write([]byte(text[cut:] + "\t\n"))
		if got.String() != want+"\t\n" {
			t.Errorf("Writer with a cut at %d: %q", cut, got.String())
		}
	}
}

func TestShorten(t *testing.T) {
	for text, want := range map[string]string{
		"abcd":                 "abcd",
		"abcde":                "abcd…",
		"ab€":                  "ab…", // the cut would split the character
		"\xffbcde":             "\xffbcd…",
		"\x80\x80\x80\x80\x80": "…",
	} {
		if got := Shorten(text, 4); got != want {
			t.Errorf("Shorten(%q) = %q, want %q", text, got, want)
		}
	}
}
