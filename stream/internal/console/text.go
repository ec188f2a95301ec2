package console

import (
	"fmt"
	"html/template"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/dustin/go-humanize"
)

// unknown stands for a value that the cluster has not reported.
const unknown = "–"

// numeric formats a number of any type, or a pointer to one. Nil and negative numbers are unknown.
func numeric[N int64 | float64](n any, format func(N) string) string {
	v := reflect.Indirect(reflect.ValueOf(n))
	if !v.IsValid() {
		return unknown
	}
	if value := v.Convert(reflect.TypeFor[N]()).Interface().(N); value >= 0 {
		return format(value)
	}
	return unknown
}

// number formats a count, as in "1,204".
func number(n any) string { return numeric(n, humanize.Comma) }

// size formats a byte count, as in "1.5 GiB".
func size(bytes any) string {
	return numeric(bytes, func(n int64) string { return humanize.IBytes(uint64(n)) })
}

// rate formats a number, with one decimal place if it is below 10.
func rate(n any) string {
	return numeric(n, func(f float64) string {
		if f > 0 && f < 10 {
			return fmt.Sprintf("%.1f", f)
		}
		return number(math.Round(f))
	})
}

// durationUnits lists the units for durations, from the shortest to the longest.
var durationUnits = []struct {
	name string
	ms   float64
}{{"s", 1e3}, {"min", 6e4}, {"h", 36e5}, {"days", 864e5}}

// duration formats a time.Duration or a number of milliseconds, as in "90 s".
func duration(ms any) string {
	if d, ok := ms.(time.Duration); ok {
		ms = d.Milliseconds()
	}
	return numeric(ms, func(n float64) string {
		for _, unit := range slices.Backward(durationUnits) {
			if n >= 2*unit.ms || (n == unit.ms && unit.name != "days") {
				return number(math.Round(n/unit.ms)) + " " + unit.name
			}
		}
		return number(n) + " ms"
	})
}

// relative formats milliseconds since the Unix epoch as in "in 5 min", "now" or "3 s ago". The time 0 is unknown.
func relative(ms int64) string {
	if ms == 0 {
		return unknown
	}
	return relativeTo(time.Now(), time.UnixMilli(ms))
}

func relativeTo(now, at time.Time) string {
	switch ahead := at.Sub(now); {
	case ahead.Abs() < 2*time.Second:
		return "now"
	case ahead > 0:
		return "in " + duration(ahead)
	default:
		return duration(-ahead) + " ago"
	}
}

// timeText formats milliseconds since the Unix epoch in UTC, so that a shared page reads the same everywhere.
func timeText(ms any) string {
	return numeric(ms, func(n int64) string { return time.UnixMilli(n).UTC().Format("2006-01-02 15:04:05.000") })
}

// count formats a number and a noun, as in "1 partition" or "1,204 partitions".
func count(n any, noun string) string {
	if text := number(n); text != "1" {
		return text + " " + noun + "s"
	}
	return "1 " + noun
}

// prose renders a message as HTML, capitalizing the first letter and turning `backticks` into code elements.
func prose(text string) template.HTML {
	if first, n := utf8.DecodeRuneInString(text); unicode.IsLower(first) {
		text = string(unicode.ToUpper(first)) + text[n:]
	}
	parts := strings.Split(template.HTMLEscapeString(text), "`")
	for i := 1; i < len(parts); i += 2 {
		parts[i] = "<code>" + parts[i] + "</code>"
	}
	return template.HTML(strings.Join(parts, ""))
}

// span is a run of text and its CSS class.
type span struct{ Class, Text string }

// highlight indents and syntax-highlights JSON, which may be truncated.
func highlight(text string) (spans []span) {
	const maxIndent = 16 // unlimited indentation would make the output quadratic in the depth
	depth := 0
	newline := func() string { return "\n" + strings.Repeat("  ", min(max(depth, 0), maxIndent)) }
	for n := 0; text != ""; text = text[n:] {
		n = 1
		s := span{Text: text[:1]}
		switch text[0] {
		case ' ', '\t', '\r', '\n':
			continue
		case '{', '[':
			if strings.HasPrefix(text, "{}") || strings.HasPrefix(text, "[]") {
				n = 2
				s.Text = text[:2]
				break
			}
			depth++
			s.Text += newline()
		case '}', ']':
			depth--
			s.Text = newline() + s.Text
		case ',':
			s.Text += newline()
		case ':':
			s.Text += " "
		case '"':
			for ; n < len(text) && text[n] != '"'; n++ {
				if text[n] == '\\' {
					n++
				}
			}
			n = min(n+1, len(text))
			s = span{"string", text[:n]}
			if strings.HasPrefix(strings.TrimSpace(text[n:]), ":") {
				s.Class = ""
			}
		default:
			n = strings.IndexAny(text, ",]} \t\r\n")
			if n < 0 {
				n = len(text)
			}
			s = span{"literal", text[:n]}
		}
		spans = append(spans, s)
	}
	return spans
}

// list joins the first elements of a slice with commas.
func list(slice any) string {
	const most = 8
	v := reflect.ValueOf(slice)
	var texts []string
	for i := range min(v.Len(), most) {
		texts = append(texts, fmt.Sprint(v.Index(i)))
	}
	if v.Len() > most {
		return strings.Join(texts, ", ") + " and " + number(v.Len()-most) + " more"
	}
	return strings.Join(texts, ", ")
}

// makeVisible escapes invalid bytes, invisible characters and text direction controls, as in \x1b. It leaves newlines
// and tabs alone.
func makeVisible(text string) string {
	var out strings.Builder
	out.Grow(len(text))
	for text != "" {
		r, n := utf8.DecodeRuneInString(text)
		printable := strconv.IsGraphic(r) && (r != utf8.RuneError || n > 1)
		if r == '\n' || r == '\t' || printable {
			out.WriteString(text[:n])
		} else {
			out.WriteString(strings.Trim(strconv.Quote(text[:n]), `"`))
		}
		text = text[n:]
	}
	return out.String()
}
