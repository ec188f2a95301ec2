package deploy

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
)

// drops reports whether the program declares a store of an earlier program as dropped.
func (m *Manifest) drops(s *ManifestStore) bool { return slices.Contains(m.Dropped, s.durableName()) }

// removed describes a store that the new program lacks.
func (c *comparison) removed(was *ManifestStore) {
	dropped := c.new.drops(was)
	what := fmt.Sprintf("store %q is not used any more", was.Name)
	if dropped {
		what = fmt.Sprintf("store %q is dropped", was.Name)
	}
	do := ""
	switch {
	case was.Permanent:
		do = fmt.Sprintf("topic %s stays, because it has facts that cannot be computed again", was.Changelog)
	case was.Changelog == "":
	case dropped, was.Layout == plan.IndexFormat:
		do = c.pruneAdvice(was.Changelog)
	default:
		do = fmt.Sprintf("if the operator was renamed, give it Formerly(%q); otherwise %s",
			was.durableName(), c.pruneAdvice(was.Changelog))
	}
	c.add(Orphaned, was.Operator, was.Changelog, what, do)
	c.found[len(c.found)-1].Dropped = dropped
}

// pruneAdvice says how to get rid of a topic that the new program doesn't use.
func (c *comparison) pruneAdvice(topic string) string {
	return fmt.Sprintf("delete topic %s with `leat app prune %s` once you no longer want to roll back", topic, c.new.App)
}

// dropAdvice shows the line of code that gives up a store.
func (s *ManifestStore) dropAdvice() string {
	return fmt.Sprintf("add t.Dropped(%q) to the topology", s.durableName())
}

// replaceAdvice says how to replace an operator whose records wait for a time. The old operator must keep its input
// until it is dropped. If an hourly count lost its input at 12:40, it would emit 40 minutes as the hour's final result.
func (s *ManifestStore) replaceAdvice() string {
	return "keep the old operator unchanged, and run the new one beside it, with a new name and its own output; " +
		"once readers have switched to that output, remove the old operator and " + s.dropAdvice()
}

// startOverAdvice says what to do if the new program can't continue with a store's contents.
func (c *comparison) startOverAdvice(was, now *ManifestStore) string {
	inUse := find(c.old.Stores, was.Name) != nil
	switch {
	case was.Permanent:
		return fmt.Sprintf("undo the change, because topic %s has facts that cannot be computed again", was.Changelog)
	case inUse && was.neverEmpties():
		return was.replaceAdvice()
	}
	advice := fmt.Sprintf("give the new store %s, or stop the app and delete %s, so that the store begins empty",
		c.anotherName(was, now), listOf("topic", c.toDelete(was, now)))
	mayBeRebuilt := inUse && was.isPlain() && now.isPlain() && !c.hasOtherKeys(was, now)
	if mayBeRebuilt && c.whyOutdated(now) == "" {
		return "raise the operator's topology.Version to recompute the store from the input; or " + advice
	}
	return advice
}
