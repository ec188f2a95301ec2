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
		group := []Difference{left[0]}
		left = slices.DeleteFunc(left[1:], func(d Difference) bool {
			hasSameCause := d.cause != "" && d.cause == group[0].cause
			if hasSameCause {
				group = append(group, d)
			}
			return hasSameCause
		})
		refusals = append(refusals, mergeRefusals(group))
	}
	return refusals
}

// markFollowers marks the stores that are derived from one that is refused for the same cause, so that one choice settles both.
func (c *comparison) markFollowers(differences []Difference) {
	covers := func(a, b Difference) bool {
		return slices.Contains(c.new.sharingHistory(find(c.new.Operators, a.Operator)), find(c.new.Operators, b.Operator))
	}
	for i, d := range differences {
		differences[i].onlyFollows = d.cause != "" && slices.ContainsFunc(differences, func(other Difference) bool {
			return other.cause == d.cause && covers(other, d) && !covers(d, other)
		})
	}
}

// mergeRefusals combines refusals that have the same cause. The choices that keep the most data come first.
func mergeRefusals(group []Difference) Difference {
	merged := group[max(0, slices.IndexFunc(group, func(d Difference) bool { return !d.onlyFollows }))]
	choices := choicesIn(merged.Do)
	var others []string
	for _, d := range group {
		if d.store != merged.store {
			others = append(others, fmt.Sprintf("%q", d.store))
		}
		for _, choice := range choicesIn(d.Do) {
			if !d.onlyFollows && !slices.Contains(choices, choice) {
				choices = append(choices, choice)
			}
		}
	}
	if others != nil {
		slices.SortStableFunc(choices, func(a, b string) int { return harmOf(a) - harmOf(b) })
		merged.What += "; the same goes for " + listOf("store", others)
		merged.Do = clauses(choices...)
	}
	return merged
}

// harmOf ranks a choice by the option that it recommends. The more data that option discards, the higher is the result.
func harmOf(choice string) (harm int) {
	for rank, option := range []string{"add topology.Version(", "FromRetained", "FromNow"} {
		if strings.Contains(choice, option) {
			harm = rank + 1
		}
	}
	return harm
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
