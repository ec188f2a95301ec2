package deploy

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
)

// Version is a topology.Version above 1 that has gone into a store or an output.
type Version struct {
	// Of is the operator's store. For a stateless operator it is the kind, such as "filter", because default names change
	// when another operator is added.
	Of     string `json:"of"`
	Number int    `json:"number"`
}

func (o *ManifestOperator) version() Version {
	return Version{cmp.Or(o.Store, o.KindLabel), max(1, o.Version)}
}

// versionsOf returns the versions above 1 that some operators have, in sorted order.
func versionsOf(operators []*ManifestOperator) (versions []Version) {
	for _, o := range operators {
		if o.Version > 1 && o.CopyOf == "" {
			versions = append(versions, o.version())
		}
	}
	slices.SortFunc(versions, func(a, b Version) int { return cmp.Or(cmp.Compare(a.Of, b.Of), cmp.Compare(a.Number, b.Number)) })
	return versions
}

// isRaisedFrom reports whether a version is above all earlier ones of the same store or kind.
func (v Version) isRaisedFrom(earlier []Version) bool {
	return v.Number > 1 && !slices.ContainsFunc(earlier, func(was Version) bool { return was.Of == v.Of && was.Number >= v.Number })
}

// choosers returns the operators that have made a choice for an operator's store or output in this deploy. A choice
// counts only along with a raised version or a new store, so a line that stays in the program has no further effect.
func (c *comparison) choosers(o *ManifestOperator, past plan.Past) []*ManifestOperator {
	was := find(c.old.Stores, o.Store)
	return slices.DeleteFunc(c.new.walk([]string{o.Name}, c.new.feeders), func(chooser *ManifestOperator) bool {
		if chooser.VersionPast != past {
			return true
		}
		if was != nil {
			return !chooser.version().isRaisedFrom(was.Versions)
		}
		return !c.new.owns(chooser, o)
	})
}

// owns reports whether an operator's options apply to a store: the store is its own, or one that it uses as a processor.
func (m *Manifest) owns(o, store *ManifestOperator) bool {
	return o == store || (store.Role == prop.Store && slices.Contains(o.Inputs, store.Name))
}

// startsFromNow reports whether the user wants an operator's store to start empty.
func (c *comparison) startsFromNow(o *ManifestOperator) bool {
	return slices.ContainsFunc(c.choosers(o, plan.FromNow), func(chooser *ManifestOperator) bool { return c.new.owns(chooser, o) })
}

// hasNewVersion reports whether a version of a store's operator, or of one upstream, asks for a rebuild.
func (c *comparison) hasNewVersion(was, now *ManifestStore) bool {
	o := find(c.new.Operators, now.Operator)
	isIrrelevant := func(v Version) bool {
		if v.Of == now.Name {
			return false
		}
		appliesFromNow := slices.ContainsFunc(c.choosers(o, plan.FromNow), func(chooser *ManifestOperator) bool {
			return chooser.version().Of == v.Of && !c.new.owns(chooser, o)
		})
		return appliesFromNow || migrates(was.Types, now.Types)
	}
	before := slices.DeleteFunc(slices.Clone(was.Versions), isIrrelevant)
	after := slices.DeleteFunc(slices.Clone(now.Versions), isIrrelevant)
	return !slices.Equal(before, after)
}

// nextVersion returns the number that an operator needs in order to make a choice.
func (c *comparison) nextVersion(o *ManifestOperator) int {
	next := o.version()
	if was := find(c.old.Stores, o.Store); was != nil {
		for !next.isRaisedFrom(was.Versions) {
			next.Number++
		}
	}
	return next.Number
}
