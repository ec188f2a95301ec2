package deploy

import (
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// dropsStore reports whether the program declares a store of an earlier program as dropped.
func dropsStore(m *manifest.Manifest, s *manifest.Store) bool {
	return slices.Contains(m.Dropped, durableName(s))
}

// durableName returns the name by which the program refers to a store: its operator's name, or the name given to
// Formerly.
func durableName(s *manifest.Store) string { return strings.TrimSuffix(s.Name, s.Suffix) }

// removed describes a store that the new program lacks. If the state is irreplaceable, it refuses the deploy unless
// the program declares the store as dropped.
func (c *comparison) removed(was *manifest.Store) {
	var leftover string
	if was.Permanent {
		leftover = fmt.Sprintf("topic %s stays, because its contents cannot be recomputed", was.Changelog)
	} else if was.Changelog != "" {
		leftover = c.pruneAdvice(was.Changelog)
	}
	d := c.addForStore(Orphaned, was, "removed", leftover)
	d.Topics = manifest.TopicsOf([]manifest.WaitingPlace{{Topic: was.Changelog}})
	isSetAside := c.setsAside(manifest.WaitingPlace{Store: was})
	d.Dropped = isSetAside || dropsStore(c.new, was)
	o := c.old.Operator(was.Operator)
	if o == nil || o.Store != was.Name {
		return
	}
	why := c.whyIrreplaceable(o)
	if isSetAside {
		leftover = "its state is set aside until `leat app prune`"
	}
	c.decisions[was.Name] = &Decision{Action: Drop, Store: was.Name, Why: clauses("removed", leftover)}
	if why != "" {
		why = "couldn't be rebuilt later, because " + why
	} else if was.Holds == prop.HoldsNothing && c.isRestartedJoin(was) {
		why = "the join that replaces it starts empty, and would miss the pairs that straddle the deploy"
	}
	if why != "" && !d.Dropped {
		d = c.refuseStore(was, "it was removed, but "+why, keepName(was), dropEdit(was).To("give up the state", LosesAllData))
		d.Reason = Removed
		d.leftovers = []manifest.WaitingPlace{{Operator: was.Operator, Topic: was.Changelog, Store: was}}
	}
}

// whyIrreplaceable explains why a later program couldn't rebuild a removed store, or returns "" if it could.
// [Difference.Loses] handles the records waiting in the store.
func (c *comparison) whyIrreplaceable(o *manifest.Operator) string {
	// An entity's stores come back with the entity, because nothing deletes their topics.
	isEntity := len(c.old.Where(func(user *manifest.Operator) bool { return c.old.IsEntity(user) && c.old.Owns(user, o) })) > 0
	if o.OnlyHolds() || o.CopyOf != "" || c.old.CanBeFilled(o) || isEntity || c.old.Store(o.Store).Changelog == "" {
		return ""
	}
	// Suppose that a table's Max becomes a Count. The decision about the store of results then covers its former helper, too.
	if helper := c.old.Store(o.Store); o.Emits == prop.Changes && helper.Suffix != "" && c.new.Store(durableName(helper)) != nil {
		return ""
	}
	previous := &comparison{Change: NewChange(c.old, c.old), history: c.history}
	return previous.obstacleFor([]*manifest.Operator{o}).why
}

// pruneAdvice says how to get rid of a topic that the new program doesn't use.
func (c *Change) pruneAdvice(topic string) string {
	return fmt.Sprintf("delete topic %s with `leat app prune %s` once you no longer want to roll back", topic, c.new.App)
}

// dropEdit returns the edit that gives up a store.
func dropEdit(s *manifest.Store) Edit { return NewEdit(AddDropped, durableName(s), 0) }

// keepName returns the choice for a store that only seems to have been removed.
func keepName(s *manifest.Store) Choice {
	return NewEdit(AddFormerly, durableName(s), 0).If("the operator was renamed")
}

// replaceWithoutGap returns the choice to replace an operator whose records wait for a time. The old operator must keep its input
// until it is dropped. If an hourly count lost its input at 12:40, it would emit 40 minutes as the hour's final result.
func replaceWithoutGap(s *manifest.Store) Choice {
	return Manual("keep the old operator unchanged, and run the new one beside it, with a new name and its own output; "+
		"once readers have switched to that output, remove the old operator and %v", dropEdit(s)).To("replace the operator without a gap", KeepsData)
}
