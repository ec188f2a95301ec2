package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// partsOf returns the operators that share o's options. A foreign-key join compiles to several operators, but the user knows
// only one name and declares only one version.
func partsOf(m *manifest.Manifest, o *manifest.Operator) []*manifest.Operator {
	if o.Store == "" {
		return []*manifest.Operator{o}
	}
	declared := durableName(m.Store(o.Store))
	return slices.DeleteFunc(m.StoreOperators(), func(part *manifest.Operator) bool { return durableName(m.Store(part.Store)) != declared })
}

// ownVersions returns the versions declared on the store's own operator, as opposed to upstream.
func ownVersions(s *manifest.Store) []manifest.Version {
	return slices.DeleteFunc(slices.Clone(s.Versions), func(v manifest.Version) bool { return v.Of != s.Name })
}

// minus returns list without one occurrence of each removed version. Duplicates matter, because two filters can both
// have version 2.
func minus(list []manifest.Version, removed ...manifest.Version) []manifest.Version {
	list = slices.Clone(list)
	for _, v := range removed {
		if i := slices.Index(list, v); i >= 0 {
			list = slices.Delete(list, i, i+1)
		}
	}
	return list
}

// choosers returns the operators whose FromNow or FromRetained option, as selected by past, applies to o in this
// deploy. The option counts only together with a raised version or a new store, so leaving it in the program has no
// effect on later deploys.
func (c *comparison) choosers(o *manifest.Operator, past plan.Past) []*manifest.Operator {
	was := c.old.Store(o.Store)
	return slices.DeleteFunc(c.new.Walk([]string{o.Name}, c.new.Feeders), func(chooser *manifest.Operator) bool {
		if chooser.VersionPast != past || c.mode.returns() || c.isLeftover(chooser) {
			return true
		}
		if was == nil {
			return !c.new.Owns(chooser, o)
		}
		now := c.new.Store(o.Store)
		v := chooser.OwnVersion()
		isRollback := slices.ContainsFunc(minus(was.Versions, now.Versions...), func(gone manifest.Version) bool { return gone.Of == v.Of && gone.Number > v.Number })
		return isRollback || !slices.Contains(minus(now.Versions, was.Versions...), v)
	})
}

// isLeftover reports whether an operator's FromNow or FromRetained option was already in the previous program,
// perhaps under another operator name.
func (c *Change) isLeftover(chooser *manifest.Operator) bool {
	if was := c.old.Store(chooser.Store); was != nil {
		return slices.Contains(was.Versions, chooser.OwnVersion())
	}
	if c.old.HasPlace(manifest.StorePlace(chooser.Store)) {
		return false // the deploy that made the choice hasn't created the changelog yet
	}
	isAlike := func(o *manifest.Operator) bool {
		return o.KindLabel == chooser.KindLabel && o.Version == chooser.Version && o.VersionPast == chooser.VersionPast
	}
	return len(c.new.Where(isAlike)) <= len(c.old.Where(isAlike))
}

// startsFromNow reports whether the user wants an operator's store to start empty.
func (c *comparison) startsFromNow(o *manifest.Operator) bool {
	return slices.ContainsFunc(c.choosers(o, plan.FromNow), func(chooser *manifest.Operator) bool { return c.new.Owns(chooser, o) })
}

// hasNewVersion reports whether the version of a store's operator, or of an upstream operator, has changed. An
// upstream change is ignored if the store has a migration, or if the changed operator uses FromNow.
func (c *comparison) hasNewVersion(was, now *manifest.Store) bool {
	if c.isStoreOfPrevious(was) {
		return false
	}
	if c.migrates(was, now) {
		isRollback := c.mode.returns() && !c.old.Previous.WasUndone // the option was meant for older rows than these
		return isRollback || (!slices.Equal(ownVersions(was), ownVersions(now)) && !c.restatesVersion(now.Name))
	}
	o := c.new.Operator(now.Operator)
	added := c.withoutRestated(minus(now.Versions, was.Versions...))
	removed := c.withoutRestated(minus(was.Versions, now.Versions...))
	for _, chooser := range c.choosers(o, plan.FromNow) {
		if c.new.Owns(chooser, o) {
			return true
		}
		v := chooser.OwnVersion()
		added = minus(added, v)
		if i := slices.IndexFunc(removed, func(previous manifest.Version) bool { return previous.Of == v.Of }); i >= 0 {
			removed = slices.Delete(removed, i, i+1)
		}
	}
	return len(added) > 0 || len(removed) > 0
}

// followsKeptTable reports whether a store must agree with the rows of a table that isn't rebuilt with it. It would
// disagree if it were rebuilt from only a part of that table's input.
func (c *Change) followsKeptTable(o *manifest.Operator, rebuilt []*manifest.Operator) bool {
	isKept := func(from *manifest.Operator) bool {
		return !slices.Contains(rebuilt, from) || c.followsKeptTable(from, rebuilt)
	}
	return c.new.CanBeFilled(o) && slices.ContainsFunc(c.new.DerivedFrom(o), isKept)
}

// nextVersion returns the version number that an operator needs for FromNow or FromRetained to take effect.
func (c *Change) nextVersion(o *manifest.Operator) int {
	number := o.OwnVersion().Number
	was := c.old.Store(o.Store)
	if was == nil && o.VersionPast == plan.Exactly {
		return number
	}
	if was == nil {
		return number + 1
	}
	for _, deployed := range ownVersions(was) {
		number = max(number, deployed.Number+1)
	}
	return max(number, 2, lastMigration(was)+1)
}
