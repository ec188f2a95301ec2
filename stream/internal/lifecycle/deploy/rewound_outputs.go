package deploy

import (
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// A reset or a restore rewinds an app's tables, but not its keyed outputs. Suppose that a bad version has written the keys a
// and x, and that the right table has a and b. Only the bad version's changelog knows about x. So:
//
//  1. The command records a [Correction] for the output, and copies the changelog's keys before it deletes that topic. The
//     copy is a retired store. Any program may start next, so the correction is still unassigned.
//  2. The next start assigns the correction to the table that now feeds the output.
//  3. Once the app has caught up, each task compares its table with the copy. It sends a and b again, and deletes x. Until then, the
//     output receives nothing from the table, see [plan.Backfill.Withheld].
//
// If another command, a deploy or a rescale comes first, the unfinished corrections are assigned again. A deploy's own corrections
// for such an output wait too, because its rebuilt table is just as incomplete.

// isUnassigned reports whether the app hasn't started since a reset or a restore recorded the correction.
func (c Correction) isUnassigned() bool { return c.AwaitsInput && c.Generation == 0 }

// awaitsInput reports whether a generation's corrections begin only when the app has caught up.
func (l *Ledger) awaitsInput(generation int64) bool {
	return slices.ContainsFunc(l.Corrections, func(c Correction) bool { return c.AwaitsInput && c.Generation == generation })
}

// KeyedOutput is an output that is corrected after a reset or a restore.
type KeyedOutput struct {
	// Place identifies the output, Operator writes it, and Name is a text such as "sink totals".
	Place, Operator, Name string
	// Inputs are the topics on which its rows depend. FormerInputs are those that were removed or recreated.
	Inputs, FormerInputs []string
	HasWindows           bool
	// LosesRows is false if the output can only receive its current rows again.
	LosesRows bool
	// Partitions is its table's partition count.
	Partitions int32
	// SinkTopic holds the rows on their way to a sink's target, or is "". The caller sets IsBehind if some are still waiting there.
	SinkTopic string
	IsBehind  bool
}

// KeyedOutputs returns the keyed outputs that hold the rows of tables. It relies on [ManifestTopic.Compacted].
func (m *Manifest) KeyedOutputs() (outputs []KeyedOutput) {
	for _, sink := range m.sinks() {
		output := KeyedOutput{Place: m.place(sink), Operator: sink.Name, Name: m.describeOutputs(sink)}
		output.Inputs = m.feedOf(namesOf(m.walk(sink.Inputs, m.dependencies))...).topics
		output.LosesRows = m.canDeleteRows(sink)
		if !sink.writesTopic() {
			output.SinkTopic = m.topicOf(*sink)
		}
		tables := m.tablesOfKeyed(sink)
		for _, table := range tables {
			output.FormerInputs = append(output.FormerInputs, m.formerInputs(table)...)
			output.HasWindows = table.Windows != nil
			output.Partitions = find(m.Stores, table.Store).Partitions
		}
		if len(tables) > 0 {
			outputs = append(outputs, output)
		}
	}
	return outputs
}

// UncorrectableOutputs names the keyed outputs in which outdated rows will stay. A reset or a restore has announced that it
// will write some outputs again, and that it will delete rows from the corrected ones.
func (d *Description) UncorrectableOutputs(rewritten, corrected []string) (names []string) {
	for _, sink := range d.sinks() {
		name := d.describeOutputs(sink)
		isKeyed := sink.Output.Keyed || d.writtenTopic(sink).Compacted
		isCorrected := slices.Contains(corrected, name) && len(d.tablesOfKeyed(sink)) > 0 // a topic can have several writers
		if isKeyed && !isCorrected && slices.Contains(rewritten, name) {
			names = append(names, name)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// Upserts reports whether a topic holds the records for a sink whose target upserts.
func (d *Description) Upserts(topic string) bool {
	return slices.ContainsFunc(d.sinks(), func(sink *ManifestOperator) bool { return sink.Output.Keyed && d.topicOf(*sink) == topic })
}

// CopyID returns the [ManifestStore.Rebuild] of the store that keeps a replaced changelog's keys. It depends only on the topic,
// so whoever finishes the command knows which topics to copy.
func CopyID(changelog string, topicID [16]byte) string {
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE(append(topicID[:], changelog...)))
}

// rewinding records one reset or restore in the manifest that the command is about to replace.
type rewinding struct {
	*Manifest
	// commits are the app's offsets before the command.
	commits Commits
}

// Rewind records the corrections that some outputs will need after a reset or a restore. commits are the app's offsets before
// that command, and topicIDs has the existing topics that it may delete.
func (m *Manifest) Rewind(outputs []KeyedOutput, commits Commits, topicIDs map[string][16]byte) {
	r := rewinding{m, commits}
	list := m.unfinishedRewind(commits)
	for _, output := range outputs {
		for _, c := range r.writersOfRows(output) {
			was := m.anyStore(c.Previous)
			if id, isDeleted := topicIDs[was.Changelog]; isDeleted && was.IsReplaceable() {
				list = append(list, Correction{Store: c.Store, Output: c.Output, Previous: r.addCopy(*was, c.Store, id)})
			}
		}
		if !slices.ContainsFunc(list, func(c Correction) bool { return c.Output == output.Place }) {
			list = append(list, Correction{Output: output.Place})
		}
	}
	m.Corrections = slices.DeleteFunc(m.Corrections, func(c Correction) bool { return c.AwaitsInput })
	for _, c := range list {
		m.Corrections = append(m.Corrections, Correction{
			Store: c.Store, Output: c.Output, Previous: c.Previous, AwaitsInput: true, NeedsAllWindows: c.NeedsAllWindows || m.mayFilter(c.Output),
		})
	}
}

// writersOfRows returns a correction for each store whose keys an output may hold. Previous names that store.
//
// The command discards the records that wait for a sink. They may include the deletions from a correction that the tasks have
// long finished, so such a sink may hold the keys of any earlier version of its table.
func (r rewinding) writersOfRows(output KeyedOutput) (list []Correction) {
	place := output.Place
	for _, sink := range r.sinksOf(place) {
		for _, table := range r.tablesOfKeyed(sink) {
			for _, s := range slices.Concat(r.Stores, r.RetiredStores) {
				hasWritten := s.Name == table.Store || (output.IsBehind && strings.HasPrefix(s.Name, table.Store+".before-"))
				if hasWritten && r.canDeleteRows(sink) {
					list = append(list, Correction{Store: table.Store, Output: place, Previous: s.Name})
				}
			}
		}
	}
	if removed := r.retired(place); removed != nil {
		for _, s := range slices.Concat(r.Stores, r.RetiredStores) {
			if slices.Contains(slices.Collect(maps.Values(removed.Changelogs)), s.Changelog) {
				list = append(list, Correction{Store: s.Name, Output: place, Previous: s.Name})
			}
		}
	}
	for _, c := range r.Corrections {
		isFromDeploy := !c.AwaitsInput && !c.IsCollected
		mayBeUnwritten := output.IsBehind || c.isPending(r.Manifest, r.commits)
		if isFromDeploy && c.Output == place && r.anyStore(c.Previous) != nil && mayBeUnwritten {
			list = append(list, c)
		}
	}
	return list
}

func (d *Description) canDeleteRows(sink *ManifestOperator) bool {
	return sink.Output.WindowsOf != "" || d.passesTombstones(sink)
}

// addCopy adds the retired store that will keep the keys of an earlier version of a table, and returns its name.
func (r rewinding) addCopy(was ManifestStore, table string, topicID [16]byte) string {
	copied := was
	copied.Rebuild = CopyID(was.Changelog, topicID)
	copied.Name = table + ".before-" + copied.Rebuild
	copied.Changelog = plan.ChangelogTopic(r.App, state.Spec{Name: table, Rebuild: copied.Rebuild})
	r.retire(copied)
	r.put(Entry{Place: storePlace(copied.Name), MissedUntil: plan.NoTime, End: Forgotten, Inputs: r.entry(storePlace(was.Name)).Inputs})
	return copied.Name
}

func (m *Manifest) retire(s ManifestStore) {
	if m.anyStore(s.Name) == nil {
		m.RetiredStores = append(m.RetiredStores, s)
	}
}

// WrittenRows returns the copies that [Manifest.Rewind] has added or kept. They outlast the command.
func (m *Manifest) WrittenRows() []ManifestStore {
	return slices.DeleteFunc(slices.Concat(m.Stores, m.RetiredStores), func(s ManifestStore) bool {
		return !slices.ContainsFunc(m.Corrections, func(c Correction) bool { return c.isUnassigned() && c.Previous == s.Name })
	})
}

// WrittenRowTopics returns the topics of the [Manifest.WrittenRows].
func (m *Manifest) WrittenRowTopics() (topics []string) {
	for _, s := range m.WrittenRows() {
		topics = append(topics, s.Changelog)
	}
	return topics
}

// RewoundPartitions returns the partition counts that tables had before a reset or a restore, by store. A table can only be
// compared with its copy if it gets the same count again.
func (m *Manifest) RewoundPartitions() map[string]int32 {
	counts := map[string]int32{}
	for _, c := range m.Corrections {
		if was := m.anyStore(c.Previous); c.AwaitsInput && was != nil {
			counts[c.Store] = max(counts[c.Store], was.Partitions)
		}
	}
	return counts
}

// unfinishedRewind returns the corrections that an earlier reset or restore still needs.
//
// The first process after a reset records its manifest before it creates the changelogs. If it dies in between, the next process
// finds those stores missing, although no task has begun their corrections.
func (m *Manifest) unfinishedRewind(commits Commits) []Correction {
	return slices.DeleteFunc(slices.Clone(m.Corrections), func(c Correction) bool {
		awaitsStore := find(m.Stores, c.Store) == nil && !commits.anyHasBackfilled(c.Generation)
		isUnfinished := awaitsStore || c.isPending(m, commits)
		return !c.AwaitsInput || !isUnfinished
	})
}

// anyHasBackfilled reports whether some task has finished its backfills for a generation.
func (c Commits) anyHasBackfilled(generation int64) bool {
	return slices.ContainsFunc(c.all(), func(one checkpoint.Commit) bool { return one.Checkpoint.Work.Deployed.Backfilled >= generation })
}

// continueRewind adds the corrections that a reset or a restore still needs. A task runs its backfills by generation, and a
// deploy's backfills may have to precede the input. So these corrections always start a last generation, all of which awaits the input.
func (s *Succession) continueRewind() {
	unfinished := s.old.unfinishedRewind(s.commits)
	isOutdated := func(c Correction) bool {
		was := s.new.anyStore(c.Previous)
		now := find(s.new.Stores, c.Store)
		isRescaled := was != nil && now != nil && was.Partitions != now.Partitions
		return c.isUnassigned() || c.Generation < s.new.Generation || isRescaled
	}
	if !slices.ContainsFunc(unfinished, isOutdated) {
		s.new.Corrections = append(s.new.Corrections, unfinished...)
		return
	}
	generation := s.new.Generation + 1
	for _, earlier := range unfinished {
		for _, c := range s.reassign(earlier) {
			c.Generation = generation
			c.AwaitsInput = true
			if !slices.Contains(s.new.Corrections, c) {
				s.new.Corrections = append(s.new.Corrections, c)
			}
			s.new.Generation = generation
		}
	}
	s.new.postponeCorrections()
}

// postponeCorrections moves the deploys' corrections for withheld outputs to the generation that awaits the input. Those that
// only send all rows are dropped, because the rewind's correction does that too. A comparison must stay: some tasks may have
// caught up before the deploy, and have written keys that only the deploy's previous store knows.
func (m *Manifest) postponeCorrections() {
	withheld := map[string]bool{}
	for _, c := range m.Corrections {
		if b, _ := c.backfill(m); b.Withheld != nil {
			withheld[c.Output] = true
		}
	}
	m.Corrections = slices.DeleteFunc(m.Corrections, func(c Correction) bool { return withheld[c.Output] && !c.AwaitsInput && c.Previous == "" })
	for i, c := range m.Corrections {
		if withheld[c.Output] {
			m.Corrections[i].Generation = m.Generation
		}
	}
}

// reassign returns the corrections with which the program carries out one that was made for an earlier program.
func (s *Succession) reassign(earlier Correction) (list []Correction) {
	was := s.old.anyStore(earlier.Previous)
	sinks := s.new.sinksOf(earlier.Output)
	for _, sink := range sinks {
		tables := s.new.tablesOfKeyed(sink)
		heir := slices.IndexFunc(tables, func(table *ManifestOperator) bool { return table.Store == earlier.Store })
		if heir < 0 && len(sinks) == 1 { // a key that is missing from any of the sink's tables is looked up in their result
			heir = 0
		}
		for i, table := range tables {
			allRows := Correction{Store: table.Store, Output: earlier.Output, Refilters: sink.Output.WindowsOf != ""}
			allRows.NeedsAllWindows = allRows.Refilters && earlier.NeedsAllWindows && s.new.mayShareRows(sink)
			isCompared := i == heir && was != nil && s.new.canDeleteRows(sink) && s.canCompare(was, table)
			if isCompared {
				differences := allRows
				differences.Previous = was.Name
				differences.FormerKeys = was.deletesRows()
				list = append(list, differences)
			}
			if !isCompared || len(tables) > 1 {
				list = append(list, allRows)
			}
		}
	}
	return list
}

// canCompare reports whether a row is outdated if a copy has it, but the same partition of a table doesn't.
func (s *Succession) canCompare(was *ManifestStore, table *ManifestOperator) bool {
	now := find(s.new.Stores, table.Store)
	hasOwnPartitioner := func(input ManifestTopic) bool { return input.Partitioner != record.KafkaHash }
	mayMove := !slices.Equal(was.Sources, now.Sources) && slices.ContainsFunc(s.new.Topics, hasOwnPartitioner)
	lacksInput := len(inputsMissingFrom(s.new.completeEntry(table), s.old.entry(storePlace(was.Name)), table)) > 0
	keepsWindows := was.Windows != nil && lacksInput
	return s.hasSameRowKeys(was, now) && !mayMove && !keepsWindows
}

// UncorrectedOutputs returns the outputs in which the new program can't delete the rows that a reset or a
// restore has made outdated.
func (s *Succession) UncorrectedOutputs() (outputs []string) {
	for _, earlier := range s.old.unfinishedRewind(s.commits) {
		isAssigned := func(c Correction) bool { return c.Output == earlier.Output && c.Previous == earlier.Previous }
		if earlier.Previous != "" && !slices.ContainsFunc(s.new.Corrections, isAssigned) && s.new.hasPlace(earlier.Output) {
			outputs = append(outputs, s.new.describeOutputs(s.new.sinksOf(earlier.Output)...))
		}
	}
	return slices.Compact(outputs)
}
