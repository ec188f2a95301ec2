package deploy

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// Ledger is an app's history: which input each store includes, and what each output holds. The rest of a [Manifest]
// describes only the program.
//
// Suppose that a store counts the topics a and b. One deploy removes b at offset 40, and a later deploy removes the store
// when a is at offset 900. The ledger then says:
//
//	cut 1:    b 40
//	cut 2:    a 900
//	store n:  a from its beginning, b from its beginning until cut 1; ended at cut 2
//
// So a program that re-adds the store can keep it only if the app is still at offset 900, and a rebuild from a alone
// would lose records.
//
// [Manifest.Succeed] writes the ledger at each deploy. Nothing updates it in between, because a store that is in use
// always extends to the app's committed offsets.
type Ledger struct {
	// Generation counts the deploys that have added or replaced a store or an output, or removed a store. It continues
	// after a reset.
	Generation int64 `json:"generation,omitempty"`
	// Entries describe the current and retired stores, and every output that the app has written. They are sorted by
	// place. An index has no entry, because it shares its main store's history.
	Entries []Entry `json:"entries,omitempty"`
	// Cuts holds the offsets that the entries refer to.
	Cuts map[CutID]Cut `json:"cuts,omitempty"`
	// RetiredStores and RetiredRepartitions describe what earlier plans used and this plan doesn't. Their topics still exist,
	// so a later plan that reuses a name will find the old contents.
	RetiredStores       []ManifestStore `json:"retired_stores,omitempty"`
	RetiredRepartitions []ManifestTopic `json:"retired_repartitions,omitempty"`
	// RescaledTo is the partition count of the last rescale, or the one that was requested when the app was new, or 0. A running
	// app ignores further requests for that count.
	RescaledTo int32 `json:"rescaled_to,omitempty"`
	// Previous is nil if there is no program to roll back to, as after a reset or a restore.
	Previous *PreviousProgram `json:"previous,omitempty"`
	// Compacted maps each input that was compacted at any of the app's starts to its topic ID. Turning compaction off
	// doesn't bring the removed records back.
	Compacted map[string]string `json:"compacted,omitempty"`
	// FormerFields lists the fields that earlier programs have read from the current inputs.
	FormerFields []FormerField `json:"former_fields,omitempty"`
	// KeptResults has, for an output's place, the input offsets before which its rows deliberately differ from the program's results.
	KeptResults map[string]Cut `json:"kept_results,omitempty"`
	// Renewed lists the sink topics that were deleted on purpose, as in a reset. Their targets are expected to hold
	// records that are no longer in the cluster.
	Renewed checkpoint.NameSet `json:"renewed,omitempty"`
	// EndsAtRecreation is set if deleting an input topic also deleted the app's committed offsets. It holds each
	// changelog's end offsets at that time, so state below those offsets came from the deleted topic.
	EndsAtRecreation map[string][]int64 `json:"ends_at_recreation,omitempty"`
	// Corrections lists the outputs that may still hold outdated rows.
	Corrections []Correction `json:"corrections,omitempty"`
	// Restore is the zero value unless the app has continued on a restored cluster.
	Restore Restore `json:"restore,omitzero"`
	// Preloads says how far a rebuild has read its new inputs on behalf of the app, by topic.
	Preloads map[string]Preload `json:"preloads,omitempty"`
	// RebuiltTurns lets tasks count the records that reach a rebuilt store too late, see [Manifest.adoptTurns].
	RebuiltTurns plan.Turns `json:"rebuilt_turns,omitempty"`
}

