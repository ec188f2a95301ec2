package deploy

import (
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/state"
)

// This file records the switch to rebuilt stores, and the rows that their outputs are still owed.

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
	return c.isPending(commits) && s.Rebuild == c.Rebuild && commits.sum(c.Topics) != c.Sum
}

// Correction says that a table's outputs may have outdated rows. Each task corrects them before it reads input.
type Correction struct {
	Generation int64  `json:"generation"`
	Store      string `json:"store"`
	// Previous names the retired store from before a rebuild. The outputs receive the rows that differ from it. If
	// Previous is "", a Version between the table and an output has changed, and the outputs receive all rows.
	Previous string `json:"previous,omitempty"`
}

// isPending reports whether some task has yet to commit the correction.
func (c Correction) isPending(m *Manifest, commits Commits) bool {
	s := find(m.Stores, c.Store)
	if s == nil {
		return false
	}
	for _, topic := range s.Sources {
		if isRedriveTopic(m, topic) {
			continue
		}
		if len(commits[topic]) < int(m.partitionsOf(topic)) {
			return true
		}
		for _, commit := range commits[topic] {
			if commit.Checkpoint.Work.Deployed.Backfilled < c.Generation {
				return true
			}
		}
	}
	return false
}

// partitionsOf returns the partition count of a topic that the app reads.
func (m *Manifest) partitionsOf(topic string) int32 {
	return find(slices.Concat(m.Topics, m.Repartitions), topic).Partitions
}

// IsCuttingOver reports whether the app has adopted a rebuild, but hasn't run with it or corrected all outputs yet.
func (m *Manifest) IsCuttingOver(commits Commits) bool {
	isPending := func(c Correction) bool { return c.isPending(m, commits) }
	return m.Cutover.isPending(commits) || slices.ContainsFunc(m.Corrections, isPending)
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

	generation := m.Generation + 1
	cutover := &Cutover{Generation: generation}
	for _, s := range m.Stores {
		o := find(m.Operators, s.Operator)
		if o == nil || o.Store != s.Name {
			continue
		}
		if len(m.outputsWithNewVersions(o, old)) > 0 {
			m.Corrections = append(m.Corrections, Correction{Generation: generation, Store: s.Name})
			needsGeneration = true
		}
		if !m.isRebuilt(s.Name, old) {
			continue
		}
		cutover.Rebuild = s.Rebuild
		cutover.Topics = append(cutover.Topics, m.inputsFeeding(o)...)
		if was := old.anyStore(s.Name); was != nil {
			previous := *was
			previous.Name = fmt.Sprintf("%s.before-%s", s.Name, s.Rebuild)
			m.RetiredStores = append(m.RetiredStores, previous)
			m.Corrections = append(m.Corrections, Correction{generation, s.Name, previous.Name})
		}
	}
	if cutover.Rebuild == "" {
		return needsGeneration
	}
	slices.Sort(cutover.Topics)
	cutover.Topics = slices.Compact(cutover.Topics)
	cutover.Sum = commits.sum(cutover.Topics)
	m.Cutover = cutover
	m.sortOwn()
	return true
}

// inputsFeeding returns the input topics whose records change an operator's store.
func (m *Manifest) inputsFeeding(o *ManifestOperator) []string {
	return m.feedOf(slices.Concat(m.writersOf(o)...)...).topics
}

// backfill returns the backfill that carries out a correction, or false if no output needs the correction.
func (c Correction) backfill(m *Manifest) (plan.Backfill, bool) {
	b := plan.Backfill{Generation: c.Generation, Store: c.Store, Corrects: true, Receivers: map[string]bool{}}
	s := find(m.Stores, c.Store)
	if s == nil {
		return b, false
	}
	if previous := find(m.RetiredStores, c.Previous); previous != nil {
		b.Previous = &state.Spec{Name: previous.Name, Topic: previous.Changelog}
	}
	for _, sink := range m.outputsOf(find(m.Operators, s.Operator)).tables {
		start := find(m.Starts, m.place(sink))
		if start != nil && start.Generation >= c.Generation {
			continue // the output is new, so it receives all rows anyway
		}
		for _, o := range m.statelessPathTo(sink) {
			b.Receivers[o.Name] = true
		}
	}
	return b, len(b.Receivers) > 0
}

