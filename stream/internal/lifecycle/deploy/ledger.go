package deploy

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// Ledger is an app's history: which input each store includes, and what each output holds. The rest of a [Manifest]
// describes only the program.
//
// Suppose that a store counts the topics a and b. One deploy removes b, and a later deploy removes the store when a is at
// offset 900. The ledger then says:
//
//	last cut:  a 900
//	store n:   includes a, and the former input b; ended at the last cut
//
// So a rollback can keep the store if the app is still at offset 900, and a rebuild from a alone would lose records. Once
// another deploy retires anything, the ledger forgets where the store has ended. A program that brings its name back then
// has to recompute it.
//
// [Change.Succeed] writes the ledger at each deploy. Nothing updates it in between, because a store that is in use
// always extends to the app's committed offsets.
type Ledger struct {
	// Generation counts the deploys that have added or replaced a store or an output, or removed a store. It continues
	// after a reset.
	Generation int64 `json:"generation,omitempty"`
	// Entries describe the current and retired stores, and every output that the app has written. They are sorted by
	// place. An index has no entry, because it shares its main store's history.
	Entries []Entry `json:"entries,omitempty"`
	// LastCut has the app's offsets at the last deploy that has retired a store or an output. It covers the inputs and the
	// repartition topics upstream of them, because a retired place lacks the records that were still in flight.
	LastCut Cut `json:"last_cut,omitempty"`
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
	// Corrections lists the outputs that may still hold outdated rows.
	Corrections []Correction `json:"corrections,omitempty"`
	// Restore is the zero value unless the app has continued on a restored cluster.
	Restore Restore `json:"restore,omitzero"`
	// Preloads says how far a rebuild has read its new inputs on behalf of the app, by topic.
	Preloads map[string]Preload `json:"preloads,omitempty"`
	// RebuiltTurns lets tasks count the records that reach a rebuilt store too late, see [Succession.adoptTurns].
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
	// End says when a deploy has retired the place.
	End End `json:"end,omitempty"`

	// Inputs lists the topics whose records a store includes. BeganLate is set if it lacks the earlier records of one of them.
	Inputs    []Input `json:"ranges,omitempty"`
	BeganLate bool    `json:"began_late,omitempty"`
	// Held is set if records were waiting in the store when it was retired.
	Held bool `json:"held,omitempty"`
	// HadOtherTTL is set if the store has kept its rows through a change of its time-to-live. A replay would give other rows.
	HadOtherTTL bool `json:"had_other_ttl,omitempty"`
	// Join is set if a stream join has ever got another window or kind. FormerTypes lists the types
	// from which it has dropped fields that its stored records may still have.
	Join        plan.JoinChange   `json:"join,omitzero"`
	FormerTypes []plan.StoredType `json:"former_types,omitempty"`
	// Lag is set if a deploy has changed how far the operator's results lag, see [Succession.continueLag].
	Lag plan.FormerLag `json:"lag,omitzero"`
	// Verified is set if the store was recomputed from its input, or has caught up, in that Generation.
	Verified *Finding `json:"verified,omitempty"`

	// Table is the store whose rows an output holds, or mixedTables. It is "" for a stream.
	Table string `json:"table,omitempty"`
	// Window is the window size in the last windowed keys that an output has received, or "". See window_sizes.go.
	Window string `json:"window,omitempty"`
	// FrozenUntil is an event time, or 0. An output's windows that had closed by then are never corrected, see [Change.whyFrozen].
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

// Input is a topic whose records a store includes.
type Input struct {
	Topic string `json:"topic"`
	// TopicID is the topic's [ManifestTopic.ID].
	TopicID string `json:"topic_id,omitempty"`
	// IsFormer is set if the topic has been recreated, or no longer feeds the store.
	IsFormer bool `json:"former,omitempty"`
	// IsPassed is set if the app has gone on reading a former input for other operators.
	IsPassed bool `json:"passed,omitempty"`
}

// is reports whether the input is a topic. If either ID is missing, the name decides.
func (in Input) is(topic, id string) bool {
	return in.Topic == topic && (in.TopicID == id || in.TopicID == "" || id == "")
}

// End says how much the ledger knows about where a store or an output has ended.
type End int

// The values of End.
const (
	InUse End = 0
	// AtLastCut means that the place has the results of exactly the records before [Ledger.LastCut].
	AtLastCut End = 1
	// Forgotten means that the place is retired, and can't continue where it has ended.
	Forgotten End = -1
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

// isCurrent reports whether the app still stands exactly at the cut in some topics.
func (c Cut) isCurrent(commits Commits, topics ...string) bool {
	now := commits.cut(topics...)
	hasMoved := func(topic string) bool {
		offsets, isKnown := c[topic]
		return !isKnown || !slices.Equal(offsets, now[topic])
	}
	return c != nil && !slices.ContainsFunc(topics, hasMoved)
}

// hasMissedNothing reports whether the deploy brings back an operator's store or output, and the app hasn't processed any of
// its input since it was retired.
func (c *comparison) hasMissedNothing(o *ManifestOperator) bool {
	endedAtCut := c.old.entry(c.new.place(o)).End == AtLastCut
	return endedAtCut && c.history != nil && c.old.LastCut.isCurrent(c.history.Commits, c.new.topicsBefore(o)...)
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
func (e Entry) hasMissedInput() bool { return e.MissedUntil != plan.NoTime || e.BeganLate }

// reads reports whether a topic feeds a store, or fed it when it was retired.
func (e Entry) reads(topic, id string) bool {
	return slices.ContainsFunc(e.Inputs, func(in Input) bool { return !in.IsFormer && in.is(topic, id) })
}

// put adds or replaces an entry. Manifests are copied shallowly, so it leaves the previous slice unchanged.
func (l *Ledger) put(e Entry) {
	others := slices.DeleteFunc(slices.Clone(l.Entries), func(other Entry) bool { return other.Place == e.Place })
	i, _ := slices.BinarySearchFunc(others, e, byName)
	l.Entries = slices.Insert(others, i, e)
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
	writers := m.where(func(o *ManifestOperator) bool { return place != "" && m.place(o) == place })
	if len(writers) > 0 {
		described = m.completeEntry(writers[0])
	}
	e := *cmp.Or(find(m.Entries, place), &described)
	if len(writers) > 0 {
		e.Table = described.Table
	}
	if !slices.ContainsFunc(e.Inputs, func(in Input) bool { return !in.IsFormer }) {
		e.Inputs = slices.Concat(e.Inputs, described.Inputs)
	}
	return e
}

// completeEntry returns the entry for an operator's store or output if it has received all input.
func (d *Description) completeEntry(o *ManifestOperator) Entry {
	e := Entry{Place: d.place(o), MissedUntil: plan.NoTime}
	if o.Store == "" {
		e.Table = d.tableOf(e.Place)
		e.Window = windowSizeOf(d.Output(d.topicOf(*o)))
		return e
	}
	for _, topic := range d.inputsFeeding(o) {
		e.Inputs = append(e.Inputs, Input{Topic: topic, TopicID: d.inputID(topic)})
	}
	return e
}

// tableOf returns the [Entry.Table] for one of the program's outputs.
func (d *Description) tableOf(place string) string {
	if len(d.tablesBefore(place)) == 0 {
		return ""
	}
	return cmp.Or(d.soleTable(place), mixedTables)
}

// inputID returns an input topic's ID, or "" if it is unknown.
func (d *Description) inputID(topic string) string {
	return cmp.Or(d.Input(topic), &ManifestTopic{}).ID
}

// outputEntries returns the entries of all outputs that the app has ever written.
func (m *Manifest) outputEntries() (entries []Entry) {
	for _, e := range m.Entries {
		if _, isStore := e.store(); !isStore {
			entries = append(entries, m.entry(e.Place))
		}
	}
	for _, o := range m.sinks() {
		if find(entries, m.place(o)) == nil {
			entries = append(entries, m.completeEntry(o))
		}
	}
	return entries
}

// retired returns the entry of a store or an output that the app no longer writes, or nil.
func (l *Ledger) retired(place string) *Entry {
	if e := find(l.Entries, place); e != nil && e.End != InUse {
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
	for _, in := range m.entry(storePlace(store)).Inputs {
		if !in.IsFormer {
			topics = append(topics, in.Topic)
		}
	}
	return topics
}