// Entry says what a store or an output contains.
type Entry struct {
	// Place is `store NAME` or `topic NAME`.
	Place string `json:"place"`
	// Rebuilt is set if a rebuild has filled the place. Generation is then the deploy that adopted the rebuild, or 0 if
	// the rebuild predates the ledger. For any other place, Generation is the deploy that added it, or 0 once all tasks
	// have finished that deploy's backfills.
	Rebuilt    Coverage `json:"rebuilt,omitempty"`
	Generation int64    `json:"generation,omitempty"`
	// Unread is set for a store that has caught up, see [plan.Recomputed].
	Unread []plan.Generations `json:"unread,omitempty"`
	// MissedUntil is the latest event time at which the place may have missed a record, or plan.NoTime. It accounts for
	// results omitted by upstream joins and sessions that were added in the same deploy.
	MissedUntil int64 `json:"missed_until"`
	// End is the cut at which a deploy retired the place, or NoCut while it is in use. The cut also covers the
	// repartition topics upstream, because the place lacks the records that were still in flight.
	End CutID `json:"end,omitempty"`

	// Ranges is the input that a store includes. Held is set if records were waiting in the store when it was retired.
	Ranges []Range `json:"ranges,omitempty"`
	Held   bool    `json:"held,omitempty"`
	// HadOtherTTL is set if the store has kept its rows through a change of its time-to-live. A replay would give other rows.
	HadOtherTTL bool `json:"had_other_ttl,omitempty"`
	// FormerNames lists the removed stores whose open windows the store has taken over. See renamed.go.
	FormerNames []string `json:"former_names,omitempty"`
	// Verified is set if the store was recomputed from its input, or has caught up, in that Generation.
	Verified *Finding `json:"verified,omitempty"`

	// Table is the store whose rows an output holds, or mixedTables. It is "" for a stream.
	Table string `json:"table,omitempty"`
	// Window is the window size in the last windowed keys that an output has received, or "". See window_sizes.go.
	Window string `json:"window,omitempty"`
	// FrozenUntil is an event time, or 0. An output's windows that had closed by then are never corrected, see [Manifest.whyFrozen].
	FrozenUntil int64 `json:"frozen_until,omitempty"`
	// Changelogs has, by store, the changelogs that contain all of a retired output's keys. It is nil if there are none.
	// EndedAt is then the app's last commit before the output's removal, in Unix seconds.
	Changelogs map[string]string `json:"changelogs,omitempty"`
	EndedAt    int64             `json:"ended_at,omitempty"`
}

// mixedTables is the [Entry.Table] of an output that holds table updates, but not simply the rows of one store.
const mixedTables = "*"

// Coverage says whether a rebuild has applied every record up to its cut.
type Coverage string

// The coverages.
const (
	NotRebuilt Coverage = ""
	AllRecords Coverage = "all"
	// SomeRecords means that records have failed in the rebuild, or may have been gone from the input.
	SomeRecords Coverage = "some"
)

// Range is a part of an input topic that a store includes.
type Range struct {
	Topic string `json:"topic"`
	// TopicID is the topic's [ManifestTopic.ID].
	TopicID string `json:"topic_id,omitempty"`
	// From is NoCut if the range begins where a new app would have begun to read. Until is NoCut if the range is open: it
	// extends to the entry's End, or to the app's committed offsets.
	From  CutID `json:"from,omitempty"`
	Until CutID `json:"until,omitempty"`
}

func (r Range) isOpen() bool { return r.Until == NoCut }

// isOf reports whether the range belongs to a topic. If either ID is missing, the name decides.
func (r Range) isOf(topic, id string) bool {
	return r.Topic == topic && (r.TopicID == id || r.TopicID == "" || id == "")
}

// CutID is a key in [Ledger.Cuts], or one of the two constants.
type CutID int

// The IDs that have no offsets.
const (
	NoCut      CutID = 0
	UnknownCut CutID = -1
)

// Cut holds the app's committed offsets at one deploy, by topic and partition. If a topic is missing, its offsets are
// unknown. Trailing zeros are left out, so that adding partitions doesn't change a cut.
type Cut map[string][]int64

