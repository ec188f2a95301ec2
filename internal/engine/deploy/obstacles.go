package deploy

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/state"
)

// obstacle returns a clause that says why the stores of some operators can't be rebuilt exactly, or "" if they can.
func (c *comparison) obstacle(rebuilt []*ManifestOperator) string {
	var names []string
	for _, o := range rebuilt {
		names = append(names, o.Name)
	}
	var found []string
	for _, o := range c.new.walk(names, c.new.dependencies) {
		found = append(found, c.new.whyNotReplayable(o), c.whyUnordered(o), c.whyNotReproducible(o, slices.Contains(rebuilt, o)))
		if o.Role == prop.Source {
			found = append(found, c.whyNotRereadable(o.Topic))
		}
	}
	for _, o := range rebuilt {
		found = append(found, c.whyNotAdoptable(o))
	}
	for _, gap := range c.new.Gaps(c.history.Losses) {
		if slices.Contains(names, gap.Operator) {
			found = append(found, gap.Why)
		}
	}
	return cmp.Or(found...)
}

// whyNotReplayable checks that an operator's results depend on nothing but its input records.
func (m *Manifest) whyNotReplayable(o *ManifestOperator) string {
	s := find(m.Stores, o.Store)
	switch {
	case s != nil && (s.Permanent || s.Changelog == ""):
		return fmt.Sprintf("store %q holds facts that don't come from the input", s.Name)
	case o.Calls == prop.ForAnswers:
		return fmt.Sprintf("operator %q would repeat its calls", o.Name)
	case o.Calls == prop.GlobalLookup:
		return fmt.Sprintf("operator %q looks up a global table, whose past rows are unknown", o.Name)
	case o.Clock != prop.NoClock || o.HasTimers():
		return fmt.Sprintf("operator %q uses timers or the clock", o.Name)
	case o.Time != prop.Timeless, o.Holds != prop.HoldsNothing, s != nil && !s.isPlain():
		return fmt.Sprintf("operator %q has windows or rows that expire, which Leat can't rebuild", o.Name)
	}
	return ""
}

// isPlain reports whether a store has one row for each key, and no waiting records.
func (s *ManifestStore) isPlain() bool {
	return s.Kind == state.KeyValue.String() && s.Holds == prop.HoldsNothing
}

// whyNotReproducible checks that the present inputs account for what an operator's existing store holds.
//
// A store that isn't adopted must also match its scratch copy. Suppose that a count was added late and holds 5, while
// the whole input gives 100. A rebuilt sum of such counts would include 100, and would drop by 94 at the next update.
func (c *comparison) whyNotReproducible(o *ManifestOperator, isAdopted bool) string {
	was := find(c.old.Stores, o.Store)
	if was == nil {
		return ""
	}
	if former := c.new.formerInputs(o, c.old); len(former) > 0 {
		return fmt.Sprintf("store %q includes records of the removed or recreated %s", was.Name, listOf("topic", former))
	}
	start := find(c.old.Starts, "store "+was.Name)
	beganLate := start != nil && start.Time != plan.NoTime && len(c.new.derivedFrom(o)) == 0
	if beganLate && !isAdopted && c.whyOutdated(find(c.new.Stores, o.Store)) == "" {
		return fmt.Sprintf("store %q was added later and lacks the earlier records, so it would need a new Version too", was.Name)
	}
	return ""
}

// formerInputs returns [ManifestStore.FormerInputs] for an operator's store after a deploy from old to m.
func (m *Manifest) formerInputs(o *ManifestOperator, old *Manifest) []string {
	was := old.anyStore(o.Store)
	if was == nil {
		return nil
	}
	former := slices.Clone(was.FormerInputs)
	before := find(old.Operators, was.Operator)
	if before == nil || before.Store != was.Name { // the store was retired
		return former
	}
	present := m.inputsFeeding(o)
	for _, topic := range old.inputsFeeding(before) {
		if !slices.Contains(present, topic) || m.isRecreated(topic, old) {
			former = append(former, topic)
		}
	}
	slices.Sort(former)
	return slices.Compact(former)
}

// isRecreated reports whether an input is known to have a different ID than in an earlier manifest.
func (m *Manifest) isRecreated(topic string, old *Manifest) bool {
	input := ManifestTopic{Topic: topic, Role: "source"}
	was := cmp.Or(old.topic(input), &input).ID
	now := cmp.Or(m.topic(input), &input).ID
	return was != "" && now != "" && was != now
}

