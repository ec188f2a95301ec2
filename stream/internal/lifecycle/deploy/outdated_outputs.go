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

func (m *Manifest) sinks() (sinks []*ManifestOperator) {
	for i := range m.Operators {
		if o := &m.Operators[i]; o.Role == prop.Sink {
			sinks = append(sinks, o)
		}
	}
	return sinks
}

// sinksOf returns the operators that write an output.
func (m *Manifest) sinksOf(place string) []*ManifestOperator {
	return slices.DeleteFunc(m.sinks(), func(sink *ManifestOperator) bool { return m.place(sink) != place })
}

// writtenTopic describes the topic that a sink operator writes. The result is empty if the topic was deleted.
func (m *Manifest) writtenTopic(sink *ManifestOperator) *ManifestTopic {
	name := m.topicOf(*sink)
	return cmp.Or(find(m.Repartitions, name), m.topic(ManifestTopic{Topic: name, Role: "sink"}), &ManifestTopic{})
}

// whyRefilled says why an output needs all rows, including those that haven't changed. It returns "" if there is no reason.
func (m *Manifest) whyRefilled(sink *ManifestOperator, old *Manifest) string {
	place := m.place(sink)
	earlier := old.sinksOf(place)
	switch {
	case len(earlier) == 0 && old.retired(place) != nil:
		return "re-added"
	case len(earlier) == 0:
		return "new"
	}
	sink = m.sinksOf(place)[0] // a topic's writers may differ from each other
	was := earlier[0]
	switch {
	case m.isRedirected(sink, old):
		return fmt.Sprintf("its destination changed from %s to %s", old.writtenTopic(was).Destination, m.writtenTopic(sink).Destination)
	case m.isRecreated(m.topicOf(*sink), "sink", old):
		return "the topic was recreated"
	case was.Output.Columns != nil && lacks(was.Output.Columns, sink.Output.Columns):
		return "it has new columns"
	case m.hasOtherValues(sink, was, old):
		return "the type of its values has changed"
	}
	return ""
}

func (m *Manifest) isRedirected(sink *ManifestOperator, old *Manifest) bool {
	was := old.writtenTopic(sink).Destination
	now := m.writtenTopic(sink).Destination
	return was != "" && now != "" && was != now
}

// hasOtherValues reports whether a sink encodes an unchanged row differently than its predecessor.
func (m *Manifest) hasOtherValues(sink, was *ManifestOperator, old *Manifest) bool {
	// The serde of a sink's own topic doesn't affect the target.
	if isTopic := sink.Calls == prop.NoCalls; isTopic && encoding(old.writtenTopic(was).Value) != encoding(m.writtenTopic(sink).Value) {
		return true
	}
	place := m.place(sink)
	isMapped := func(o *ManifestOperator) bool { return o.isFunction() && o.Emits != prop.Updates }
	followsStore := m.isReplaced(m.soleTable(place)) && !slices.ContainsFunc(m.pathsTo(place), isMapped)
	areKnown := was.Output.Values.Type != "" && sink.Output.Values.Type != ""
	return areKnown && !followsStore && len(shape.Compare(was.Output.Values, sink.Output.Values, false)) > 0
}

// needsRefill reports whether an output that already has a table's rows must receive all of them again.
func (m *Manifest) needsRefill(table, sink *ManifestOperator, old *Manifest) bool {
	switch {
	case sink.AppendOnly:
		return false
	case m.isRedirected(sink, old): // if the rows can't be sent, the deploy is refused
		return true
	}
	takesRepeats := sink.Output.Keyed || !m.needsEveryUpdate(sink)
	return takesRepeats && m.whyRefilled(sink, old) != "" && (&comparison{old: old, new: m}).whyNotCorrectable(table, sink, nil) == ""
}

