// Package printable escapes text from clients before it reaches a terminal or a metric.
//
// A control character becomes \u001b, which means the same within a JSON string. A byte that is
// not valid UTF-8 becomes \xff.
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

// Label is [String] for the label of a metric. It also doubles backslashes, so that different names
// have different labels.
func Label(s string) string { return String(strings.ReplaceAll(s, `\`, `\\`)) }

// FromLabel returns the text for which [Label] returned label.
func FromLabel(label string) string {
	s, _ := strconv.Unquote(`"` + strings.ReplaceAll(label, `"`, `\"`) + `"`) // Label writes only escapes of Go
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

// Writer escapes what it writes, except for tabs and line breaks. It keeps an incomplete character
// for the next Write. It is safe for concurrent use.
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
