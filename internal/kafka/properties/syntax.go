package properties

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

const blanks = " \t\f"

// Entry is a setting in a file.
type Entry struct {
	Line        int // where it begins; the first line is 1
	Name, Value string
}

// Read returns a file's settings in order, with config provider references expanded. If a name appears twice, the
// last value wins. On error, it also returns the settings that it could read.
func Read(data []byte) ([]Entry, error) {
	entries, err := parseEntries(data)
	values := lastValues(entries)
	err = errors.Join(err, provide(values))
	var last []Entry
	for _, e := range slices.Backward(entries) {
		if value, ok := values[e.Name]; ok {
			last = append(last, Entry{e.Line, e.Name, value})
			delete(values, e.Name)
		}
	}
	slices.Reverse(last)
	return last, err
}

// parse returns the values of a file by name.
func parse(data []byte) (map[string]string, error) {
	entries, err := parseEntries(data)
	return lastValues(entries), err
}

func lastValues(entries []Entry) map[string]string {
	values := make(map[string]string, len(entries))
	for _, e := range entries {
		values[e.Name] = e.Value
	}
	return values
}

// parseEntries reads the syntax of java.util.Properties, and skips invalid lines. Java expects ISO 8859-1. Many
// editors write UTF-8, so it accepts that, too.
func parseEntries(data []byte) (entries []Entry, err error) {
	text := string(data)
	if !utf8.ValidString(text) {
		runes := make([]rune, len(data))
		for i, b := range data {
			runes[i] = rune(b)
		}
		text = string(runes)
	}
	for number, line := range logicalLines(text) {
		end := keyLength(line)
		rest := strings.TrimLeft(line[end:], blanks)
		if rest != "" && (rest[0] == '=' || rest[0] == ':') {
			rest = strings.TrimLeft(rest[1:], blanks)
		}
		name, errName := unescape(line[:end])
		value, errValue := unescape(rest)
		if invalid := cmp.Or(errName, errValue); invalid != nil {
			err = errors.Join(err, fmt.Errorf("line %d: %s: %w", number, line[:end], invalid))
			continue
		}
		entries = append(entries, Entry{number, name, value})
	}
	return entries, err
}

// logicalLines joins continuation lines and skips comments. It yields each logical line with its starting line number.
func logicalLines(text string) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		text = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text)
		line := ""
		first := 0
		continued := false
		for n, natural := range strings.Split(text+"\n", "\n") {
			natural = strings.TrimLeft(natural, blanks)
			blankOrComment := natural == "" || natural[0] == '#' || natural[0] == '!'
			if !continued && blankOrComment {
				continue
			}
			if !continued {
				first = n + 1
			}
			line += natural
			if (len(natural)-len(strings.TrimRight(natural, `\`)))%2 == 1 {
				line = line[:len(line)-1]
				continued = line != ""
				continue
			}
			continued = false
			if !yield(first, line) {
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
			return "", errors.New(`invalid \u: write four hexadecimal digits, or \\ for a backslash`) // don't quote s, which may be a password
		}
		out = append(out, rune(code))
		i += 4
	}
	return string(out), nil
}

// escaped translates an escape character: letters[i] becomes meanings[i], and anything else is unchanged.
func escaped(c rune, letters, meanings string) rune {
	if i := strings.IndexRune(letters, c); i >= 0 {
		return rune(meanings[i])
	}
	return c
}
