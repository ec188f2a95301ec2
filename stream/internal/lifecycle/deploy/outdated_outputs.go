package deploy

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/shape"
)

// An output can be outdated although its table is unchanged: it has a new column, was recreated or redirected, or was
// removed for a while. This file finds such outputs.

func (d *Description) sinks() []*ManifestOperator {
	return d.where(func(o *ManifestOperator) bool { return o.Role == prop.Sink })
}

// sinksOf returns the operators that write an output.
func (d *Description) sinksOf(place string) []*ManifestOperator {
	return slices.DeleteFunc(d.sinks(), func(sink *ManifestOperator) bool { return d.place(sink) != place })
}

// writtenTopic describes the topic that a sink operator writes. The result is empty if the topic was deleted.
func (d *Description) writtenTopic(sink *ManifestOperator) *ManifestTopic {
	name := d.topicOf(*sink)
	return cmp.Or(find(d.Repartitions, name), d.Output(name), &ManifestTopic{})
}

// whyRefilled says why an output needs all rows, including those that haven't changed. It returns "" if there is no reason.
func (c *Change) whyRefilled(sink *ManifestOperator) string {
	place := c.new.place(sink)
	earlier := c.old.sinksOf(place)
	switch {
	case len(earlier) == 0 && c.old.retired(place) != nil:
		return "re-added"
	case len(earlier) == 0:
		return "new"
	}
	sink = c.new.sinksOf(place)[0] // a topic's writers may differ from each other
	was := earlier[0]
	switch {
	case c.isRedirected(sink):
		return fmt.Sprintf("its destination changed from %s to %s", c.old.writtenTopic(was).Destination, c.new.writtenTopic(sink).Destination)
	case c.isRecreated(c.new.topicOf(*sink), "sink"):
		return "the topic was recreated"
	case was.Output.Columns != nil && lacks(was.Output.Columns, sink.Output.Columns):
		return "it has new columns"
	case c.hasOtherValues(sink, was):
		return "the type of its values has changed"
	}
	return ""
}

func (c *Change) isRedirected(sink *ManifestOperator) bool {
	was := c.old.writtenTopic(sink).Destination
	now := c.new.writtenTopic(sink).Destination
	return was != "" && now != "" && was != now
}

// hasOtherValues reports whether a sink encodes an unchanged row differently than its predecessor.
func (c *Change) hasOtherValues(sink, was *ManifestOperator) bool {
	// The serde of a sink's own topic doesn't affect the target.
	if isTopic := sink.Calls == prop.NoCalls; isTopic && encoding(c.old.writtenTopic(was).Value) != encoding(c.new.writtenTopic(sink).Value) {
		return true
	}
	place := c.new.place(sink)
	isMapped := func(o *ManifestOperator) bool { return o.isFunction() && o.Emits != prop.Updates }
	followsStore := c.isReplaced(c.new.soleTable(place)) && !slices.ContainsFunc(c.new.pathsTo(place), isMapped)
	areKnown := was.Output.Values.Type != "" && sink.Output.Values.Type != ""
	return areKnown && !followsStore && len(shape.Compare(was.Output.Values, sink.Output.Values, false)) > 0
}

// needsRefill reports whether an output that already has a table's rows must receive all of them again.
func (c *Change) needsRefill(table, sink *ManifestOperator) bool {
	switch {
	case sink.AppendOnly:
		return false
	case c.isRedirected(sink): // if the rows can't be sent, the deploy is refused
		return true
	}
	takesRepeats := sink.Output.Keyed || !c.new.needsEveryUpdate(sink)
	return takesRepeats && c.whyRefilled(sink) != "" && c.new.whyCannotResend(table, sink) == ""
}

// rowFormats describes how the program writes its tables and keyed outputs, for [Description.Structure]. Otherwise an old process could write
// a refilled row without its new column.
func (d *Description) rowFormats() (lines []string) {
	for _, sink := range d.sinks() {
		if place := d.place(sink); sink.Output.Keyed || (!sink.AppendOnly && len(d.tablesBefore(place)) > 0) {
			values, _ := json.Marshal(sink.Output.Values) // can't fail for plain data
			topic := d.writtenTopic(sink)
			lines = append(lines, fmt.Sprintln(place, topic.Destination, encoding(topic.Value), string(values), sink.Output.Columns))
		}
	}
	return lines
}

// changelogsBehind returns the changelogs of the tables whose rows an output holds, by store.
func (m *Manifest) changelogsBehind(place string) map[string]string {
	if e := m.retired(place); e != nil {
		return e.Changelogs
	}
	changelogs := map[string]string{}
	for _, o := range m.pathsTo(place) {
		for _, name := range o.senders() {
			if table := find(m.Operators, name); table != nil && table.hasRows() && find(m.Stores, table.Store) != nil {
				changelogs[table.Store] = find(m.Stores, table.Store).Changelog
			}
		}
	}
	return merged(nil, changelogs)
}

