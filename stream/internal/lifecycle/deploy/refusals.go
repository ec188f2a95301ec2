package deploy

import (
	"cmp"
	"fmt"
	"slices"
)

// A comparison only finds the refusals of the program as it is. Suppose that a fixed filter feeds a total whose input has
// expired. FromRetained resolves that refusal, but the corrected total would then make another app count twice. So that
// the user learns of both at once, this file makes each choice's edits in a copy of the manifest, and compares again.

// Refusals returns the incompatible differences, with one for each cause. If a compacted topic keeps five stores from being
// rebuilt, the first store's message names the others.
func Refusals(differences []Difference) (refusals []Difference) {
	for _, group := range byCause(differences) {
		merged := *group[0]
		var others []string
		for _, d := range group[1:] {
			merged.Choices = slices.Concat(merged.Choices, d.Choices)
			if d.store != merged.store {
				others = append(others, fmt.Sprintf("%q", d.store))
			}
		}
		if others != nil {
			merged.What += "; the same goes for " + listOf("store", others)
		}
		refusals = append(refusals, merged)
	}
	return refusals
}

// byCause groups the incompatible differences. Each group begins with the one that is furthest upstream, because a choice
// for a table often settles the tables that are derived from it.
func byCause(differences []Difference) (groups [][]*Difference) {
	for i := range differences {
		d := &differences[i]
		if at := slices.IndexFunc(groups, d.belongsTo); at >= 0 {
			groups[at] = append(groups[at], d)
			slices.SortStableFunc(groups[at], func(a, b *Difference) int { return a.depth - b.depth })
		} else if d.Class == Incompatible {
			groups = append(groups, []*Difference{d})
		}
	}
	slices.SortStableFunc(groups, func(a, b []*Difference) int { return a[0].depth - b[0].depth })
	return groups
}

// belongsTo reports whether a difference is a refusal with the same cause as a group of refusals.
func (d *Difference) belongsTo(group []*Difference) bool {
	causeOf := func(d *Difference) string { return cmp.Or(d.Cause, d.Operator+": "+d.What) }
	return d.Class == Incompatible && causeOf(d) == causeOf(group[0])
}

// Advised compares a program, and calls [Comparison.advise].
func Advised(program *Manifest, compare func(*Manifest) (*Comparison, error)) (*Comparison, error) {
	c, err := compare(program)
	if err != nil {
		return nil, err
	}
	return c, c.advise(compare)
}

// advise completes and sorts the choices of the comparison's refusals. Afterwards, each cause has one list of choices, and
// a choice includes all edits that it makes necessary. A user who follows the first unconditional choice for every cause
// gets a deploy that is accepted, and that keeps as much data as possible.
//
// compare must repeat the comparison for an edited program.
func (c *Comparison) advise(compare func(edited *Manifest) (*Comparison, error)) error {
	a := adviser{Comparison: c, compare: compare}
	groups := byCause(c.Differences)
	for i, group := range groups {
		a.later = groups[i+1:]
		choices := a.choicesFor(group)
		for _, d := range group {
			d.Choices = nil
		}
		group[0].Choices = choices
		if first := slices.IndexFunc(choices, Choice.isUnconditional); first >= 0 {
			a.made = append(a.made, choices[first].Edits...)
		}
	}
	return a.err
}

func (c Choice) isUnconditional() bool { return c.If == "" }

// adviser holds the state of [Comparison.advise], which handles one cause after the other.
type adviser struct {
	*Comparison
	compare func(*Manifest) (*Comparison, error)
	// made has the edits in the first choices for the earlier causes. later has the causes that will get choices of their own.
	made  []Edit
	later [][]*Difference
	// triesLeft limits the search for one choice's edits, in case a program has many stores and no way out.
	triesLeft int
	err       error
}

