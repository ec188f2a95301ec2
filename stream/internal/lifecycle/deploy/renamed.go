package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
)

// Suppose that a deploy at 12:40 renames an hourly count with OnWindowClose. The removed store still owes its output the hour
// until 13:00. The new store is rebuilt from the same input, so it can emit that hour instead, provided that it closes
// windows exactly where the removed store left off. This file finds such pairs. The rebuild treats them as one store.

// predecessor returns the store in m whose results a store of a new program continues, or nil. That is the store with the same
// name, or else the only removed one that it replaces.
func (m *Manifest) predecessor(program *Manifest, store string) *ManifestStore {
	now := find(program.Stores, store)
	if was := find(m.Stores, store); was != nil || now == nil {
		return was
	}
	o := find(program.Operators, now.Operator)
	if o == nil || o.Store != store || o.Holds != prop.HoldsWindows {
		return nil
	}
	replaced := slices.DeleteFunc(m.storeOperators(), func(was *ManifestOperator) bool { return !m.isReplacedBy(was, program, o) })
	if len(replaced) != 1 {
		return nil
	}
	return find(m.Stores, replaced[0].Store)
}

// isReplacedBy reports whether a program lacks the operator was, but its operator o computes final results for the same windows
// and inputs, and sends them to the same stores and outputs.
func (m *Manifest) isReplacedBy(was *ManifestOperator, program *Manifest, o *ManifestOperator) bool {
	if find(program.Stores, was.Store) != nil || was.Holds != prop.HoldsWindows {
		return false
	}
	hasSameWindows := was.Windows.String() == o.Windows.String() && was.Windows.GraceMS == o.Windows.GraceMS
	if !hasSameWindows || !slices.Equal(m.inputsFeeding(was), program.inputsFeeding(o)) {
		return false
	}
	isGone := func(place string) bool { return place == "" || !program.hasPlace(place) }
	readers := slices.DeleteFunc(m.placesOf(m.behind(was.Name)), isGone)
	return len(readers) > 0 && !lacks(program.placesOf(program.behind(o.Name)), readers)
}

// inherited returns the store whose history an operator's store must preserve, or nil. That is its predecessor, unless the
// program has given up that store with Dropped.
func (c *comparison) inherited(o *ManifestOperator) *ManifestStore {
	was := c.old.predecessor(c.new, o.Store)
	if was != nil && was.Name != o.Store && c.new.drops(was) {
		return nil
	}
	return was
}

// heirOf returns the rebuilt operator that will emit the results which wait in a removed store, or nil.
func (c *comparison) heirOf(was *ManifestStore) *ManifestOperator {
	for _, o := range c.storesWith(Replay, CatchUp) {
		if c.old.Pins(c.new, o.Store) == was && !c.maySplitSessions(was, o) {
			return o
		}
	}
	return nil
}

// formerNames returns [Entry.FormerNames] after the deploy from old to m.
func (m *Manifest) formerNames(store string, old *Manifest) []string {
	was := old.Pins(m, store)
	if was == nil {
		return nil
	}
	names := slices.Clone(old.entry(storePlace(was.Name)).FormerNames)
	if m.isRebuilt(store) {
		names = append(names, was.Name)
	}
	return slices.DeleteFunc(names, func(name string) bool { return find(m.Stores, name) != nil })
}
