package deploy

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/state"
)

// This file records the switch to rebuilt stores, and the corrections that their outputs still need.

// Cutover records at which input offsets the app has adopted a rebuild. It stays in the manifest until the new program
// has committed.
//
// The manifest write isn't fenced. If a process is suspended just before that write, the group can readmit the previous
// program, which then processes records that the rebuilt stores lack. The next start notices that the offsets have
// moved, and rebuilds the stores again.
type Cutover struct {
	Rebuild    string `json:"rebuild"`
	Generation int64  `json:"generation"`
	// Retirement has the inputs and a checksum of their offsets.
	Retirement
}

// isPending reports whether no task of the new program has committed yet. c may be nil.
func (c *Cutover) isPending(commits Commits) bool {
	if c == nil {
		return false
	}
	for _, partitions := range commits {
		for _, commit := range partitions {
			deployed := commit.Checkpoint.Work.Deployed
			isCorrecting := deployed.Backfilled == c.Generation-1 && deployed.Table != 0
			if deployed.Backfilled >= c.Generation || isCorrecting {
				return false
			}
		}
	}
	return true
}

// missed reports whether a store lacks records that the previous program has processed after the cutover.
func (c *Cutover) missed(s *ManifestStore, commits Commits) bool {
	return c.isPending(commits) && s.Rebuild == c.Rebuild && c.isOutdated(commits)
}

// Correction records that an output may hold outdated rows from a table. Each task sends the corrected rows before it
// reads any input.
type Correction struct {
	Generation int64  `json:"generation"`
	Store      string `json:"store"`
	// Output identifies the output, in the form "topic NAME".
	Output string `json:"output"`
	// Previous names the retired store that produced the output's current rows. Only rows that differ from that store are
	// sent. If Previous is "", all rows are sent.
	Previous string `json:"previous,omitempty"`
}

// isPending reports whether some task has yet to commit the correction.
func (c Correction) isPending(m *Manifest, commits Commits) bool {
	s := find(m.Stores, c.Store)
	return s != nil && m.backfilledIn(s, commits) < c.Generation
}

// partitionsOf returns the partition count of a topic that the app reads.
func (m *Manifest) partitionsOf(topic string) int32 {
	return find(slices.Concat(m.Topics, m.Repartitions), topic).Partitions
}

// IsCuttingOver reports whether the app has adopted a rebuild, but hasn't caught up with it or corrected all outputs yet.
func (m *Manifest) IsCuttingOver(commits Commits) bool {
	isPending := func(c Correction) bool { return c.isPending(m, commits) }
	isBehind := len(m.HeadStart.aheadOf(commits)) > 0
	return isBehind || m.Cutover.isPending(commits) || slices.ContainsFunc(m.Corrections, isPending)
}

// CorrectsWith reports whether a correction may still need a retired changelog.
func (m *Manifest) CorrectsWith(changelog string) bool {
	return slices.ContainsFunc(m.Corrections, func(c Correction) bool {
		previous := find(m.RetiredStores, c.Previous)
		return previous != nil && previous.Changelog == changelog
	})
}

// cutOver retires the stores that a rebuild replaces, and sets Cutover and Corrections. It reports whether the deploy
// needs a new generation for them.
func (m *Manifest) cutOver(old *Manifest, commits Commits) (needsGeneration bool) {
	if old.Cutover.isPending(commits) {
		m.Cutover = old.Cutover
	}
	for _, c := range old.Corrections {
		if c.isPending(old, commits) {
			m.Corrections = append(m.Corrections, c)
		}
	}

	cutover := &Cutover{Generation: m.Generation + 1}
	for _, c := range m.corrections(old) {
		c.Generation = cutover.Generation
		m.Corrections = append(m.Corrections, c)
		needsGeneration = true
	}
	for _, s := range m.Stores {
		if was := old.anyStore(s.Name); was != nil && m.isReplaced(s.Name) {
			previous := *was
			previous.Name = m.retiredName(was)
			m.RetiredStores = append(m.RetiredStores, previous)
			needsGeneration = true
		}
		if m.isRebuilt(s.Name) {
			cutover.Rebuild = s.Rebuild
			cutover.Topics = append(cutover.Topics, m.inputsFeeding(find(m.Operators, s.Operator))...)
		}
	}
	m.sortOwn()
	if cutover.Rebuild == "" {
		return needsGeneration
	}
	slices.Sort(cutover.Topics)
	cutover.Topics = slices.Compact(cutover.Topics)
	cutover.Sum = commits.sum(cutover.Topics)
	m.Cutover = cutover
	return true
}