// predecessorIn returns the earlier store that the named store replaces as the source of an output's rows, or nil. If the
// deploy keeps the named store, the store can be its own predecessor.
func (c *Change) predecessorIn(place, store string) *ManifestStore {
	written := c.old.changelogsBehind(place)
	for name, changelog := range written {
		isRenamed := len(written) == 1 && len(c.new.changelogsBehind(place)) == 1 && find(c.new.Stores, name) == nil
		if name != store && !isRenamed {
			continue
		}
		if changelog == "" {
			return c.old.anyStore(name)
		}
		for _, was := range slices.Concat(c.old.Stores, c.old.RetiredStores) {
			if was.Changelog == changelog {
				return &was
			}
		}
	}
	return nil
}

// nameAfterDeploy returns the name of an earlier program's store, whether this deploy keeps or retires it.
func (c *Change) nameAfterDeploy(was *ManifestStore) string {
	if now := find(c.new.Stores, was.Name); now != nil && now.Changelog == was.Changelog {
		return was.Name
	}
	return c.new.retiredName(was)
}

// deletesRows reports whether a store may delete a row that it has emitted.
func (s *ManifestStore) deletesRows() bool {
	return s.Windows == nil || (areSessions(s.Windows) && !s.Windows.OnClose)
}

// catchUp returns the corrections that bring a re-added table output up to date, or nil if there are none.
//
// Suppose that a customer was deleted while the output was away. No store has that key any more, but the changelog has its
// tombstone. So the table is compared with all keys in the changelog that it had when the output was removed.
func (c *Change) catchUp(sink *ManifestOperator) (list []Correction) {
	place := c.new.place(sink)
	retired := c.old.retired(place)
	if retired == nil || c.previousTable(place) != nil {
		return nil
	}
	tables := c.new.tablesWrittenTo(sink)
	if len(tables) != len(retired.Changelogs) {
		return nil
	}
	for _, table := range tables {
		was := c.predecessorIn(place, table.Store)
		if was == nil || c.whyNotCorrectable(table, sink, was) != "" {
			return nil
		}
		list = append(list, Correction{Store: table.Store, Output: place, Previous: c.nameAfterDeploy(was), FormerKeys: true})
		if was.Windows != nil { // the comparison skips unchanged windows
			list = append(list, Correction{Store: table.Store, Output: place})
		}
	}
	return list
}

// resumesAppending reports whether a re-added output has appended a table's updates, which a backfill would repeat.
func (c *Change) resumesAppending(sink *ManifestOperator) bool {
	retired := c.old.retired(c.new.place(sink))
	if retired == nil || retired.Table == "" || sink.Output.Keyed {
		return false
	}
	return sink.AppendOnly || len(c.new.tablesWrittenTo(sink)) == 0
}

// readsTombstones reports whether a sink is re-added, and relies on a changelog's tombstones to catch up.
func (c *Change) readsTombstones(sink *ManifestOperator) bool {
	deletes := func(correction Correction) bool { return find(c.new.Stores, correction.Store).deletesRows() }
	return slices.ContainsFunc(c.catchUp(sink), deletes)
}

// forgottenDeletions refuses to re-add an output if compaction may have removed the tombstones that it has missed.
func (c *comparison) forgottenDeletions() {
	for _, sink := range c.new.sinks() {
		if c.history == nil || !c.readsTombstones(sink) {
			continue
		}
		if slices.Contains(c.history.LostTombstones, c.new.place(sink)) && !c.hasMissedNothing(sink) {
			c.refuseStale(sink, "this output was removed so long ago that its table may have forgotten which rows it has deleted since")
		}
	}
}

// endOutput records what an output holds when the deploy removes it.
func (s *Succession) endOutput(e *Entry) {
	unfinished := s.old.unfinishedCorrections(e.Place, s.commits)
	if len(unfinished) > 0 {
		e.End = Forgotten // the output still has outdated rows, so it can't simply continue
	}
	e.Changelogs = s.old.changelogsBehind(e.Place)
	for _, b := range unfinished {
		if b.Previous != nil && b.Previous.Topic != e.Changelogs[b.Store] { // it still has keys from yet another changelog
			e.Changelogs = nil
		}
	}
	if e.Changelogs == nil {
		return
	}
	for _, commit := range s.commits.all() {
		e.EndedAt = max(e.EndedAt, commit.Checkpoint.Provenance.At)
	}
}
