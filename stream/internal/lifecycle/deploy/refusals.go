package deploy

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/leatlog/leat/stream/internal/manifest"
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
	return d.Class == Incompatible && d.cause() == group[0].cause()
}

func (d *Difference) cause() string { return cmp.Or(d.Cause, d.Operator+": "+d.What) }

// Advised compares a program, and calls [Comparison.advise].
func Advised(program *manifest.Manifest, compare func(*manifest.Manifest) (*Comparison, error)) (*Comparison, error) {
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
func (c *Comparison) advise(compare func(edited *manifest.Manifest) (*Comparison, error)) error {
	a := adviser{Comparison: c, compare: compare}
	groups := byCause(c.Differences)
	for i, group := range groups {
		a.later = slices.Concat(groups[i+1:]...)
		choices := a.choicesFor(group[0])
		for _, d := range group {
			d.Choices = nil
		}
		group[0].Choices = choices
		if first := findFunc(choices, func(choice Choice) bool { return choice.If == "" }); first != nil {
			a.made = append(a.made, first.Edits...)
		}
	}
	return a.err
}

// adviser holds the state of [Comparison.advise], which handles one cause after the other.
type adviser struct {
	*Comparison
	compare func(*manifest.Manifest) (*Comparison, error)
	// made has the edits in the first choices for the earlier causes. later has the refusals that will get choices of their own.
	made  []Edit
	later []*Difference
	// triesLeft limits the search for one choice's edits, in case a program has many stores.
	triesLeft int
	err       error
}

// choicesFor returns the choices that really resolve a refusal, best first. If no choice is known to do so, it returns them all.
func (a *adviser) choicesFor(refusal *Difference) (choices []Choice) {
	if a.made != nil && !slices.ContainsFunc(byCause(a.differencesAfter(a.made)), refusal.belongsTo) {
		choices = append(choices, Choice{Goal: keepState, Cost: KeepsData})
	}
	for _, choice := range refusal.Choices {
		a.triesLeft = 10 + 2*len(a.Program.Stores)
		if completed := a.complete(choice, refusal); completed != nil {
			choices = append(choices, *completed)
		}
	}
	if choices == nil {
		choices = refusal.Choices
	}
	return slices.SortedStableFunc(slices.Values(choices), compareChoices)
}

// complete adds the cheapest edits to a choice that leave no refusal, apart from the later ones. It returns nil if the choice
// is a dead end.
//
// The cheapest next step isn't always the best. FromRetained loses fewer of a count's windows than FromNow, but it may
// rebuild a join upstream, and with it a total whose input has expired.
func (a *adviser) complete(choice Choice, original *Difference) (best *Choice) {
	if a.triesLeft == 0 || a.err != nil {
		return nil
	}
	a.triesLeft--
	edits := slices.Concat(a.made, choice.Edits)
	left := byCause(slices.DeleteFunc(a.differencesAfter(edits), a.isForLater))
	if len(left) == 0 {
		return &choice
	}
	refusal := left[0][0]
	isBetter := func(c *Choice) bool { return c != nil && (best == nil || c.rank() < best.rank()) }
	for _, step := range slices.SortedStableFunc(slices.Values(refusal.Choices), compareChoices) {
		isAlternative := slices.ContainsFunc(original.Choices, func(other Choice) bool { return other.Edits[0] == step.Edits[0] })
		conflicts := slices.ContainsFunc(step.Edits, func(e Edit) bool { return slices.ContainsFunc(edits, e.overrides) })
		extended := choice.followedBy(step)
		if isAlternative || conflicts || step.If != "" || !isBetter(&extended) {
			continue
		}
		if refusal.cause() != original.cause() {
			extended.Edits[len(choice.Edits)].Cause = refusal.What
		}
		if completed := a.complete(extended, original); isBetter(completed) {
			best = completed
		}
	}
	return best
}

// isForLater reports whether a refusal will get choices of its own. If an edit spreads a later cause to another store, the
// new refusal is part of that edit's cost.
func (a *adviser) isForLater(d Difference) bool {
	return slices.ContainsFunc(a.later, func(later *Difference) bool { return later.Operator == d.Operator && later.cause() == d.cause() })
}

// followedBy returns the choice with the edits of another, and with the higher of their costs.
func (c Choice) followedBy(step Choice) Choice {
	c.Edits = slices.Concat(c.Edits, step.Edits)
	c.Cost = costs[max(slices.Index(costs, c.Cost), slices.Index(costs, step.Cost))]
	c.Undoes = c.Undoes || step.Undoes
	return c
}

// overrides reports whether an edit would undo or repeat another. An operator can have one migration and one version.
func (e Edit) overrides(other Edit) bool {
	if !e.showsInManifest() || !other.showsInManifest() {
		return e.Text == other.Text
	}
	return e.Operator == other.Operator && (e.Kind == AddMigration) == (other.Kind == AddMigration)
}

// differencesAfter repeats the comparison with some edits. If an edit doesn't show in a manifest, it
// is trusted to resolve the refusals that recommend it.
func (a *adviser) differencesAfter(edits []Edit) []Difference {
	edited := a.Program.Clone()
	edited.Operators = slices.Clone(edited.Operators)
	for _, e := range edits {
		e.apply(edited, cmp.Or(a.Running, &manifest.Manifest{}))
	}
	compared, err := a.compare(edited)
	if err != nil {
		a.err = err
		return nil
	}
	isTrusted := func(choice Choice) bool {
		return !choice.Edits[0].showsInManifest() && slices.ContainsFunc(edits, choice.Edits[0].overrides)
	}
	left := slices.DeleteFunc(compared.Differences, func(d Difference) bool { return slices.ContainsFunc(d.Choices, isTrusted) })
	return append(left, refusedHistories(edited, edits, compared)...)
}

// refusedHistories returns the refusals that replacing outputs would lead to. WithHistory has no effect on an existing output,
// but applies again once the output has a new topic, and the input may have expired since.
//
// The new topics don't exist yet, so this comparison doesn't ask the cluster. It reuses what compared has learned about the input.
func refusedHistories(program *manifest.Manifest, edits []Edit, compared *Comparison) []Difference {
	replaced := program.Where(func(o *manifest.Operator) bool {
		return o.WithHistory && slices.ContainsFunc(edits, NewEdit(ReplaceOutput, o.Name, 0).overrides)
	})
	if len(replaced) == 0 {
		return nil
	}
	differences := NewComparison(compared.Running, withNewTopics(program, replaced), compared.history).Differences
	return slices.DeleteFunc(differences, func(d Difference) bool {
		return d.Reason != NoHistory || !slices.Contains(replaced, program.Operator(d.Operator))
	})
}

// withNewTopics returns a copy of a program in which some outputs have topics that the app has never written.
func withNewTopics(program *manifest.Manifest, outputs []*manifest.Operator) *manifest.Manifest {
	const suffix = " (new)" // no real topic has a space in its name
	m := program.Clone()
	m.Operators = slices.Clone(m.Operators)
	for _, o := range outputs {
		for _, sink := range m.SinksOf(program.PlaceOf(o)) {
			sink.Topic += suffix
		}
		if topic := m.Output(o.Topic); topic != nil {
			topic.Topic += suffix
			topic.ID = ""
		}
	}
	return m
}

// depthOf counts the operators that o depends on, so it grows on the way downstream.
func depthOf(m *manifest.Manifest, o *manifest.Operator) int {
	return len(m.Upstream(o))
}
