package input

import (
	"bytes"
	"encoding/json"
	"fmt"
)

// MaxDepth limits how many arrays and objects may enclose a value in new input. A plain struct has one level.
const MaxDepth = 256

// CheckDepth returns an error that names the limit if JSON is nested more than limit levels deep. what names the input in
// the error. CheckDepth doesn't validate the JSON, and takes linear time and no memory.
func CheckDepth(text []byte, what string, limit int) error {
	if len(text) <= limit {
		return nil
	}
	depth := 0
	inString := false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			inString = !inString
		case inString && c == '\\':
			i++
		case inString:
		case c == ']', c == '}':
			depth--
		case c == '[', c == '{':
			depth++
			if depth > limit {
				return TooDeep(what, limit)
			}
		}
	}
	return nil
}

// TooDeep returns the error for input that is nested more than limit levels deep.
func TooDeep(what string, limit int) error {
	return fmt.Errorf("%s is nested deeper than the limit of %d levels: flatten it", what, limit)
}

// Indent returns JSON with two spaces of indentation for each level. It leaves JSON that is deeper than [MaxDepth] as it is,
// because a stored value of 20 kB would grow to 200 MB.
func Indent(text []byte) ([]byte, error) {
	if isTooDeep := CheckDepth(text, "", MaxDepth) != nil; isTooDeep {
		return text, nil
	}
	var indented bytes.Buffer
	err := json.Indent(&indented, text, "", "  ")
	return indented.Bytes(), err
}
