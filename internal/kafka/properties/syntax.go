package properties

import (
	"fmt"
	"iter"
	"strconv"
	"strings"
	"unicode/utf8"
)

const blanks = " \t\f"

// parse reads the syntax of java.util.Properties. Java expects ISO 8859-1. Many editors write UTF-8, so parse
// accepts that, too.
func parse(data []byte) (map[string]string, error) {
	text := string(data)
	if !utf8.ValidString(text) {
		runes := make([]rune, len(data))
		for i, b := range data {
			runes[i] = rune(b)
		}
		text = string(runes)
	}
	values := make(map[string]string)
	for line := range logicalLines(text) {
		end := keyLength(line)
		rest := strings.TrimLeft(line[end:], blanks)
		if rest != "" && (rest[0] == '=' || rest[0] == ':') {
			rest = strings.TrimLeft(rest[1:], blanks)
		}
		key, err := unescape(line[:end])
		if err != nil {
			return nil, err
		}
		if values[key], err = unescape(rest); err != nil {
			return nil, fmt.Errorf("%s: %w", key, err)
		}
	}
	return values, nil
}

// logicalLines joins the lines that end with an escaped line break, and skips comments.
func logicalLines(text string) iter.Seq[string] {
	return func(yield func(string) bool) {
		text = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text)
		line, continued := "", false
		for natural := range strings.SplitSeq(text+"\n", "\n") {
			natural = strings.TrimLeft(natural, blanks)
			if !continued && (natural == "" || natural[0] == '#' || natural[0] == '!') {
				continue
			}
			line += natural
			if (len(natural)-len(strings.TrimRight(natural, `\`)))%2 == 1 {
				line = line[:len(line)-1]
				continued = line != ""
				continue
			}
			continued = false
			if !yield(line) {
				return
			}
			line = ""
		}
	}
}

// keyLength returns the position of the first separator that is not escaped.
func keyLength(line string) int {
	for i := 0; i < len(line); i++ {
		switch line[i] {
		case '\\':
			i++
		case '=', ':', ' ', '\t', '\f':
			return i
		}
	}
	return len(line)
}

// unescape replaces \t, \n, \r, \f and \uXXXX. A backslash before another character has no effect.
func unescape(s string) (string, error) {
	if !strings.Contains(s, `\`) {
		return s, nil
	}
	var out []rune
	runes := []rune(s)
	for i := 0; i < len(runes); i++ {
		if runes[i] != '\\' || i+1 == len(runes) {
			out = append(out, runes[i])
			continue
		}
		i++
		if runes[i] != 'u' {
			out = append(out, escaped(runes[i], "tnrf", "\t\n\r\f"))
			continue
		}
		code, err := strconv.ParseUint(string(runes[i+1:min(i+5, len(runes))]), 16, 16)
		if err != nil || i+5 > len(runes) {
			return "", fmt.Errorf(`invalid \u in %q: write four hexadecimal digits, or \\ for a backslash`, s)
		}
		out = append(out, rune(code))
		i += 4
	}
	return string(out), nil
}

// escaped returns the character that stands at the position of c in meanings, or c.
func escaped(c rune, letters, meanings string) rune {
	if i := strings.IndexRune(letters, c); i >= 0 {
		return rune(meanings[i])
	}
	return c
}