// tableOutputs are the sinks that a table's updates reach without passing another store.
type tableOutputs struct {
	// tables receive the rows, perhaps filtered, mapped or joined with other tables. For streams, stream operators have
	// turned the updates into events, which must not be repeated.
	tables, streams []*ManifestOperator
	// viaRepartition is set if a repartition lies on the way to one of the tables.
	viaRepartition bool
}

// outputsOf returns the outputs of an operator's store. There are none unless the store holds a table.
func (m *Manifest) outputsOf(table *ManifestOperator) (outputs tableOutputs) {
	if table == nil || !table.hasRows() || table.Final() {
		return outputs
	}
	isRepartition := func(o *ManifestOperator) bool { return o.Role == prop.Repartition }
	emitsUpdates := func(name string) bool {
		o := find(m.Operators, name)
		return o != nil && o.Emits == prop.Updates
	}
	for _, sink := range m.reached(table.Name, func(o *ManifestOperator) bool { return o != table && o.Store != "" }) {
		switch {
		case sink.Role != prop.Sink:
		case slices.ContainsFunc(sink.Inputs, emitsUpdates):
			outputs.tables = append(outputs.tables, sink)
			outputs.viaRepartition = outputs.viaRepartition || slices.ContainsFunc(m.statelessPathTo(sink), isRepartition)
		default:
			outputs.streams = append(outputs.streams, sink)
		}
	}
	return outputs
}

// statelessPathTo returns a sink and the operators between it and the nearest stores upstream.
func (m *Manifest) statelessPathTo(sink *ManifestOperator) []*ManifestOperator {
	hasStore := func(o *ManifestOperator) bool { return o.Store != "" }
	return slices.DeleteFunc(m.walk([]string{sink.Name}, func(o *ManifestOperator) []string {
		if hasStore(o) {
			return nil
		}
		return o.senders()
	}), hasStore)
}

// outputVersions returns the versions of the stateless operators through which tables reach an output.
func (m *Manifest) outputVersions(place string) []string {
	var operators []*ManifestOperator
	for i := range m.Operators {
		if o := &m.Operators[i]; o.Role == prop.Sink && m.place(o) == place {
			operators = append(operators, m.statelessPathTo(o)...)
		}
	}
	return versionsOf(operators)
}

// outputsWithNewVersions returns a table's existing outputs for which a Version on the way has changed.
func (m *Manifest) outputsWithNewVersions(table *ManifestOperator, old *Manifest) []*ManifestOperator {
	return slices.DeleteFunc(m.outputsOf(table).tables, func(sink *ManifestOperator) bool {
		place := m.place(sink)
		return !old.hasPlace(place) || slices.Equal(old.outputVersions(place), m.outputVersions(place))
	})
}

// rewrittenOutputs describes the outputs that will receive all rows of their tables again.
func (c *comparison) rewrittenOutputs() {
	for i := range c.new.Operators {
		table := &c.new.Operators[i]
		if len(c.new.outputsWithNewVersions(table, c.old)) == 0 {
			continue
		}
		outputs := c.new.outputsOf(table)
		what := fmt.Sprintf("a Version between store %q and an output has changed", table.Store)
		if outputs.viaRepartition {
			c.found = append(c.found, Difference{
				Class: Incompatible, Operator: table.Name, final: true,
				What: what + ", but its rows can't pass a repartition again",
				Do:   "keep the previous Version, so that the change applies only to new updates",
			})
			continue
		}
		c.add(Rebuilt, table.Name, "", what, "all rows will be written to "+c.new.describeOutputs(outputs.tables))
	}
}

// describeOutputs returns a text such as "topic totals and sink rows".
func (m *Manifest) describeOutputs(sinks []*ManifestOperator) string {
	var names []string
	for _, sink := range sinks {
		if sink.Calls == prop.ForEffects {
			names = append(names, "sink "+sink.Name)
		} else {
			names = append(names, m.place(sink))
		}
	}
	return strings.Join(names, " and ")
}
