package manifest

import (
	"cmp"
	"maps"
	"slices"
	"time"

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
// [deploy.Change.Succeed] writes the ledger at each deploy. Nothing updates it in between, because a store that is in use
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
	RetiredStores       []Store `json:"retired_stores,omitempty"`
	RetiredRepartitions []Topic `json:"retired_repartitions,omitempty"`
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
	KeptResults map[Place]Cut `json:"kept_results,omitempty"`
	// Renewed lists the sink topics that were deleted on purpose, as in a reset. Their targets are expected to hold
	// records that are no longer in the cluster.
	Renewed checkpoint.NameSet `json:"renewed,omitempty"`
	// Corrections lists the outputs that may still hold outdated rows.
	Corrections []Correction `json:"corrections,omitempty"`
	// Restore is the zero value unless the app has continued on a restored cluster.
	Restore Restore `json:"restore,omitzero"`
	// Preloads says how far a rebuild has read its new inputs on behalf of the app, by topic.
	Preloads map[string]Preload `json:"preloads,omitempty"`
	// RebuiltTurns lets tasks count the records that reach a rebuilt store too late.
	RebuiltTurns plan.Turns `json:"rebuilt_turns,omitempty"`
}

// Cut holds the app's committed offsets at one deploy, by topic and partition. If a topic is missing, its offsets are
// unknown. Trailing zeros are left out, so that adding partitions doesn't change a cut.
type Cut map[string][]int64

// FormerField is a JSON field that the app no longer reads from an input.
type FormerField struct {
	Topic string `json:"topic"`
	Name  string `json:"name"`
	// Until has the offsets at which the app stopped reading it.
	Until []int64 `json:"until"`
}

// Preload is the part of a new input that a rebuild has read.
type Preload struct {
	// TopicID is the topic's [Topic.ID].
	TopicID string  `json:"topic_id,omitempty"`
	Offsets []int64 `json:"offsets"`
}

// RollbackPeriod is how long a prune leaves the previous program's stores alone.
const RollbackPeriod = 24 * time.Hour

// PreviousProgram describes the program that the last handover has replaced.
type PreviousProgram struct {
	// ID recognizes the program when it starts again.
	ID string `json:"id"`
	// WasUndone is set if that handover was a rollback, so that the previous program is the newer one.
	WasUndone bool `json:"was_undone,omitempty"`
	// Generation is the last generation in which the program ran.
	Generation int64 `json:"generation,omitempty"`
	// ReplacedAt is the wall time of the handover.
	ReplacedAt time.Time `json:"replaced_at,omitzero"`
	// Changelogs has the changelogs that the program used, by store.
	Changelogs map[string]string `json:"changelogs,omitempty"`
	// Snapshots lists the kept stores whose changelogs were retired all the same, so that a rollback finds their earlier rows.
	Snapshots []string `json:"snapshots,omitempty"`
	// Inputs says where the program stopped, by topic and partition. It covers only the inputs of the retired stores.
	Inputs map[string][]checkpoint.Bookmark `json:"inputs,omitempty"`
	// Unfinished lists the retired stores that lack some of the input before that point, because records were still in flight
	// or a backfill was incomplete.
	Unfinished []string `json:"unfinished,omitempty"`
	// Failed has the records that each retired store lacks because of errors.
	Failed map[string]Failures `json:"failed,omitempty"`
	// FailureCounts says how many records had ever failed upstream of each retired store, including those that a rebuild has made up for.
	FailureCounts map[string]int64 `json:"failure_counts,omitempty"`
	// Overwritten lists the outputs for which the handover has adopted collected results. The tasks may still be sending them.
	Overwritten []Place `json:"overwritten,omitempty"`
	// Redriven says where the program stopped in the redrive topics that lead to the retired stores.
	Redriven Cut `json:"redriven,omitempty"`
	// AcceptedDuplicates lists the apps that the handover was allowed to send duplicates to. A rollback corrects the same
	// outputs again, but its own configuration lacks that consent.
	AcceptedDuplicates []string `json:"accepted_duplicates,omitempty"`
}

// Restore records that an app has continued on a cluster that was restored from a backup.
type Restore struct {
	// Cluster is the restored cluster's ID.
	Cluster string `json:"cluster"`
	// Sinks has the sinks whose targets may be ahead of their topics, by topic.
	Sinks map[string]Convergence `json:"sinks,omitempty"`
}

// Convergence says how closely a sink's target can be brought back to the app's results after a restore.
type Convergence string

