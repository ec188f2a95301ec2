package deploy

import (
	"cmp"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// This file carries the ledger through resets and restores. Both take the app's stores back in time, but not its outputs.

// lasting returns the part of the ledger that stays true if the app's state is deleted. All outputs count as retired, at
// an unknown cut: even if the app reaches the same offsets again, it may have other results there.
func (m *Manifest) lasting() Ledger {
	l := Ledger{Generation: m.Generation, Compacted: m.Compacted, Renewed: m.pastSinks(), Restore: Restore{Cluster: m.Restore.Cluster}}
	for _, e := range m.outputEntries() {
		l.put(Entry{Place: e.Place, MissedUntil: plan.NoTime, End: UnknownCut, Table: e.Table, Window: e.Window})
	}
	return l
}

// Replace prepares a savepoint's manifest, m, to replace a later manifest. The outputs still hold what the later programs
// have written.
func (m *Manifest) Replace(later *Manifest) {
	m.Previous = nil
	lasting := later.lasting()
	m.Renewed = m.pastSinks().Union(lasting.Renewed)
	m.Compacted = merged(lasting.Compacted, m.Compacted)
	m.Restore = lasting.Restore
	for _, written := range lasting.Entries {
		saved := m.entry(written.Place)
		e := written
		if m.hasPlace(written.Place) {
			e = saved
		}
		e.Window = cmp.Or(written.Window, saved.Window)
		m.put(e)
	}
	m.dropUnusedCuts()
}

// KeepStores takes over a later ledger's entries for the stores that a restore doesn't rewind.
func (l *Ledger) KeepStores(later *Ledger, isKept func(store string) bool) {
	copies := map[CutID]CutID{}
	copyCut := func(id CutID) CutID {
		if copies[id] == NoCut {
			copies[id] = l.addCut(later.Cuts[id])
		}
		return copies[id]
	}
	for _, e := range later.Entries {
		if store, isStore := e.store(); isStore && isKept(store) {
			l.put(e.withCuts(copyCut))
		}
	}
	l.dropUnusedCuts()
}

// TopicCopy has the [ManifestTopic.ID] of a topic and of its copy, in which the records have other offsets.
type TopicCopy struct{ OriginalID, ID string }

// Translate updates the topic IDs and the cuts after some topics have been copied. before and after are the app's commits
// on either side of the copy. A manifest from which m was copied shallowly stays unchanged.
//
// A cut that the app had passed becomes unknown. The copy may lack the records in between, so the translated offsets
// could suggest that a retired store has missed nothing.
func (m *Manifest) Translate(before, after Commits, copies map[string]TopicCopy) {
	translateID := func(topic, id string) string {
		if c, isCopied := copies[topic]; isCopied && c.OriginalID == id {
			return c.ID
		}
		return id
	}
	m.Previous = nil
	m.Restore.Sinks = nil // the copies lack the rows that a sweep would have to keep
	m.Topics = slices.Clone(m.Topics)
	for i, t := range m.Topics {
		m.Topics[i].ID = translateID(t.Topic, t.ID)
	}
	m.Compacted = maps.Clone(m.Compacted)
	for topic, id := range m.Compacted {
		m.Compacted[topic] = translateID(topic, id)
	}
	m.Entries = slices.Clone(m.Entries)
	for i := range m.Entries {
		e := &m.Entries[i]
		e.Changelogs = nil // the copies lack tombstones
		e.Ranges = slices.Clone(e.Ranges)
		for j, r := range e.Ranges {
			e.Ranges[j].TopicID = translateID(r.Topic, r.TopicID)
		}
	}
	m.Cuts = maps.Clone(m.Cuts)
	for id, cut := range m.Cuts {
		translated := Cut{}
		for topic, offsets := range cut {
			if _, isCopied := copies[topic]; !isCopied {
				translated[topic] = offsets
			} else if cut.isCurrent(before, topic) {
				maps.Copy(translated, after.cut(topic))
			}
		}
		m.Cuts[id] = translated
	}
}
