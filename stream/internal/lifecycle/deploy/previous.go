package deploy

import (
	"fmt"
	"hash/fnv"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// This file records what a rollback needs to know about the program that a deploy replaces. catch_up.go uses that record.

// stoppedAt returns the earliest partition time at which the program stopped in some topics, or plan.NoTime.
func stoppedAt(p *manifest.PreviousProgram, topics ...string) int64 {
	var times []int64
	for _, topic := range topics {
		for _, b := range p.Inputs[topic] {
			if b.Input.Clock != nil {
				times = append(times, b.Input.Clock.Time.Latest())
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
func programID(m *manifest.Manifest) string {
	h := fnv.New64a()
	fmt.Fprintln(h, Structure(withChangelogsOf(m, nil)))
	for _, o := range m.Operators {
		fmt.Fprintln(h, o.Name, o.KindLabel, o.Inputs, o.Version, o.VersionPast, o.WithHistory)
	}
	for _, s := range m.Stores {
		fmt.Fprintln(h, s.Name, valueFormat(&s))
	}
	return fmt.Sprintf("%016x", h.Sum64())
}

// ranBefore reports whether the new program is the one that the app's last handover has replaced.
func (c *Change) ranBefore() bool {
	return c.old.Previous != nil && c.old.Previous.ID == programID(c.new)
}

// isRollback reports whether the deploy undoes the last one.
func (c *Change) isRollback() bool { return c.ranBefore() && !c.old.Previous.WasUndone }

// hasLostStore reports whether [manifest.Manifest.Forget] has removed a store that the program uses.
func hasLostStore(m *manifest.Manifest) bool {
	return slices.ContainsFunc(m.Operators, func(o manifest.Operator) bool { return o.Store != "" && m.Store(o.Store) == nil })
}

// previousProgram returns [manifest.Ledger.Previous] for the new manifest.
func (s *Succession) previousProgram() *manifest.PreviousProgram {
	old := s.old
	switch {
	case !old.IsRecorded(), hasLostStore(old):
		return nil
	case Structure(old) == Structure(s.new):
		return old.Previous
	case programID(old) == programID(s.new):
		return nil
	}
	p := &manifest.PreviousProgram{ID: programID(old), Changelogs: map[string]string{}, Inputs: map[string][]checkpoint.Bookmark{}}
	p.Generation = old.Generation
	p.WasUndone = s.isRollback()
	for _, sink := range s.new.Sinks() {
		if s.collects(sink) {
			p.Overwritten = append(p.Overwritten, s.new.PlaceOf(sink))
		}
	}
	for _, store := range old.Stores {
		p.Changelogs[store.Name] = store.Changelog
	}
	wasBackfilling := s.backfilled < Deployment(old).Blocking
	for _, o := range s.retires() {
		failed := manifest.Failures{}
		failed.Add(knownFailures(old, o, old.Entry(manifest.StorePlace(o.Store)), s.commits))
		if len(failed) > 0 {
			p.Failed = merged(p.Failed, map[string]manifest.Failures{o.Store: failed})
		}
		if count := failuresBefore(old, o, s.commits).Total(); count > 0 {
			p.FailureCounts = merged(p.FailureCounts, map[string]int64{o.Store: count})
		}
		p.Redriven = merged(p.Redriven, s.commits.cut(redrivesInto(old, o)...))
		if s.leavesSnapshot(o.Store) {
			p.Snapshots = append(p.Snapshots, o.Store)
		}
		if wasBackfilling || overlaps(old.TopicsBefore(o), s.LeftInFlight) {
			p.Unfinished = append(p.Unfinished, o.Store)
		}
		for _, topic := range old.InputsFeeding(o) {
			p.Inputs[topic] = s.commits.bookmarks(topic, old.PartitionsOf(topic))
		}
	}
	return p
}

// retires returns the old program's operators whose stores this deploy removes or replaces.
func (c *Change) retires() []*manifest.Operator {
	return slices.DeleteFunc(c.old.StoreOperators(), func(o *manifest.Operator) bool {
		return c.new.Store(o.Store) != nil && !c.isReplaced(o.Store)
	})
}

// feedsRetiredStore reports whether a topic's records are on their way to a store that the deploy removes or replaces.
func (c *Comparison) feedsRetiredStore(topic string) bool {
	return slices.ContainsFunc(c.Change.retires(), func(o *manifest.Operator) bool {
		return slices.Contains(c.Running.TopicsBefore(o), topic)
	})
}

// NoteHandover records the wall time of the deploy, and the apps that may receive duplicates from it.
func (s *Succession) NoteHandover(now time.Time, acceptsDuplicatesIn []string) {
	if p := s.new.Previous; p != nil && p != s.old.Previous {
		p.ReplacedAt = now.UTC()
		p.AcceptedDuplicates = acceptsDuplicatesIn
	}
}

// storeOfPrevious returns the retired store that the previous program used under a name, or nil.
func storeOfPrevious(m *manifest.Manifest, name string) *manifest.Store {
	return findFunc(m.RetiredStores, func(s manifest.Store) bool { return s.IsReplaceable() && s.Changelog == m.Previous.Changelogs[name] })
}
