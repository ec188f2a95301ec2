package deploy

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// This file compares two definitions of a store. Here, Incompatible only means that the store can't be kept as it is,
// and the choices say how it could be kept. decide.go chooses what happens then.

// redefinition returns the first change after which a store can't be kept.
func (c *comparison) redefinition(was, now *manifest.Store) (Difference, bool) {
	d := findFunc(c.storeChanges(was, now), func(d Difference) bool { return d.Class == Incompatible })
	return *cmp.Or(d, &Difference{}), d != nil
}

// storeChanges returns all differences between two definitions of a store, the most fundamental one first.
func (c *comparison) storeChanges(was, now *manifest.Store) []Difference {
	changes := &comparison{Change: c.Change}
	changed := func(class Class, what string, a, b any, do string) {
		changes.changed(class, now.Operator, "", what, a, b, do)
	}
	o := c.new.Operator(now.Operator)

	changed(Safe, "the operator's name", was.Operator, now.Operator, "")
	isJoin := areJoins(was, now) // see joins.go
	hasSameLayout := was.Layout == now.Layout || isJoin
	if hasSameLayout && (was.Fold == now.Fold || c.migrates(was, now)) {
		changed(Safe, "the operator", was.KindLabel, now.KindLabel, "")
	} else if hasSameLayout {
		changes.refuse(now.Operator, fmt.Sprintf("the operator changed from %s to %s", was.KindLabel, now.KindLabel), migrationChoice(was))
	} else {
		changed(Incompatible, "the operator", was.KindLabel, now.KindLabel, "")
	}
	if isJoin {
		changed(Safe, "the window", was.Windows.String(), now.Windows.String(), "")
		changes.joins(was, now)
	} else {
		changed(Incompatible, "the window", was.Windows.String(), now.Windows.String(), "")
		changed(Incompatible, "the layout", was.Layout, now.Layout, "")
	}
	changed(Incompatible, "the kind", was.Kind, now.Kind, "")
	if entityinfo.IsStatesFormat(now.Value) && was.Value != now.Value {
		changes.add(Incompatible, now.Operator, "", "its entity's state type, Version or upgrades have changed", "")
	}
	changes.inputs(was, now)
	if topic := c.partlySkippedInput(was, now); topic != "" {
		changes.refuse(now.Operator, "it lacks the earlier records of topic "+topic+", in which the app resumes", migrationChoice(was))
	}
	if crossed := c.checkTableSides(was, now); crossed.why != "" {
		changes.refuse(now.Operator, crossed.why, crossed.choices()...)
	}
	if topic := c.repartitionedInput(was); topic != "" {
		changes.add(Incompatible, now.Operator, "", "PartitionedBy moves the keys of topic "+topic+" to other partitions", "")
	}
	// The values in a queue, a join or a Permanent store aren't computed from the input, so zero is right for a field that is added.
	takesNewFields := o.OnlyHolds() || isJoin || !now.IsReplaceable()
	typeComparison{differenceList: &changes.differenceList, operator: now.Operator, takesNewFields: takesNewFields, dropsFields: isJoin, nextMigration: nextMigration(was)}.
		compare(c.storedContents(was, now), storeContents(now))

	a, b := was.Windows, now.Windows
	if isJoin {
		changed(Safe, "the grace", duration(a.GraceMS), duration(b.GraceMS), "")
	} else if a != nil && b != nil {
		emission := Safe
		if a.OnClose || areSessions(a) { // a growing session deletes its earlier row, but only if it emits updates
			emission = Incompatible
		}
		changed(emission, "emission on close", a.OnClose, b.OnClose, "")
		changed(Safe, "the idle time", duration(a.IdleMS), duration(b.IdleMS), "")
		changed(Safe, "the grace", duration(a.GraceMS), duration(b.GraceMS), "it applies to the windows that are still open")
		changed(Safe, "the retention", duration(was.RetentionMS), duration(now.RetentionMS), "")
	}
	if now.IsVersioned() {
		changed(Safe, "the history", duration(was.RetentionMS), duration(now.RetentionMS), "versions that have been deleted won't return")
	}
	if was.WaitMS > 0 { // otherwise the previous wait may be unknown
		changed(Safe, "the wait", duration(was.WaitMS), duration(now.WaitMS), "")
	}
	changed(Safe, "the time-to-live", was.TTL, now.TTL, "this also applies to existing rows")
	if !was.IsReplaceable() || !now.IsReplaceable() {
		changed(Incompatible, "its changelog", cmp.Or(was.Changelog, "none"), cmp.Or(now.Changelog, "none"), "")
	}
	return changes.found
}

// migrationChoice returns the choice to keep a store's state with a Migrate option.
func migrationChoice(s *manifest.Store) Choice {
	return NewEdit(AddMigration, s.Operator, nextMigration(s)).Keeping()
}

// hasUsersValues reports whether a store's values have a type that a program can name, as a migration must.
func hasUsersValues(s *manifest.Store) bool {
	return slices.ContainsFunc(valueTypes(s), func(t plan.StoredType) bool { return t.Current().Serde != plan.TotalFormat })
}

