package deploy

import (
	"fmt"
	"slices"
	"strings"
)

// Refusals returns the incompatible differences, with one for each cause. If a compacted topic keeps five stores from being
// rebuilt, the first store's message names the others, and includes their advice.
func Refusals(differences []Difference) (refusals []Difference) {
	left := slices.DeleteFunc(slices.Clone(differences), func(d Difference) bool { return d.Class != Incompatible })
	for len(left) > 0 {
		first := left[0]
		choices := choicesIn(first.Do)
		var others []string
		left = slices.DeleteFunc(left[1:], func(d Difference) bool {
			if d.cause == "" || d.cause != first.cause {
				return false
			}
			others = append(others, fmt.Sprintf("%q", d.store))
			for _, choice := range choicesIn(d.Do) {
				if !slices.Contains(choices, choice) {
					choices = append(choices, choice)
				}
			}
			return true
		})
		if others != nil {
			first.What += "; the same goes for " + listOf("store", others)
			first.Do = clauses(choices...)
		}
		refusals = append(refusals, first)
	}
	return refusals
}

// choicesIn splits advice into its alternatives, such as "to keep the state, add a migration".
func choicesIn(advice string) []string {
	return strings.Split(strings.ReplaceAll(advice, "; to ", "\nto "), "\n")
}

// Message returns the difference for a terminal, with each piece of advice on its own line.
func (d Difference) Message() string {
	message := fmt.Sprintf("%s: operator %q: %s", d.Class, d.Operator, d.What)
	if d.Do == "" {
		return message
	}
	const arrow = "\n  -> "
	return message + arrow + strings.Join(choicesIn(d.Do), arrow)
}
