package rollupinfo

import (
	"fmt"
	"strings"
)

// Mistake describes an invalid field in a rollup.Config.
type Mistake struct {
	// Rule is an index into Config.Rules, or -1 if the field belongs to the Config itself.
	Rule  int
	Field string
	// Message explains what is wrong and how to fix it.
	Message string
}

// Error implements error.
func (m Mistake) Error() string {
	if m.Rule < 0 {
		return m.Field + ": " + m.Message
	}
	return fmt.Sprintf("Rules[%d].%s: %s", m.Rule, m.Field, m.Message)
}

// Mistakes is the error that rollup.Config.Validate returns. The parser for rules files uses it to point at the faulty lines.
type Mistakes []Mistake

// Error returns one line per mistake.
func (list Mistakes) Error() string {
	var lines []string
	for _, m := range list {
		lines = append(lines, m.Error())
	}
	return strings.Join(lines, "\n")
}
