package deploy

import (
	"cmp"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// This file carries the ledger through resets and restores. Both take the app's stores back in time, but not its outputs.

// lasting returns the part of the ledger that stays true if the app's state is deleted. All outputs count as retired, and
// can't continue: even if the app reaches the same offsets again, it may have other results there.
func (m *Manifest) lasting() Ledger {
	l := Ledger{Generation: m.Generation, Compacted: m.Compacted, Renewed: m.pastSinks(), Restore: Restore{Cluster: m.Restore.Cluster}}
	for _, e := range m.outputEntries() {
		l.put(Entry{Place: e.Place, MissedUntil: plan.NoTime, End: Forgotten, Table: e.Table, Window: e.Window})
	}
	for _, c := range m.Corrections {
		if c.isUnassigned() {
			l.Corrections = append(l.Corrections, c)
		}
	}
	for _, s := range m.WrittenRows() {
		l.put(m.entry(storePlace(s.Name)))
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
	m.Corrections = slices.Concat(m.Corrections, lasting.Corrections)
	for _, s := range later.WrittenRows() {
		m.retire(s)
	}
	for _, written := range lasting.Entries {
		saved := m.entry(written.Place)
		e := written
		if m.hasPlace(written.Place) {
			e = saved
		}
		e.Window = cmp.Or(written.Window, saved.Window)
		m.put(e)
	}
}

// KeepStores takes over a later ledger's entries for the stores that a restore doesn't rewind.
func (l *Ledger) KeepStores(later *Ledger, isKept func(store string) bool) {
	for _, e := range later.Entries {
		if store, isStore := e.store(); isStore && isKept(store) {
			if e.End == AtLastCut { // that cut belongs to the later ledger
				e.End = Forgotten
			}
			l.put(e)
		}
	}
}

// TopicCopy has the [ManifestTopic.ID] of a topic and of its copy, in which the records have other offsets.
type TopicCopy struct{ OriginalID, ID string }

// Translate updates the topic IDs after some topics have been copied, and forgets the offsets of earlier deploys. If m is a
// [Manifest.Clone], the original stays unchanged.
func (m *Manifest) Translate(copies map[string]TopicCopy) {
	translateID := func(topic, id string) string {
		if c, isCopied := copies[topic]; isCopied && c.OriginalID == id {
			return c.ID
		}
		return id
	}
	m.Previous = nil
	m.LastCut = nil
	m.Restore.Sinks = nil // the copies lack the rows that a sweep would have to keep
	for i, t := range m.Topics {
		m.Topics[i].ID = translateID(t.Topic, t.ID)
	}
	m.Compacted = maps.Clone(m.Compacted)
	for topic, id := range m.Compacted {
		m.Compacted[topic] = translateID(topic, id)
	}
	for i := range m.Entries {
		e := &m.Entries[i]
		e.Changelogs = nil // the copies lack tombstones
		e.Inputs = slices.Clone(e.Inputs)
		for j, in := range e.Inputs {
			e.Inputs[j].TopicID = translateID(in.Topic, in.TopicID)
		}
	}
}
