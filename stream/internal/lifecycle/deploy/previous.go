package deploy

import (
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// This file records what a rollback needs to know about the program that a deploy replaces. catch_up.go uses that record.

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
	// Snapshots lists the kept stores whose changelogs were retired all the same, see snapshots.go.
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
	Overwritten []string `json:"overwritten,omitempty"`
	// Redriven says where the program stopped in the redrive topics that lead to the retired stores.
	Redriven Cut `json:"redriven,omitempty"`
	// AcceptedDuplicates lists the apps that the handover was allowed to send duplicates to. A rollback corrects the same
	// outputs again, but its own configuration lacks that consent.
	AcceptedDuplicates []string `json:"accepted_duplicates,omitempty"`
}

// timeIn returns the earliest partition time at which the program stopped in some topics, or plan.NoTime.
func (p *PreviousProgram) timeIn(topics ...string) int64 {
	var times []int64
	for _, topic := range topics {
		for _, b := range p.Inputs[topic] {
			if b.Input.Clock != nil {
				times = append(times, b.Input.Clock.Time.Time)
			}
		}
	}
	if len(times) == 0 {
		return plan.NoTime
	}
	return slices.Min(times)
}

// programID identifies a program regardless of the changelogs that it uses. Like everything in a manifest, it is blind to
// changes inside functions.
func (m *Manifest) programID() string {
	h := fnv.New64a()
	fmt.Fprintln(h, m.withChangelogsOf(nil).Structure())
	for _, o := range m.Operators {
		fmt.Fprintln(h, o.Name, o.KindLabel, o.Inputs, o.Version, o.VersionPast, o.WithHistory)
	}
	for _, s := range m.Stores {
		fmt.Fprintln(h, s.Name, s.valueFormat())
	}
	return fmt.Sprintf("%016x", h.Sum64())
}

// ranBefore reports whether the new program is the one that the app's last handover has replaced.
func (c *Change) ranBefore() bool {
	return c.old.Previous != nil && c.old.Previous.ID == c.new.programID()
}

// isRollback reports whether the deploy undoes the last one.
func (c *Change) isRollback() bool { return c.ranBefore() && !c.old.Previous.WasUndone }

// hasLostStore reports whether [Manifest.Forget] has removed a store that the program uses.
func (d *Description) hasLostStore() bool {
	return slices.ContainsFunc(d.Operators, func(o ManifestOperator) bool { return o.Store != "" && find(d.Stores, o.Store) == nil })
}

// previousProgram returns [Ledger.Previous] for the new manifest.
func (s *Succession) previousProgram() *PreviousProgram {
	old := s.old
	switch {
	case !old.IsRecorded(), old.hasLostStore():
		return nil
	case old.Structure() == s.new.Structure():
		return old.Previous
	case old.programID() == s.new.programID():
		return nil
	}
	p := &PreviousProgram{ID: old.programID(), Changelogs: map[string]string{}, Inputs: map[string][]checkpoint.Bookmark{}}
	p.Generation = old.Generation
	p.WasUndone = s.isRollback()
	for _, sink := range s.new.sinks() {
		if s.collects(sink) {
			p.Overwritten = append(p.Overwritten, s.new.place(sink))
		}
	}
	for _, store := range old.Stores {
		p.Changelogs[store.Name] = store.Changelog
	}
	wasBackfilling := s.backfilled < old.Deployment().Blocking
	for _, o := range s.retires() {
		failed := Failures{}
		failed.add(old.knownFailures(o, old.entry(storePlace(o.Store)), s.commits))
		if len(failed) > 0 {
			p.Failed = merged(p.Failed, map[string]Failures{o.Store: failed})
		}
		if count := old.failuresBefore(o, s.commits).total(); count > 0 {
			p.FailureCounts = merged(p.FailureCounts, map[string]int64{o.Store: count})
		}
		p.Redriven = merged(p.Redriven, s.commits.cut(old.redrivesInto(o)...))
		if s.leavesSnapshot(o.Store) {
			p.Snapshots = append(p.Snapshots, o.Store)
		}
		if wasBackfilling || overlaps(old.topicsBefore(o), s.LeftInFlight) {
			p.Unfinished = append(p.Unfinished, o.Store)
		}
		for _, topic := range old.inputsFeeding(o) {
			p.Inputs[topic] = s.commits.bookmarks(topic, old.partitionsOf(topic))
		}
	}
	return p
}

// retires returns the old program's operators whose stores this deploy removes or replaces.
func (c *Change) retires() []*ManifestOperator {
	return slices.DeleteFunc(c.old.storeOperators(), func(o *ManifestOperator) bool {
		return find(c.new.Stores, o.Store) != nil && !c.isReplaced(o.Store)
	})
}

// feedsRetiredStore reports whether a topic's records are on their way to a store that the deploy removes or replaces.
func (c *Comparison) feedsRetiredStore(topic string) bool {
	return slices.ContainsFunc(c.Change.retires(), func(o *ManifestOperator) bool {
		return slices.Contains(c.Running.topicsBefore(o), topic)
	})
}

func (c Commits) bookmarks(topic string, partitions int32) []checkpoint.Bookmark {
	bookmarks := make([]checkpoint.Bookmark, max(int(partitions), len(c[topic])))
	for partition, commit := range c[topic] {
		bookmarks[partition] = commit.Bookmark()
	}
	return bookmarks
}

// NoteHandover records the wall time of the deploy, and the apps that may receive duplicates from it.
func (s *Succession) NoteHandover(now time.Time, acceptsDuplicatesIn []string) {
	if p := s.new.Previous; p != nil && p != s.old.Previous {
		p.ReplacedAt = now.UTC()
		p.AcceptedDuplicates = acceptsDuplicatesIn
	}
}

// KeepsForRollback returns the time until which a retired changelog should be kept, or false if a rollback wouldn't use it.
func (l *Ledger) KeepsForRollback(changelog string) (until time.Time, ok bool) {
	if l.Previous == nil || !slices.Contains(slices.Collect(maps.Values(l.Previous.Changelogs)), changelog) {
		return time.Time{}, false
	}
	return l.Previous.ReplacedAt.Add(RollbackPeriod), true
}

// storeOfPrevious returns the retired store that the previous program used under a name, or nil.
func (l *Ledger) storeOfPrevious(name string) *ManifestStore {
	return findFunc(l.RetiredStores, func(s ManifestStore) bool { return s.IsReplaceable() && s.Changelog == l.Previous.Changelogs[name] })
}
