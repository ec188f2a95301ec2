// Package printable escapes and shortens untrusted text before it reaches a terminal, a shell command or a metric label.
//
// Control characters are written in the form \u001b, which is also valid inside a JSON string. Bytes that aren't
// valid UTF-8 are written in the form \xff.
package printable

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// String escapes s, including its tabs and line breaks.
func String(s string) string { return string(escape(nil, []byte(s), "")) }

// Cut returns at most the first longest bytes of s, without splitting a character. mark is "…" if it has removed anything.
func Cut(s string, longest int) (kept, mark string) {
	if len(s) <= longest {
		return s, ""
	}
	end := longest
	for end > max(0, longest-utf8.UTFMax) && !utf8.RuneStart(s[end]) {
		end--
	}
	return s[:end], "…"
}

// Shorten joins the results of [Cut]. If it removes anything, its result shares no memory with s.
func Shorten(s string, longest int) string {
	kept, mark := Cut(s, longest)
	return kept + mark
}

// Label escapes s for use as a metric label value. Unlike [String], it also doubles backslashes, so that different
// inputs never produce the same label.
func Label(s string) string { return String(strings.ReplaceAll(s, `\`, `\\`)) }

// FromLabel recovers the original text from a value escaped by [Label].
func FromLabel(label string) string {
	s, _ := strconv.Unquote(`"` + strings.ReplaceAll(label, `"`, `\"`) + `"`) // Label produces only valid Go escapes
	return s
}

func escape(dst, text []byte, keep string) []byte {
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		switch {
		case r == utf8.RuneError && size == 1:
			dst = fmt.Appendf(dst, `\x%02x`, text[0])
		case unicode.IsControl(r) && !strings.ContainsRune(keep, r), size > 1 && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp):
			dst = fmt.Appendf(dst, `\u%04x`, r)
		default:
			dst = append(dst, text[:size]...)
		}
		text = text[size:]
	}
	return dst
}

// Writer escapes everything written to it, except tabs and newlines. It buffers an incomplete UTF-8 sequence until
// the next Write. It is safe for concurrent use.
type Writer struct {
	To io.Writer

	mu        sync.Mutex
	text, out []byte
}

// Write implements io.Writer.
func (w *Writer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	text := append(w.text, p...)
	end := max(len(text)-utf8.UTFMax, 0)
	for utf8.FullRune(text[end:]) {
		end++
	}
	w.out = escape(w.out[:0], text[:end], "\t\n")
	w.text = append(text[:0], text[end:]...)
	if _, err := w.To.Write(w.out); err != nil {
		return 0, err
	}
	return len(p), nil
}
