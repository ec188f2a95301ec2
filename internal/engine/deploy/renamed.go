package deploy

import (
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
)

// The name of an operator identifies its store. If a refactoring renames "totals" to "sums", the plans show only that one store is gone
// and another one is new, and all totals would begin at zero. A program that replaces one aggregation by another looks the same. So
// such a program has to say which it means: with Formerly, or with Dropped.

// renamedStores refuses to leave a store behind if a new one could be the same under another name.
func (c *comparison) renamedStores() {
	for i := range c.old.Stores {
		was := &c.old.Stores[i]
		if find(c.new.Stores, was.Name) != nil || c.new.drops(was) {
			continue
		}
		at := slices.IndexFunc(c.new.Stores, func(now ManifestStore) bool {
			getsAllRows := c.new.isRebuilt(now.Name, c.old) && len(was.FormerInputs) == 0
			return c.isNew(&now) && !getsAllRows && c.couldContinue(was, &now)
		})
		if at < 0 {
			continue
		}
		now := &c.new.Stores[at]
		c.found = append(c.found, Difference{
			Class: Incompatible, Operator: now.Operator, leftovers: []Place{{was.Operator, was.Changelog, was}},
			What: fmt.Sprintf("store %q would begin empty, and the state in store %q would be left behind", now.Name, was.Name),
			Do:   fmt.Sprintf("if the operator was renamed, give it Formerly(%q); otherwise %s", was.durableName(), was.dropAdvice()),
		})
	}
}

// durableName returns the name that the program has given to the operator of a store, or to its Formerly.
func (s *ManifestStore) durableName() string { return strings.TrimSuffix(s.Name, s.Suffix) }

// isIrreplaceable reports whether a store has state that a new one would not get by itself. A store that is derived from tables gets
// their rows. For records that only wait in a store, see [Difference.Loses].
func (m *Manifest) isIrreplaceable(s *ManifestStore) bool {
	o := find(m.Operators, s.Operator)
	return o != nil && o.Store == s.Name && s.Changelog != "" && !s.Permanent &&
		o.State != prop.Queue && o.CopyOf == "" && len(m.derivedFrom(o)) == 0
}

// isNew reports whether no earlier program had a store. The former plan still has the operator of one whose changelog the user has deleted.
func (c *comparison) isNew(s *ManifestStore) bool {
	return find(c.old.RetiredStores, s.Name) == nil && !slices.ContainsFunc(c.old.Operators, func(o ManifestOperator) bool { return o.Store == s.Name })
}

// anotherName says what a store needs so that it begins empty instead of continuing a former one.
func (c *comparison) anotherName(was, now *ManifestStore) string {
	if !c.couldContinue(was, now) {
		return "another name"
	}
	return "another name and " + was.dropAdvice()
}

// couldContinue reports whether a store would miss the rows of a former one, and could use them, if need be with a migration.
func (c *comparison) couldContinue(was, now *ManifestStore) bool {
	if !c.old.isIrreplaceable(was) || !c.new.isIrreplaceable(now) {
		return false
	}
	before := c.old.topicsBefore(find(c.old.Operators, was.Operator))
	after := c.new.topicsBefore(find(c.new.Operators, now.Operator))
	sameFormat := was.Kind == now.Kind && was.Layout == now.Layout
	windowsFit := was.Windows.String() == now.Windows.String() || areOfJoin(was.Windows)
	return sameFormat && windowsFit &&
		slices.ContainsFunc(before, func(topic string) bool { return slices.Contains(after, topic) })
}

func areOfJoin(w *plan.Windows) bool { return w != nil && w.Kind == plan.JoinWindows }