// The values of Convergence.
const (
	// Continues means that the target only receives new results.
	Continues Convergence = "continues"
	// Resent means that the target receives a table's rows again. It keeps its other rows, because they may be correct
	// results that the table has forgotten, such as those of closed windows.
	Resent Convergence = "resent"
	// Swept means that the target receives all rows that it should have, so any others can be deleted.
	Swept Convergence = "swept"
)

// RetiredStore returns the named store from [Ledger.RetiredStores], or nil.
func (l *Ledger) RetiredStore(name string) *Store { return find(l.RetiredStores, name) }

// AnyStore returns the named store, whether active or retired, or nil.
func (m *Manifest) AnyStore(name string) *Store {
	return cmp.Or(m.Store(name), m.RetiredStore(name))
}

// AnyRepartition returns the named internal topic, whether active or retired, or nil.
func (m *Manifest) AnyRepartition(topic string) *Topic {
	return cmp.Or(m.Repartition(topic), find(m.RetiredRepartitions, topic))
}

// Retire adds a store to the retired ones, unless the manifest already has a store with its name.
func (m *Manifest) Retire(s Store) {
	if m.AnyStore(s.Name) == nil {
		m.RetiredStores = append(m.RetiredStores, s)
	}
}

// Forget removes the stores and repartitions whose topics do not exist any more, as after a prune.
func (m *Manifest) Forget(exists func(topic string) bool) {
	gone := func(s Store) bool { return s.IsReplaceable() && !exists(s.Changelog) }
	goneTopic := func(t Topic) bool { return !exists(t.Topic) }
	for _, topic := range slices.DeleteFunc(m.SinkTopics(), exists) {
		m.Renew(topic)
		m.Entries = slices.DeleteFunc(m.Entries, func(e Entry) bool { return e.Place == TopicPlace(topic) && e.End != InUse })
	}
	m.Stores = slices.DeleteFunc(m.Stores, gone)
	m.RetiredStores = slices.DeleteFunc(m.RetiredStores, gone)
	m.Repartitions = slices.DeleteFunc(m.Repartitions, goneTopic)
	m.RetiredRepartitions = slices.DeleteFunc(m.RetiredRepartitions, goneTopic)
	m.Entries = slices.DeleteFunc(m.Entries, func(e Entry) bool {
		store, isStore := e.Place.Store()
		return isStore && m.AnyStore(store) == nil
	})
}

// Renew records that sink topics were deleted on purpose.
func (l *Ledger) Renew(topics ...string) {
	l.Renewed = l.Renewed.Union(checkpoint.SetOf(topics))
}

// pastSinks returns the topics of all sinks that the app has ever had.
func (m *Manifest) pastSinks() checkpoint.NameSet {
	return m.Renewed.Union(checkpoint.SetOf(m.SinkTopics()))
}

// NoteCompacted records that an input is compacted now.
func (l *Ledger) NoteCompacted(input Topic) {
	l.Compacted = merged(l.Compacted, map[string]string{input.Topic: input.ID})
}

// WasCompacted reports whether the app has ever found an input compacted. id is the topic's current [Topic.ID].
func (l *Ledger) WasCompacted(topic, id string) bool {
	compactedID, found := l.Compacted[topic]
	return found && compactedID == id
}

// Rebuilds maps each store that has ever been rebuilt, and each place in [Description.Collected], to its last rebuild. That is
// the argument for [plan.Physical.WithRebuilds]. m may be nil.
func (m *Manifest) Rebuilds() map[string]string {
	ids := map[string]string{}
	if m == nil {
		return ids
	}
	for place, id := range m.Collected {
		ids[string(place)] = id
	}
	for _, s := range slices.Concat(m.RetiredStores, m.Stores) {
		if s.Rebuild != "" {
			ids[s.Name] = s.Rebuild
		}
	}
	return ids
}

// Preloaded returns the offsets at which the app stands in the new inputs of a rebuild, unless it has committed later ones.
func (m *Manifest) Preloaded() (offsets plan.Offsets) {
	for topic, p := range m.Preloads {
		if p.TopicID == m.InputID(topic) {
			offsets = merged(offsets, plan.Offsets{topic: p.Offsets})
		}
	}
	return offsets
}

// KeepsForRollback returns the time until which a retired changelog should be kept, or false if a rollback wouldn't use it.
func (l *Ledger) KeepsForRollback(changelog string) (until time.Time, ok bool) {
	if l.Previous == nil || !slices.Contains(slices.Collect(maps.Values(l.Previous.Changelogs)), changelog) {
		return time.Time{}, false
	}
	return l.Previous.ReplacedAt.Add(RollbackPeriod), true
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
