package manifest

import (
	"cmp"
	"maps"
	"reflect"
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// This file carries the ledger through resets and restores. Both take the app's stores back in time, but not its outputs.

// lasting returns the part of the ledger that stays true if the app's state is deleted. All outputs count as retired, and
// can't continue: even if the app reaches the same offsets again, it may have other results there.
func (m *Manifest) lasting() Ledger {
	l := Ledger{Generation: m.Generation, Compacted: m.Compacted, Renewed: m.pastSinks(), Restore: Restore{Cluster: m.Restore.Cluster}}
	for _, e := range m.OutputEntries() {
		l.Put(Entry{Place: e.Place, MissedUntil: plan.NoTime, End: Forgotten, Table: e.Table, Window: e.Window})
	}
	for _, c := range m.Corrections {
		if c.IsUnassigned() {
			l.Corrections = append(l.Corrections, c)
		}
	}
	for _, s := range m.WrittenRows() {
		l.Put(m.Entry(StorePlace(s.Name)))
	}
	return l
}

// LastingFormats returns the part of a manifest that describes data which survives a reset: the Permanent stores that
// hold the user's types, including retired ones, the [Manifest.WrittenRows], and what the ledger says about inputs and outputs.
// It returns nil if there is nothing to remember.
func (m *Manifest) LastingFormats() *Manifest {
	stores := slices.DeleteFunc(slices.Concat(m.Stores, m.RetiredStores), func(s Store) bool { return !s.Permanent || len(s.Types) == 0 })
	stores = append(stores, m.WrittenRows()...)
	ledger := m.lasting()
	if len(stores) == 0 && reflect.ValueOf(ledger).IsZero() {
		return nil
	}
	return &Manifest{Format: Format, App: m.App, Stores: stores, Ledger: ledger}
}

// FirstPredecessor returns the argument for [deploy.Change.From] if an app has no plan yet. It passes on the formats that a
// reset has saved, so that a later deploy can check the stores and outputs that m doesn't use. saved may be nil.
func (m *Manifest) FirstPredecessor(saved *Manifest) *Manifest {
	predecessor := &Manifest{App: m.App}
	if saved == nil {
		return predecessor
	}
	predecessor.Ledger = saved.lasting()
	for _, s := range saved.Stores {
		if m.Store(s.Name) == nil && !m.Uses(s.Changelog) {
			predecessor.RetiredStores = append(predecessor.RetiredStores, s)
		}
	}
	return predecessor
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
		m.Retire(s)
	}
	for _, written := range lasting.Entries {
		saved := m.Entry(written.Place)
		e := written
		if m.HasPlace(written.Place) {
			e = saved
		}
		e.Window = cmp.Or(written.Window, saved.Window)
		m.Put(e)
	}
}

// KeepStores takes over a later ledger's entries for the stores that a restore doesn't rewind.
func (l *Ledger) KeepStores(later *Ledger, isKept func(store string) bool) {
	for _, e := range later.Entries {
		if store, isStore := e.Place.Store(); isStore && isKept(store) {
			if e.End == AtLastCut { // that cut belongs to the later ledger
				e.End = Forgotten
			}
			l.Put(e)
		}
	}
}

// TopicCopy has the [Topic.ID] of a topic and of its copy, in which the records have other offsets.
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