// inputs compares a store's previous and new inputs. By adding a migration, the user asserts that the state is valid
// for the new inputs.
func (c *comparison) inputs(was, now *manifest.Store) {
	o := c.new.Operator(now.Operator)
	redefined := func(what string, choices ...Choice) { c.refuse(now.Operator, what, choices...) }
	isVouchedFor := c.migrates(was, now)
	before, after := feedsOf(c.old, was), feedsOf(c.new, now)
	for i := range min(len(before), len(after)) {
		a := before[i]
		b := after[i]
		part := "its input"
		if len(after) > 1 {
			part = fmt.Sprintf("its input %d", i+1)
		}
		// A topic that is new to the app will be read from its start, so the store misses nothing.
		gainsReadTopic := slices.ContainsFunc(b.topics, func(topic string) bool { return !slices.Contains(a.topics, topic) && c.hasRead(topic) })
		keepsTopic := overlaps(a.topics, b.topics)
		missesRecords := gainsReadTopic && !o.OnlyHolds() && now.IsReplaceable()
		switchesTopics := !keepsTopic && a.topics != nil && b.topics != nil
		topicsDiffer := missesRecords || switchesTopics
		keysDiffer := a.keys != b.keys && a.keys != "" && b.keys != "" && o.State != prop.Queue
		areTables := a.tables != nil && b.tables != nil
		from := fmt.Sprintf("%s came from %s, and now comes from %s", part, listOf("topic", a.topics), listOf("topic", b.topics))
		switch {
		case areTables && !slices.Equal(a.tables, b.tables):
			redefined(fmt.Sprintf("%s used to be the rows of %s, but is now %s", part, listOf("store", a.tables), listOf("store", b.tables)),
				Manual("undo that or give it Formerly").If("a table was renamed"))
		case areTables && a.rows != b.rows && len(c.new.DerivedFrom(o)) > 0:
			redefined(fmt.Sprintf("%s used to be the rows of %s, but is now %s", part, a.rows, b.rows))
		case areTables: // changes are reported for the upstream tables themselves
		case topicsDiffer && !isVouchedFor:
			redefined(from, migrationChoice(was))
		case keysDiffer && !isVouchedFor:
			redefined(fmt.Sprintf("it holds %s, but would now receive %s", a.keys, b.keys),
				Manual("give it Formerly").If("a GroupBy was renamed"), migrationChoice(was))
		case !slices.Equal(a.topics, b.topics):
			c.add(Safe, now.Operator, "", from, "")
		}
	}
}

// partlySkippedInput returns a topic that the deploy brings back partway through, and of which the store includes nothing.
// That happens if the store was reset or replaced while the topic was away. It returns "" if there is no such topic.
func (c *comparison) partlySkippedInput(was, now *manifest.Store) string {
	o := c.new.Operator(now.Operator)
	isInUse := c.old.Store(was.Name) != nil
	if !isInUse || o.OnlyHolds() || !now.IsReplaceable() || was.IsIndex() || c.migrates(was, now) {
		return ""
	}
	for _, topic := range c.new.InputsFeeding(o) {
		isAway := c.old.Input(topic) == nil
		isOfTopic := func(in manifest.Input) bool { return in.Topic == topic }
		if isAway && c.resumesMidway(topic) && !slices.ContainsFunc(c.old.Entry(manifest.StorePlace(was.Name)).Inputs, isOfTopic) {
			return topic
		}
	}
	return ""
}

// checkTableSides applies [checkSides] to a table that holds its input's latest records.
func (c *Change) checkTableSides(was, now *manifest.Store) obstacle {
	before := c.old.Operator(was.Operator)
	after := c.new.Operator(now.Operator)
	if before == nil || after.Past != prop.LatestRow || c.new.CanBeFilled(after) || after.CopyOf != "" {
		return obstacle{}
	}
	return checkSides(functionsAround(c.old, before), functionsAround(c.new, after))
}

// functionsAround lists the functions upstream of a table, and those that transform its rows downstream.
func functionsAround(m *manifest.Manifest, table *manifest.Operator) sides {
	p := passage{m, []*manifest.Operator{table}}
	endsTable := func(o *manifest.Operator) bool {
		return o != table && (!o.IsFunction() || !o.PassesRows() || o.Emits == prop.Updates)
	}
	return p.sidesOf(append(m.Walk(table.Senders(), (*manifest.Operator).Senders), slices.DeleteFunc(p.reachedUntil(endsTable), endsTable)...))
}

// repartitionedInput returns an input topic that used to feed a store directly, but that the new program repartitions
// because of PartitionedBy. The keys would then no longer match the store's partitions, unless the producers have
// always placed them as a repartition does. It returns "" if there is no such topic.
func (c *Change) repartitionedInput(store *manifest.Store) string {
	for _, input := range c.new.Topics {
		was := c.old.SameTopic(input)
		gainsPartitioner := was != nil && was.Partitioner == record.KafkaHash && input.Partitioner != record.KafkaHash
		if gainsPartitioner && !was.UsesMurmur2 && readsDirectly(c.old, store.Operator, input.Topic) {
			return input.Topic
		}
	}
	return ""
}

// movesKeys reports whether a key can be in different partitions of an earlier store and a current one.
func (c *Change) movesKeys(was, now *manifest.Store) bool {
	return was.Partitions != now.Partitions || c.repartitionedInput(was) != ""
}

// readsDirectly reports whether records of a topic reach an operator without a repartition.
func readsDirectly(m *manifest.Manifest, operator, topic string) bool {
	inSameTask := m.WalkUntil([]string{operator}, m.Dependencies, func(o *manifest.Operator) bool { return o.Role == prop.Repartition })
	return slices.Contains(manifest.SourceTopics(inSameTask), topic)
}