// whyUnordered checks that the previous program stops at a point from which an operator can continue in order.
//
// Suppose that a Count becomes an Aggregate. The Count didn't need order, so it may stop with one partition at 12:40
// and another at 12:05. The rebuilt Aggregate would then receive 12:06 after 12:40. If the previous program has merged
// the same topics in order, that can't happen.
func (c *comparison) whyUnordered(o *ManifestOperator) string {
	topics := c.new.topicsNeededBy(o)
	followsTables := o.passesRows() || len(c.new.derivedFrom(o)) > 0 // their final rows are right in any order
	if o.Order != prop.TimeOrder || len(topics) < 2 || followsTables {
		return ""
	}
	for i := range c.old.Operators {
		was := &c.old.Operators[i]
		if was.Order == prop.TimeOrder && !lacks(c.old.topicsNeededBy(was), topics) {
			return ""
		}
	}
	return fmt.Sprintf("operator %q needs %s in time order, which the previous program didn't keep", o.Name, listOf("topic", topics))
}

// topicsNeededBy returns the inputs and repartition topics upstream of an operator, including those of its lookups.
func (m *Manifest) topicsNeededBy(o *ManifestOperator) (topics []string) {
	for _, from := range m.walk(o.Inputs, m.dependencies) {
		if topic := m.topicOf(*from); topic != "" {
			topics = append(topics, topic)
		}
	}
	return topics
}

// whyNotRereadable checks that an input's records below the committed offsets are the ones that the app has processed,
// and that they would reach the same tasks.
func (c *comparison) whyNotRereadable(topic string) string {
	was := c.old.topic(ManifestTopic{Topic: topic, Role: "source"})
	now := c.new.topic(ManifestTopic{Topic: topic, Role: "source"})
	switch {
	case was == nil:
		return fmt.Sprintf("the previous program didn't read topic %s", topic)
	case now.SkipsByClock:
		return fmt.Sprintf("topic %s is read with StartLatest or MaxAhead, so its records count depending on the clock", topic)
	}
	for _, commit := range c.history.Commits[topic] {
		input := commit.Checkpoint.Input
		if input.Split.From > 0 {
			return fmt.Sprintf("a rescale has left the older records of topic %s in other partitions than their keys", topic)
		}
		if input.Unsorted != nil && (c.history.Running || input.Sorter != nil) {
			return fmt.Sprintf("the app sorts topic %s, so the previous program must first be stopped and run with --until-end", topic)
		}
	}
	return ""
}

// whyNotAdoptable checks that the app can switch to an operator's rebuilt store, and can correct the store's outputs.
func (c *comparison) whyNotAdoptable(o *ManifestOperator) string {
	now := find(c.new.Stores, o.Store)
	for _, t := range slices.Concat(c.new.Topics, c.new.Repartitions) {
		if slices.Contains(now.Sources, t.Topic) && t.Partitions != now.Partitions {
			return fmt.Sprintf("the tasks of store %q read topics with different partition counts", now.Name)
		}
	}
	was := c.old.anyStore(o.Store)
	if was == nil {
		return ""
	}
	outputs := c.new.outputsOf(o)
	written := slices.DeleteFunc(outputs.tables, func(sink *ManifestOperator) bool { return !c.old.hasPlace(c.new.place(sink)) })
	switch {
	case was.Permanent || !was.isPlain():
		return fmt.Sprintf("the previous store %q is Permanent, or has windows or waiting records", was.Name)
	case was.Partitions != now.Partitions:
		return fmt.Sprintf("store %q has a different partition count now", now.Name)
	case outputs.viaRepartition:
		return fmt.Sprintf("the rows of store %q reach an output through a repartition, so the output can't be corrected", now.Name)
	case len(written) > 0 && c.hasOtherKeys(was, now):
		return fmt.Sprintf("its key type has changed, so it needs a new output instead of %s", c.new.describeOutputs(written))
	}
	return ""
}

// hasOtherKeys reports whether a program can't read a store's previous keys.
func (c *comparison) hasOtherKeys(was, now *ManifestStore) bool {
	keysOf := func(s *ManifestStore) contents {
		keys := contents{key: s.Key}
		for _, t := range s.Types {
			if t.Key {
				keys.types = append(keys.types, t)
			}
		}
		return keys
	}
	return len(c.typeDifferences(keysOf(was), keysOf(now))) > 0
}
