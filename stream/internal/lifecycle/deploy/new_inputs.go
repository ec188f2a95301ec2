package deploy

import (
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Suppose that a deploy joins the orders with a table of regions, from a topic that the app has never read. The rebuild can't
// follow the app there, so it reads the topic to its end, and the app continues where the rebuild has stopped.
//
// That is only right if the app doesn't need the earlier records itself. So a new input must feed nothing but tables that the
// rebuild fills. It then also does no harm if the offsets get lost, as in a move to another cluster before the first commit:
// reading the topic again leads to the same rows.
//
// If the deploy is undone, and repeated two days later, the app still has offsets in the regions. A rebuild that stopped there
// would join two days of orders with outdated rows. So an input that returns counts as new too, if it meets the same condition.

// isNewInput reports whether a rebuild would have to read one of the new program's inputs on behalf of the app.
func (c *comparison) isNewInput(topic string) bool {
	if !c.isReturningInput(topic) {
		return c.isUnreadInput(topic)
	}
	wasRescaled := func(commit checkpoint.Commit) bool { return commit.Checkpoint.Input.Split.To > 0 }
	isAdded := func(table *manifest.Operator) bool { return c.old.Store(table.Store) == nil }
	return c.feedsOnlyTables(topic, isAdded) && !slices.ContainsFunc(c.history.Commits[topic], wasRescaled)
}

// isUnreadInput reports whether the app would read one of the new program's inputs from its start.
func (c *comparison) isUnreadInput(topic string) bool {
	return c.old.Input(topic) == nil && !c.resumesMidway(topic)
}

// isReturningInput reports whether the deploy adds an input in which an earlier program has left offsets.
func (c *comparison) isReturningInput(topic string) bool {
	return c.old.IsRecorded() && c.old.Input(topic) == nil && c.new.Input(topic) != nil && c.resumesMidway(topic)
}

// feedsOnlyTables reports whether an input's records are needed for nothing but the latest rows of the accepted tables.
func (c *Change) feedsOnlyTables(topic string, accepts func(table *manifest.Operator) bool) bool {
	needsRecords := func(o *manifest.Operator) bool {
		if o.Store == "" {
			return o.Role == prop.Sink
		}
		return o.Past != prop.LatestRow || !accepts(o)
	}
	input := c.new.Input(topic)
	isOwnOutput := c.new.HasPlace(manifest.TopicPlace(topic)) && !c.old.HasPlace(manifest.TopicPlace(topic))
	hasEvents := (input.Feed != "" && !input.FillsTable) || c.new.ReadsEvents(topic)
	isPlain := input.DisorderMS == 0 && !hasEvents && !isOwnOutput
	return isPlain && !slices.ContainsFunc(c.new.WithStores(c.new.Reached(input.Operator, (*manifest.Operator).HasState)), needsRecords)
}

// checkNewInput checks that the rebuild can read a source's topic on behalf of the app, if that is necessary. replayed lists the
// operators that the rebuild runs.
func (c *comparison) checkNewInput(source *manifest.Operator, rebuilt, replayed []*manifest.Operator) obstacle {
	isFilled := func(table *manifest.Operator) bool { return slices.Contains(rebuilt, table) || c.isRecomputed(table) }
	isNew := c.isNewInput(source.Topic)
	withholdsRecords := isNew && !c.feedsOnlyTables(source.Topic, isFilled)
	joinsOutdatedRows := !isNew && c.isReturningInput(source.Topic) && isLookedUp(c.new, source, replayed)
	if withholdsRecords || joinsOutdatedRows {
		return because("the previous program didn't read topic %s", source.Topic)
	}
	return obstacle{}
}

// reloadedTables returns the re-added tables among some operators that will be rebuilt from their new inputs unless they catch up.
func (c *comparison) reloadedTables(operators []*manifest.Operator) (tables []*manifest.Operator) {
	for _, o := range operators {
		isAddedTable := o.Store != "" && o.Past == prop.LatestRow && c.old.Store(o.Store) == nil
		if !isAddedTable || !c.needsReplay(o) {
			continue
		}
		if together := c.rebuiltWith(o); len(together) == 1 && c.obstacleFor(together).why == "" {
			tables = append(tables, o)
		}
	}
	return tables
}

// lossesOfReadInputs returns the losses that can make a rebuilt store worse than the present one. No store in use includes the
// records that a new input has lost. But if the input returns, its retired table may have rows that retention has deleted.
func (c *comparison) lossesOfReadInputs() map[string]Loss {
	losses := maps.Clone(c.history.Losses)
	for topic, loss := range losses {
		if c.isNewInput(topic) {
			losses[topic] = Loss{Beginning: loss.Beginning && c.isReturningInput(topic)}
		}
	}
	return losses
}

// isNewSnapshot reports whether a topic belongs to a new source of a table, whose rows precede all other input anyway.
func (c *comparison) isNewSnapshot(topic string) bool {
	return c.isUnreadInput(topic) && c.new.Input(topic).FillsTable
}

// continuePreloads keeps the earlier preloads until the app's own offsets have replaced them.
func (s *Succession) continuePreloads() {
	for topic, p := range s.old.Preloads {
		input := s.new.Input(topic)
		if input != nil && input.ID == p.TopicID && s.commits.isBehind(topic, p.Offsets) {
			s.new.Preloads = merged(s.new.Preloads, map[string]manifest.Preload{topic: p})
		}
	}
}
