package deploy

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/shape"
)

// A feed copies an external source, such as a file, into an input topic. That topic differs from other inputs,
// because an earlier program has already decoded and keyed its records. If that program had no field for the file's
// third column, no rebuild or reset will bring the column back. Only a source with a new name reads the file again,
// and the app's state must then start over too.

// FeedFormat describes some of the records in a feed's topic. The feed stores its formats with its position, because a reset
// forgets the program but keeps the records.
type FeedFormat struct {
	Types []plan.StoredType `json:"types"`
	// ReplacedAt is when the feed began to write another format, in Unix milliseconds, or 0 if it hasn't.
	ReplacedAt int64 `json:"replaced_at,omitempty"`
	// Cleared is set if all of a table's rows with this format have been deleted. A rebuild may still have to decode them.
	Cleared bool `json:"cleared,omitempty"`
}

// Is reports whether the format has exactly these types.
func (f FeedFormat) Is(types []plan.StoredType) bool { return len(f.changesTo(types)) == 0 }

// changesTo compares the format with a program's types. A change has the check [shape.Never] if the program can't use the records.
func (f FeedFormat) changesTo(types []plan.StoredType) (changes []shape.Change) {
	for i := range min(len(f.Types), len(types)) {
		was := f.Types[i].Current()
		now := types[i].Current()
		if encoding(was.Serde) != encoding(now.Serde) {
			text := fmt.Sprintf("the serde of the %s changed from %s to %s", types[i].Role, was.Serde, now.Serde)
			changes = append(changes, shape.Change{Text: text, Check: shape.Never})
			continue
		}
		for _, change := range shape.Compare(was.Shape, now.Shape, false) {
			if types[i].Key { // a key's bytes decide its partition and its row
				change.Text = "in the keys, " + change.Text
				change.Check = shape.Never
			}
			changes = append(changes, change)
		}
	}
	return changes
}

// missingField returns a field of the program's records that the format lacks, or "".
func (f FeedFormat) missingField(input *ManifestTopic) string {
	if f.Cleared || input.Reloads {
		return ""
	}
	for _, change := range f.changesTo(input.Types) {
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
func (d *Description) UnreadableFeeds() (found []Difference) {
	for _, input := range d.Topics {
		var changes []shape.Change
		for _, format := range input.Formats {
			changes = append(changes, format.changesTo(input.Types)...)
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
		if was := c.old.topic(*now); was != nil {
			if field := (FeedFormat{Types: was.Types}).missingField(now); field != "" {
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
func (c *comparison) formerFeed(now *ManifestTopic) string {
	if now.Feed == "" || c.old.topic(*now) != nil || c.mode.returns() {
		return ""
	}
	places := c.new.placesBehind(now.Operator)
	for _, was := range c.old.Topics {
		isRemoved := was.Feed != "" && c.new.topic(was) == nil
		if isRemoved && !slices.Contains(c.new.Dropped, was.Feed) && overlaps(c.old.placesBehind(was.Operator), places) {
			return was.Feed
		}
	}
	return ""
}

// feedsBefore returns the feed topics that an operator depends on.
func (d *Description) feedsBefore(o *ManifestOperator) (inputs []*ManifestTopic) {
	for _, topic := range slices.Sorted(slices.Values(d.inputsOf(o))) {
		if input := d.Input(topic); input != nil && input.Feed != "" {
			inputs = append(inputs, input)
		}
	}
	return inputs
}

// followsRenamedFeed reports whether an operator depends on a feed that appears to have been renamed.
func (c *comparison) followsRenamedFeed(o *ManifestOperator) bool {
	return slices.ContainsFunc(c.new.feedsBefore(o), func(input *ManifestTopic) bool { return c.formerFeed(input) != "" })
}

// isLoadedTable reports whether an operator holds a table whose rows its feed has already delivered. The feed won't send
// them again, so if the store started empty, it would stay empty.
func (c *comparison) isLoadedTable(o *ManifestOperator) bool {
	return slices.ContainsFunc(c.new.Topics, func(t ManifestTopic) bool { return t.FillsTable && t.Feed == o.Store && c.hasRead(t.Topic) })
}

var reloadTable = Manual("give its source a name that the app has never used").To("load the table again", RecomputesData)

// checkFeedFields checks that the feeds' records have all fields that a changed operator might use.
func (c *comparison) checkFeedFields(o *ManifestOperator) obstacle {
	for _, input := range c.new.feedsBefore(o) {
		for _, format := range input.Formats {
			if field := format.missingField(input); field != "" && !c.computesAsBefore(o, input) {
				return because("source %q has stored its earlier records without field %q", input.Feed, field).or(Reread(input.Feed))
			}
		}
	}
	return obstacle{}
}

// computesAsBefore reports whether a rebuilt store's logic is unchanged. Such a store is rebuilt only along with
// another store, or because it holds a feed's records and their type has changed. Adding a field for future records
// causes this kind of rebuild, which loses nothing.
func (c *comparison) computesAsBefore(o *ManifestOperator, input *ManifestTopic) bool {
	was := find(c.old.Stores, o.Store)
	if was == nil {
		return false
	}
	now := find(c.new.Stores, o.Store)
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
