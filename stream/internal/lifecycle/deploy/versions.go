package deploy

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
)

// Version records a topology.Version declaration that affects a store or an output. The default, version 1, isn't
// recorded.
type Version struct {
	// Of is the operator's store. For a stateless operator it is the kind, such as "filter", because default names change
	// when another operator is added.
	Of     string `json:"of"`
	Number int    `json:"number"`
}

func (o *ManifestOperator) version() Version {
	return Version{cmp.Or(o.Store, o.KindLabel), max(1, o.Version)}
}

// versionsOf returns the operators' versions in sorted order, omitting the default of 1.
func versionsOf(operators []*ManifestOperator) (versions []Version) {
	for _, o := range operators {
		if o.Version > 1 && o.CopyOf == "" {
			versions = append(versions, o.version())
		}
	}
	slices.SortFunc(versions, func(a, b Version) int { return cmp.Or(cmp.Compare(a.Of, b.Of), cmp.Compare(a.Number, b.Number)) })
	return versions
}

// noteVersions derives [ManifestStore.Versions] from the operators.
func (d draft) noteVersions() {
	for i := range d.Stores {
		s := &d.Stores[i]
		s.Versions = versionsOf(d.walk([]string{s.Operator}, d.feeders))
	}
}

// partsOf returns the operators that share o's options. A foreign-key join compiles to several operators, but the user knows
// only one name and declares only one version.
func (d *Description) partsOf(o *ManifestOperator) []*ManifestOperator {
	if o.Store == "" {
		return []*ManifestOperator{o}
	}
	declared := find(d.Stores, o.Store).durableName()
	return slices.DeleteFunc(d.storeOperators(), func(part *ManifestOperator) bool { return find(d.Stores, part.Store).durableName() != declared })
}

// ownVersions returns the versions declared on the store's own operator, as opposed to upstream.
func (s *ManifestStore) ownVersions() []Version {
	return slices.DeleteFunc(slices.Clone(s.Versions), func(v Version) bool { return v.Of != s.Name })
}

// minus returns list without one occurrence of each removed version. Duplicates matter, because two filters can both
// have version 2.
func minus(list []Version, removed ...Version) []Version {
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
func (c *comparison) choosers(o *ManifestOperator, past plan.Past) []*ManifestOperator {
	was := find(c.old.Stores, o.Store)
	return slices.DeleteFunc(c.new.walk([]string{o.Name}, c.new.feeders), func(chooser *ManifestOperator) bool {
		if chooser.VersionPast != past || c.mode.returns() || c.isLeftover(chooser) {
			return true
		}
		if was == nil {
			return !c.new.owns(chooser, o)
		}
		now := find(c.new.Stores, o.Store)
		v := chooser.version()
		isRollback := slices.ContainsFunc(minus(was.Versions, now.Versions...), func(gone Version) bool { return gone.Of == v.Of && gone.Number > v.Number })
		return isRollback || !slices.Contains(minus(now.Versions, was.Versions...), v)
	})
}

// isLeftover reports whether an operator's FromNow or FromRetained option was already in the previous program,
// perhaps under another operator name.
func (c *Change) isLeftover(chooser *ManifestOperator) bool {
	if was := find(c.old.Stores, chooser.Store); was != nil {
		return slices.Contains(was.Versions, chooser.version())
	}
	if c.old.hasPlace("store " + chooser.Store) {
		return false // the deploy that made the choice hasn't created the changelog yet
	}
	isAlike := func(o *ManifestOperator) bool {
		return o.KindLabel == chooser.KindLabel && o.Version == chooser.Version && o.VersionPast == chooser.VersionPast
	}
	return len(c.new.where(isAlike)) <= len(c.old.where(isAlike))
}

// owns reports whether an operator's options apply to a store: the store is its own, or one that it uses as a processor.
func (d *Description) owns(o, store *ManifestOperator) bool {
	return o == store || (store.Role == prop.Store && slices.Contains(o.Inputs, store.Name))
}

// startsFromNow reports whether the user wants an operator's store to start empty.
func (c *comparison) startsFromNow(o *ManifestOperator) bool {
	return slices.ContainsFunc(c.choosers(o, plan.FromNow), func(chooser *ManifestOperator) bool { return c.new.owns(chooser, o) })
}

// hasNewVersion reports whether the version of a store's operator, or of an upstream operator, has changed. An
// upstream change is ignored if the store has a migration, or if the changed operator uses FromNow.
func (c *comparison) hasNewVersion(was, now *ManifestStore) bool {
	if c.isStoreOfPrevious(was) {
		return false
	}
	if c.migrates(was, now) {
		isRollback := c.mode.returns() && !c.old.Previous.WasUndone // the option was meant for older rows than these
		return isRollback || (!slices.Equal(was.ownVersions(), now.ownVersions()) && !c.restatesVersion(now.Name))
	}
	o := find(c.new.Operators, now.Operator)
	added := c.withoutRestated(minus(now.Versions, was.Versions...))
	removed := c.withoutRestated(minus(was.Versions, now.Versions...))
	for _, chooser := range c.choosers(o, plan.FromNow) {
		if c.new.owns(chooser, o) {
			return true
		}
		v := chooser.version()
		added = minus(added, v)
		if i := slices.IndexFunc(removed, func(previous Version) bool { return previous.Of == v.Of }); i >= 0 {
			removed = slices.Delete(removed, i, i+1)
		}
	}
	return len(added) > 0 || len(removed) > 0
}

// followsKeptTable reports whether a store must agree with the rows of a table that isn't rebuilt with it. It would
// disagree if it were rebuilt from only a part of that table's input.
func (c *Change) followsKeptTable(o *ManifestOperator, rebuilt []*ManifestOperator) bool {
	isKept := func(from *ManifestOperator) bool {
		return !slices.Contains(rebuilt, from) || c.followsKeptTable(from, rebuilt)
	}
	return c.new.canBeFilled(o) && slices.ContainsFunc(c.new.derivedFrom(o), isKept)
}

// nextVersion returns the version number that an operator needs for FromNow or FromRetained to take effect.
func (c *Change) nextVersion(o *ManifestOperator) int {
	number := o.version().Number
	was := find(c.old.Stores, o.Store)
	if was == nil && o.VersionPast == plan.Exactly {
		return number
	}
	if was == nil {
		return number + 1
	}
	for _, deployed := range was.ownVersions() {
		number = max(number, deployed.Number+1)
	}
	return max(number, 2, was.lastMigration()+1)
}