// rowFormats describes how the program writes its tables and keyed outputs, for [Manifest.Structure]. Otherwise an old process could write
// a refilled row without its new column.
func (m *Manifest) rowFormats() (lines []string) {
	for _, sink := range m.sinks() {
		if place := m.place(sink); sink.Output.Keyed || (!sink.AppendOnly && len(m.tablesBefore(place)) > 0) {
			values, _ := json.Marshal(sink.Output.Values) // can't fail for plain data
			topic := m.writtenTopic(sink)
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

// predecessorIn returns the store in old that the named store replaces as the source of an output's rows, or nil. If the
// deploy keeps the named store, the store can be its own predecessor.
func (m *Manifest) predecessorIn(place, store string, old *Manifest) *ManifestStore {
	written := old.changelogsBehind(place)
	for name, changelog := range written {
		isRenamed := len(written) == 1 && len(m.changelogsBehind(place)) == 1 && find(m.Stores, name) == nil
		if name != store && !isRenamed {
			continue
		}
		if changelog == "" {
			return old.anyStore(name)
		}
		for _, was := range slices.Concat(old.Stores, old.RetiredStores) {
			if was.Changelog == changelog {
				return &was
			}
		}
	}
	return nil
}

// nameAfterDeploy returns the name of an earlier program's store, whether this deploy keeps or retires it.
func (m *Manifest) nameAfterDeploy(was *ManifestStore) string {
	if now := find(m.Stores, was.Name); now != nil && now.Changelog == was.Changelog {
		return was.Name
	}
	return m.retiredName(was)
}

// deletesRows reports whether a store may delete a row that it has emitted.
func (s *ManifestStore) deletesRows() bool {
	return s.Windows == nil || (areSessions(s.Windows) && !s.Windows.OnClose)
}

// catchUp returns the corrections that bring a re-added table output up to date, or nil if there are none.
//
// Suppose that a customer was deleted while the output was away. No store has that key any more, but the changelog has its
// tombstone. So the table is compared with all keys in the changelog that it had when the output was removed.
func (m *Manifest) catchUp(sink *ManifestOperator, old *Manifest) (list []Correction) {
	place := m.place(sink)
	retired := old.retired(place)
	if retired == nil || m.previousTable(place, old) != nil {
		return nil
	}
	tables := m.tablesWrittenTo(sink)
	if len(tables) != len(retired.Changelogs) {
		return nil
	}
	for _, table := range tables {
		was := m.predecessorIn(place, table.Store, old)
		if was == nil || (&comparison{old: old, new: m}).whyNotCorrectable(table, sink, was) != "" {
			return nil
		}
		list = append(list, Correction{Store: table.Store, Output: place, Previous: m.nameAfterDeploy(was), FormerKeys: true})
		if was.Windows != nil { // the comparison skips unchanged windows
			list = append(list, Correction{Store: table.Store, Output: place})
		}
	}
	return list
}

// resumesAppending reports whether a re-added output has appended a table's updates, which a backfill would repeat.
func (m *Manifest) resumesAppending(sink *ManifestOperator, old *Manifest) bool {
	retired := old.retired(m.place(sink))
	if retired == nil || retired.Table == "" || sink.Output.Keyed {
		return false
	}
	return sink.AppendOnly || len(m.tablesWrittenTo(sink)) == 0
}

// readsTombstones reports whether a sink is re-added, and relies on a changelog's tombstones to catch up.
func (c *comparison) readsTombstones(sink *ManifestOperator) bool {
	deletes := func(correction Correction) bool { return find(c.new.Stores, correction.Store).deletesRows() }
	return slices.ContainsFunc(c.new.catchUp(sink, c.old), deletes)
}

// forgottenDeletions refuses to re-add an output if compaction may have removed the tombstones that it has missed.
func (c *comparison) forgottenDeletions() {
	for _, sink := range c.new.sinks() {
		if c.history == nil || !c.readsTombstones(sink) {
			continue
		}
		if slices.Contains(c.history.LostTombstones, c.new.place(sink)) && !c.hasMissedNothing(sink) {
			c.refuseStale(sink, Difference{What: "this output was removed so long ago that its table may have forgotten which rows it has deleted since"})
		}
	}
}

// endOutput records what an output holds when the deploy removes it.
func (s succession) endOutput(e *Entry) {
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
	for _, partitions := range s.commits {
		for _, commit := range partitions {
			e.EndedAt = max(e.EndedAt, commit.Checkpoint.Provenance.At)
		}
	}
}