// choicesFor returns the choices that really resolve a cause, with the lowest cost and the fewest edits first. If no choice
// is known to do so, it returns them all.
func (a *adviser) choicesFor(group []*Difference) (choices []Choice) {
	refusal := group[0]
	if a.made != nil && !slices.ContainsFunc(a.refusalsAfter(a.made), refusal.belongsTo) {
		choices = append(choices, Choice{Goal: keepState, Cost: KeepsData})
	}
	for _, choice := range refusal.Choices {
		a.triesLeft = 10 + 2*len(a.Program.Stores)
		if completed, ok := a.complete(choice, refusal); ok {
			choices = append(choices, completed)
		}
	}
	if choices == nil {
		return refusal.Choices
	}
	slices.SortStableFunc(choices, func(x, y Choice) int { return cmp.Or(x.Cost.rank()-y.Cost.rank(), len(x.Edits)-len(y.Edits)) })
	return choices
}

// complete adds edits to a choice until the comparison has no refusal left, apart from the later causes. It prefers edits with
// the same goal, and then those with the lowest cost. It returns false if the choice is a dead end.
func (a *adviser) complete(choice Choice, original *Difference) (Choice, bool) {
	if a.triesLeft == 0 || a.err != nil {
		return Choice{}, false
	}
	a.triesLeft--
	edits := slices.Concat(a.made, choice.Edits)
	left := slices.DeleteFunc(a.refusalsAfter(edits), func(group []*Difference) bool { return slices.ContainsFunc(a.later, group[0].belongsTo) })
	if len(left) == 0 {
		return choice, true
	}
	refusal := left[0][0]
	preference := func(next Choice) int {
		if next.Goal == choice.Goal {
			return -1
		}
		return next.Cost.rank()
	}
	for _, next := range slices.SortedStableFunc(slices.Values(refusal.Choices), func(x, y Choice) int { return preference(x) - preference(y) }) {
		isAlternative := slices.ContainsFunc(original.Choices, func(other Choice) bool { return other.Edits[0] == next.Edits[0] })
		if isAlternative || !next.isUnconditional() || slices.ContainsFunc(next.Edits, func(e Edit) bool { return slices.ContainsFunc(edits, e.overrides) }) {
			continue
		}
		extended := choice
		extended.Edits = slices.Concat(choice.Edits, next.Edits)
		if next.Cost.rank() > choice.Cost.rank() {
			extended.Cost = next.Cost
		}
		if !refusal.belongsTo([]*Difference{original}) {
			extended.Edits[len(choice.Edits)].Cause = refusal.What
		}
		if completed, ok := a.complete(extended, original); ok {
			return completed, true
		}
	}
	return Choice{}, false
}

// overrides reports whether an edit would undo or repeat another. An operator can have one migration and one version.
func (e Edit) overrides(other Edit) bool {
	if !e.showsInManifest() || !other.showsInManifest() {
		return e.Text == other.Text
	}
	return e.Operator == other.Operator && (e.Kind == AddMigration) == (other.Kind == AddMigration)
}

// refusalsAfter returns the refusals that remain after some edits, by cause. If an edit doesn't show in a manifest, it
// is trusted to resolve the refusals that recommend it.
func (a *adviser) refusalsAfter(edits []Edit) [][]*Difference {
	edited := *a.Program
	edited.Operators = slices.Clone(edited.Operators)
	edited.Stores = slices.Clone(edited.Stores)
	edited.Repartitions = slices.Clone(edited.Repartitions)
	for _, e := range edits {
		e.apply(draft{&edited.Description}, cmp.Or(a.Running, &Manifest{}))
	}
	compared, err := a.compare(&edited)
	if err != nil {
		a.err = err
		return nil
	}
	isTrusted := func(choice Choice) bool {
		return !choice.Edits[0].showsInManifest() && slices.ContainsFunc(edits, choice.Edits[0].overrides)
	}
	return byCause(slices.DeleteFunc(compared.Differences, func(d Difference) bool { return slices.ContainsFunc(d.Choices, isTrusted) }))
}