// cut returns the committed offsets of some topics.
func (c Commits) cut(topics ...string) Cut {
	cut := Cut{}
	for _, topic := range topics {
		offsets := []int64{}
		for _, commit := range c[topic] {
			offsets = append(offsets, max(0, commit.Offset))
		}
		for len(offsets) > 0 && offsets[len(offsets)-1] == 0 {
			offsets = offsets[:len(offsets)-1]
		}
		cut[topic] = offsets
	}
	return cut
}

// matches reports whether two cuts are known to have the same offsets in some topics.
func (c Cut) matches(other Cut, topics []string) bool {
	for _, topic := range topics {
		offsets, isKnown := c[topic]
		otherOffsets, isOtherKnown := other[topic]
		if !isKnown || !isOtherKnown || !slices.Equal(offsets, otherOffsets) {
			return false
		}
	}
	return c != nil && other != nil
}

// isCurrent reports whether the app still stands exactly at the cut in some topics.
func (c Cut) isCurrent(commits Commits, topics ...string) bool {
	return c.matches(commits.cut(topics...), topics)
}

func storePlace(name string) string { return "store " + name }

func (e Entry) name() string { return e.Place }

// store returns the name of the entry's store, or false if the entry describes an output.
func (e Entry) store() (name string, ok bool) { return strings.CutPrefix(e.Place, storePlace("")) }

// awaitedBackfill returns the generation whose backfills the place may still be waiting for, or 0.
func (e Entry) awaitedBackfill() int64 {
	if e.Rebuilt != NotRebuilt {
		return 0
	}
	return e.Generation
}

// hasMissedInput reports whether a store is known to lack records that the app has processed.
func (e Entry) hasMissedInput() bool {
	return e.MissedUntil != plan.NoTime || slices.ContainsFunc(e.Ranges, func(r Range) bool { return r.From > NoCut })
}

// reads reports whether a store has an open range in a topic.
func (e Entry) reads(topic, id string) bool {
	return slices.ContainsFunc(e.Ranges, func(r Range) bool { return r.isOpen() && r.isOf(topic, id) })
}

// withCuts returns a copy of the entry in which replace has been applied to every reference to a stored cut.
func (e Entry) withCuts(replace func(CutID) CutID) Entry {
	apply := func(id *CutID) {
		if *id > NoCut {
			*id = replace(*id)
		}
	}
	apply(&e.End)
	e.Ranges = slices.Clone(e.Ranges)
	for i := range e.Ranges {
		apply(&e.Ranges[i].From)
		apply(&e.Ranges[i].Until)
	}
	return e
}

// put adds or replaces an entry. Manifests are copied shallowly, so it leaves the previous slice unchanged.
func (l *Ledger) put(e Entry) {
	others := slices.DeleteFunc(slices.Clone(l.Entries), func(other Entry) bool { return other.Place == e.Place })
	i, _ := slices.BinarySearchFunc(others, e, byPlace)
	l.Entries = slices.Insert(others, i, e)
}

func byPlace(a, b Entry) int { return strings.Compare(a.Place, b.Place) }

// addCut stores a cut under a new ID. It leaves the previous map unchanged.
func (l *Ledger) addCut(cut Cut) CutID {
	id := NoCut + 1
	for used := range l.Cuts {
		id = max(id, used+1)
	}
	l.Cuts = merged(l.Cuts, map[CutID]Cut{id: cut})
	return id
}

// dropUnusedCuts removes the cuts that no entry refers to.
func (l *Ledger) dropUnusedCuts() {
	used := map[CutID]Cut{}
	for _, e := range l.Entries {
		e.withCuts(func(id CutID) CutID {
			used[id] = l.Cuts[id]
			return id
		})
	}
	l.Cuts = merged(nil, used)
}

// merged returns a new map with the contents of both, or nil if they are empty. If a key is in both, newer wins.
func merged[K comparable, V any](older, newer map[K]V) map[K]V {
	if len(older)+len(newer) == 0 {
		return nil
	}
	all := map[K]V{}
	maps.Copy(all, older)
	maps.Copy(all, newer)
	return all
}