// adoptTurns records the latest turns of a complete rebuild.
//
// Suppose that the rebuilt store includes 12:05, and then receives 12:01 from another partition, because the producer was
// late or the rebuild had no head start. The record must be counted as out of order. The app's checkpoints don't always
// show that: the repartition topic may be new, or the previous program may have filtered out the record from 12:05.
//
// To keep the manifest small, it leaves out the topics whose checkpoints have already reached the rebuild's turns.
func (m *Manifest) adoptTurns(rebuilt plan.Turns, commits Commits) {
	earlier := m.RebuiltTurns
	m.RebuiltTurns = plan.Turns{}
	for _, t := range slices.Concat(m.Topics, m.Repartitions) {
		var turns []plan.Turn
		isAhead := false
		for partition := range max(len(rebuilt[t.Topic]), len(earlier[t.Topic])) {
			turn := m.translateTurn(rebuilt.At(t.Topic, partition))
			if previous := earlier.At(t.Topic, partition); previous.Compare(&turn) > 0 {
				turn = previous
			}
			turns = append(turns, turn)
			committed := commits.OfTask([]string{t.Topic}, partition).Task.LatestTurn
			isAhead = isAhead || turn.Compare(&committed) > 0
		}
		if isAhead {
			m.RebuiltTurns[t.Topic] = turns
		}
	}
}

// translateTurn converts a position in the rebuild's processing order to the app's order. A rebuild runs as a new app
// with default source ranks, so the rank is mapped to the app's. The path is dropped, because the rebuild has fewer
// outputs and its paths don't match the app's.
func (m *Manifest) translateTurn(turn plan.Turn) plan.Turn {
	turn.Path = ""
	if i := slices.IndexFunc(m.Ranks, func(r plan.Rank) bool { return plan.FirstRank(r.Number) == turn.Rank }); i >= 0 {
		turn.Rank = m.Ranks[i].Rank
	}
	return turn
}

// inputsFeeding returns the input topics whose records change an operator's store.
func (m *Manifest) inputsFeeding(o *ManifestOperator) []string {
	return m.feedOf(slices.Concat(m.writersOf(o)...)...).topics
}

// retiredName returns the name under which this deploy retires an earlier program's store.
func (m *Manifest) retiredName(was *ManifestStore) string {
	if now := find(m.Stores, was.Name); now != nil {
		return fmt.Sprintf("%s.before-%s", now.Name, now.Rebuild)
	}
	return was.Name
}

// backfill returns the backfill that carries out a correction, or false if the store or the output is gone.
func (c Correction) backfill(m *Manifest) (plan.Backfill, bool) {
	b := plan.Backfill{Generation: c.Generation, Store: c.Store, Corrects: c.Output, Receivers: map[string]bool{}}
	s := find(m.Stores, c.Store)
	if s == nil {
		return b, false
	}
	if previous := find(m.RetiredStores, c.Previous); previous != nil {
		b.Previous = previous.spec()
		b.PreviousWindows = previous.Windows
	}
	for _, sink := range m.correctableOutputs(find(m.Operators, s.Operator)) {
		if m.place(sink) == c.Output {
			for _, o := range m.pathTo(sink) {
				b.Receivers[o.Name] = true
			}
		}
	}
	return b, len(b.Receivers) > 0
}

// spec returns what a task needs to restore a retired store.
func (s *ManifestStore) spec() *state.Spec {
	spec := &state.Spec{Name: s.Name, Topic: s.Changelog, WindowSize: duration(s.WindowSizeMS), Retention: duration(s.RetentionMS)}
	for _, kind := range []state.Kind{state.Window, state.Session} {
		if kind.String() == s.Kind {
			spec.Kind = kind
		}
	}
	return spec
}
