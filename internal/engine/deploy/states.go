package deploy

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/engine/entityinfo"
)

// A table with the states of an entity is right only if one version of the entity's functions has applied all events from the first one. The usual
// ways out of a changed store, a new name or a deleted changelog, begin with the next record, and no migration can tell what the new functions would
// have made of old events. So such a table begins only together with the reading of its events.

// statesTable refuses a table of states that would not be right, and reports whether it has done so.
func (c *comparison) statesTable(now *ManifestStore) bool {
	if !entityinfo.IsStatesFormat(now.Value) {
		return false
	}
	was := find(c.old.Stores, now.Name)
	what := ""
	switch retired := find(c.old.RetiredStores, now.Name); {
	case was != nil && was.Value != now.Value, retired != nil && retired.Value != now.Value:
		what = "has rows from another Version of the entity, from other upgrades of its events, or from a state with other fields"
	case was == nil && retired == nil && slices.ContainsFunc(c.old.Topics, func(t ManifestTopic) bool {
		return t.Role == "source" && slices.Contains(now.Sources, t.Topic) && slices.Contains(c.new.feedOf(now.Operator).topics, t.Topic)
	}):
		what = "is new, and would lack the events that the app has already read"
	default:
		return false
	}
	c.add(Incompatible, now.Operator, "", fmt.Sprintf("the table of states %q %s", now.Name, what),
		fmt.Sprintf("compute it from all events with `leat app reset %s` or --reset, which keep the events; in a projection, add a version instead", c.new.App))
	return true
}
