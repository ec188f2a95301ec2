package deploy

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/shape"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// A feed copies an external source, such as a file, into an input topic. That topic differs from other inputs,
// because an earlier program has already decoded and keyed its records. If that program had no field for the file's
// third column, no rebuild or reset will bring the column back. Only a source with a new name reads the file again,
// and the app's state must then start over too.

// missingField returns a field of the program's records that the format lacks, or "".
func missingField(f manifest.FeedFormat, input *manifest.Topic) string {
	if f.Cleared || input.Reloads {
		return ""
	}
	for _, change := range f.ChangesTo(input.Types) {
		if change.Field != "" && !change.Misreads {
			return change.Field
		}
	}
	return ""
}

// Reread returns the choice to make a source read its input again without counting it twice.
func Reread(source string) Choice {
	edits := []Edit{Manual("give source %q a new name", source), resetOnStart.Edits[0]}
	return Choice{Goal: "read the input again, provided that all of it still exists", Cost: RecomputesData, Edits: edits}
}

// UnreadableFeeds returns a refusal for each feed whose topic has records that the program can't decode. Even
// processed records count, because the next rebuild or reset would read them again and fail.
func UnreadableFeeds(m *manifest.Manifest) (found []Difference) {
	for _, input := range m.Topics {
		var changes []shape.Change
		for _, format := range input.Formats {
			changes = append(changes, format.ChangesTo(input.Types)...)
		}
		if i := slices.IndexFunc(changes, func(change shape.Change) bool { return change.Check == shape.Never }); i >= 0 {
			what := fmt.Sprintf("the program can't read the records that source %q has stored in topic %s: %s", input.Feed, input.Topic, changes[i].Text)
			convert := Manual("keep their types and convert them in a later operator").To("keep these records", KeepsData)
			found = append(found, Refusal(input.Operator, what, convert, Reread(input.Feed)))
		}
	}
	return found
}

// feeds compares the two programs' external sources. It refuses a source that seems to have been renamed, because its
// input would be read twice. It also reports added fields, which will be empty in the records already read.
func (c *comparison) feeds() {
	for i := range c.new.Topics {
		now := &c.new.Topics[i]
		if now.Feed == "" {
			continue
		}
		if was := c.old.SameTopic(*now); was != nil {
			if field := missingField((manifest.FeedFormat{Types: was.Types}), now); field != "" {
				c.add(Safe, now.Operator, "", fmt.Sprintf("field %q will be empty in the records that source %q has already read", field, now.Feed), Reread(now.Feed).String())
			}
		} else if former := c.formerFeed(now); former != "" {
			c.refuse(now.Operator, fmt.Sprintf("source %q replaces source %q, and would repeat any input that both of them read", now.Feed, former),
				Manual("keep the name %q", former).To("continue where the source was", KeepsData), Reread(now.Feed),
				NewEdit(AddDropped, former, 0).If("the new source has none of the old one's input"))
		}
	}
}

// formerFeed returns a removed feed whose records went to the same store or output as those of an added feed, or "".
func (c *comparison) formerFeed(now *manifest.Topic) string {
	if now.Feed == "" || c.old.SameTopic(*now) != nil || c.mode.returns() {
		return ""
	}
	places := placesBehind(c.new, now.Operator)
	for _, was := range c.old.Topics {
		isRemoved := was.Feed != "" && c.new.SameTopic(was) == nil
		if isRemoved && !slices.Contains(c.new.Dropped, was.Feed) && overlaps(placesBehind(c.old, was.Operator), places) {
			return was.Feed
		}
	}
	return ""
}

// feedsBefore returns the feed topics that an operator depends on.
func feedsBefore(m *manifest.Manifest, o *manifest.Operator) (inputs []*manifest.Topic) {
	for _, topic := range slices.Sorted(slices.Values(m.InputsOf(o))) {
		if input := m.Input(topic); input != nil && input.Feed != "" {
			inputs = append(inputs, input)
		}
	}
	return inputs
}

// followsRenamedFeed reports whether an operator depends on a feed that appears to have been renamed.
func (c *comparison) followsRenamedFeed(o *manifest.Operator) bool {
	return slices.ContainsFunc(feedsBefore(c.new, o), func(input *manifest.Topic) bool { return c.formerFeed(input) != "" })
}

// isLoadedTable reports whether an operator holds a table whose rows its feed has already delivered. The feed won't send
// them again, so if the store started empty, it would stay empty.
func (c *comparison) isLoadedTable(o *manifest.Operator) bool {
	return slices.ContainsFunc(c.new.Topics, func(t manifest.Topic) bool { return t.FillsTable && t.Feed == o.Store && c.hasRead(t.Topic) })
}

var reloadTable = Manual("give its source a name that the app has never used").To("load the table again", RecomputesData)

// checkFeedFields checks that the feeds' records have all fields that a changed operator might use.
func (c *comparison) checkFeedFields(o *manifest.Operator) obstacle {
	for _, input := range feedsBefore(c.new, o) {
		for _, format := range input.Formats {
			if field := missingField(format, input); field != "" && !c.computesAsBefore(o, input) {
				return because("source %q has stored its earlier records without field %q", input.Feed, field).or(Reread(input.Feed))
			}
		}
	}
	return obstacle{}
}

// computesAsBefore reports whether a rebuilt store's logic is unchanged. Such a store is rebuilt only along with
// another store, or because it holds a feed's records and their type has changed. Adding a field for future records
// causes this kind of rebuild, which loses nothing.
func (c *comparison) computesAsBefore(o *manifest.Operator, input *manifest.Topic) bool {
	was := c.old.Store(o.Store)
	if was == nil {
		return false
	}
	now := c.new.Store(o.Store)
	holdsRecords := slices.ContainsFunc(now.Types, func(t plan.StoredType) bool { return !t.Key && contains(t, input.Types[0]) })
	return c.whyOutdated(o) == "" || (holdsRecords && !c.hasNewVersion(was, now))
}

// contains reports whether outer includes every struct in inner, as []Order does for Order.
func contains(outer, inner plan.StoredType) bool {
	for name := range inner.Current().Shape.Structs {
		if _, found := outer.Current().Shape.Structs[name]; !found {
			return false
		}
	}
	return true
}