// entry returns what is known about a place. The program's description fills in what the ledger leaves out, so a manifest
// without a ledger stands for an app that has always run this program.
func (m *Manifest) entry(place string) Entry {
	described := Entry{Place: place, MissedUntil: plan.NoTime}
	i := slices.IndexFunc(m.Operators, func(o ManifestOperator) bool { return m.place(&o) == place })
	isInUse := i >= 0 && place != ""
	if isInUse {
		described = m.completeEntry(&m.Operators[i])
	}
	e := *cmp.Or(find(m.Entries, place), &described)
	if isInUse {
		e.Table = described.Table
	}
	if !slices.ContainsFunc(e.Ranges, Range.isOpen) {
		for _, r := range described.Ranges {
			r.From = UnknownCut
			e.Ranges = append(slices.Clip(e.Ranges), r)
		}
	}
	return e
}

// completeEntry returns the entry for an operator's store or output if it has received all input.
func (m *Manifest) completeEntry(o *ManifestOperator) Entry {
	e := Entry{Place: m.place(o), MissedUntil: plan.NoTime}
	if o.Store == "" {
		e.Table = m.tableOf(e.Place)
		e.Window = windowSizeOf(m.topic(ManifestTopic{Topic: m.topicOf(*o), Role: "sink"}))
		return e
	}
	for _, topic := range m.inputsFeeding(o) {
		e.Ranges = append(e.Ranges, Range{Topic: topic, TopicID: m.inputID(topic)})
	}
	return e
}

// tableOf returns the [Entry.Table] for one of the program's outputs.
func (m *Manifest) tableOf(place string) string {
	if len(m.tablesBefore(place)) == 0 {
		return ""
	}
	return cmp.Or(m.soleTable(place), mixedTables)
}

// inputID returns an input topic's ID, or "" if it is unknown.
func (m *Manifest) inputID(topic string) string {
	input := ManifestTopic{Topic: topic, Role: "source"}
	return cmp.Or(m.topic(input), &input).ID
}

// outputEntries returns the entries of all outputs that the app has ever written.
func (m *Manifest) outputEntries() (entries []Entry) {
	for _, e := range m.Entries {
		if _, isStore := e.store(); !isStore {
			entries = append(entries, m.entry(e.Place))
		}
	}
	for i := range m.Operators {
		if o := &m.Operators[i]; o.Role == prop.Sink && find(entries, m.place(o)) == nil {
			entries = append(entries, m.completeEntry(o))
		}
	}
	return entries
}

// retired returns the entry of a store or an output that the app no longer writes, or nil.
func (l *Ledger) retired(place string) *Entry {
	if e := find(l.Entries, place); e != nil && e.End != NoCut {
		return e
	}
	return nil
}

// NoteCompacted records that an input is compacted now.
func (l *Ledger) NoteCompacted(input ManifestTopic) {
	l.Compacted = merged(l.Compacted, map[string]string{input.Topic: input.ID})
}

// WasCompacted reports whether the app has ever found an input compacted. id is the topic's current [ManifestTopic.ID].
func (l *Ledger) WasCompacted(topic, id string) bool {
	compactedID, found := l.Compacted[topic]
	return found && compactedID == id
}

// AwaitsBackfill reports whether a store was added by a deploy whose backfills may be unfinished.
func (l *Ledger) AwaitsBackfill(store string) bool {
	e := find(l.Entries, storePlace(store))
	return e != nil && e.awaitedBackfill() > 0
}

// LastInputs returns the input topics that feed a store, or that fed it when it was retired.
func (m *Manifest) LastInputs(store string) (topics []string) {
	for _, r := range m.entry(storePlace(store)).Ranges {
		if r.isOpen() {
			topics = append(topics, r.Topic)
		}
	}
	return topics
}
