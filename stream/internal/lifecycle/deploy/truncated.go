package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// A rebuild or a reset may recompute windows from a topic that has lost its beginning. Suppose that an app counts by the hour,
// and its [checkpoint.Timeline] shows that the deleted records reached 1:50. The output already has the complete count for 1:00,
// so the app must leave that window out. The ledger records that in [Entry.MissedUntil], as for a store that a deploy has added.

// Truncation describes the records that a partition has lost.
type Truncation struct {
	checkpoint.Gap
	// Reached is how far event time has come in the whole topic.
	Reached int64
}

// latestLost returns the latest event time at which the windows w lack a record, or plan.NoTime.
//
// If the app never read the lost records, the time of its first record stands in for theirs. In a quiet partition, that record
// can be recent. The app's open windows have always done without those records, so they then go on counting.
func (t Truncation) latestLost(w *plan.Windows) int64 {
	if t.Kind == checkpoint.BeforeFirst && w.AcceptsUntil(t.Until) >= t.Reached {
		return plan.NoTime
	}
	return t.Until
}

// GapBefore describes what a task lacks if it begins to reread an input partition at an offset.
func (c Commits) GapBefore(topic string, partition int32, offset int64) checkpoint.Gap {
	commit := c.at(topic, partition)
	if offset == 0 && !commit.Checkpoint.Provenance.Cut {
		return checkpoint.Gap{}
	}
	return new(commit.Timeline()).Before(offset, c.latestTime(topic))
}

// at returns a partition's commit, or the zero value.
func (c Commits) at(topic string, partition int32) checkpoint.Commit {
	if int(partition) >= len(c[topic]) {
		return checkpoint.Commit{}
	}
	return c[topic][partition]
}

// latestTime returns the greatest time in a topic's timelines.
func (c Commits) latestTime(topic string) (time int64) {
	for i := range c[topic] {
		time = max(time, c[topic][i].Checkpoint.Timeline.End().Time)
	}
	return time
}

// hasGap reports whether a task has recorded a gap of at least some kind in a topic.
func (c Commits) hasGap(topic string, kind checkpoint.GapKind) bool {
	return slices.ContainsFunc(c[topic], func(one checkpoint.Commit) bool { return one.Checkpoint.Timeline.Gap.Kind >= kind })
}

// TruncationsAtReset returns the truncated partitions, by topic, that an app is about to reread after a reset.
func (c Commits) TruncationsAtReset() map[string][]Truncation {
	lost := map[string][]Truncation{}
	for topic, partitions := range c {
		for partition, commit := range partitions {
			if !commit.Checkpoint.Reset.FedState {
				continue
			}
			if gap := c.GapBefore(topic, int32(partition), commit.Offset); gap.Kind != checkpoint.NoGap {
				lost[topic] = append(lost[topic], Truncation{gap, c.latestTime(topic)})
			}
		}
	}
	return lost
}

// FindTruncations sets h.Truncations from the other fields. If the deploy's rebuild has begun, pending is that rebuild and
// rebuilt has its commits. Only the records that the rebuild hasn't read then count as lost.
func (h *History) FindTruncations(pending *Rebuild, rebuilt Commits) {
	h.Truncations = map[string][]Truncation{}
	for topic, loss := range h.Losses {
		if !loss.Beginning {
			continue
		}
		isReadInFull := pending != nil && !slices.Contains(pending.Seeds.Resumed, topic)
		for i := range int32(max(len(h.Starts[topic]), len(h.Commits[topic]))) {
			start := h.Starts.At(topic, i)
			own := rebuilt.at(topic, i)
			gap := own.Checkpoint.Timeline.Gap
			if hasReadOn := isReadInFull && own.Checkpoint.Task.Commits > 0 && own.Offset >= start; !hasReadOn {
				gap = h.Commits.GapBefore(topic, i, start)
			}
			if gap.Kind != checkpoint.NoGap {
				h.Truncations[topic] = append(h.Truncations[topic], Truncation{gap, h.Commits.latestTime(topic)})
			}
		}
		if h.Truncations[topic] == nil {
			h.Losses[topic] = Loss{Compacted: loss.Compacted}
		}
	}
}

// Truncations returns what the inputs had lost when the rebuild was planned.
func (r *Rebuild) Truncations() map[string][]Truncation { return r.compared.history.Truncations }

// NeedsAllOf returns [plan.Deployment.NeedsAllOf]. It leaves out the inputs whose loss has been accepted already.
func (m *Manifest) NeedsAllOf(isAccepted func(topic string) bool) (inputs []string) {
	for _, t := range m.Topics {
		if t.Role == "source" && !t.Compacted && !isAccepted(t.Topic) && len(m.Gaps(map[string]Loss{t.Topic: {Beginning: true}})) > 0 {
			inputs = append(inputs, t.Topic)
		}
	}
	return inputs
}

// LacksRecordsOf reports whether an app is already doing without some of an input's records, with the consent of its last reset.
func (c Commits) LacksRecordsOf(topic string) bool { return c.hasGap(topic, checkpoint.BeforeFirst) }

// AcceptsLossIn reports whether the rebuild may continue if retention overtakes it in an input.
func (r *Rebuild) AcceptsLossIn(topic string) bool {
	c := r.compared
	consents := func(o *ManifestOperator) bool { return len(c.choosers(o, plan.FromRetained)) > 0 }
	return c.history.Losses[topic].Beginning || (slices.ContainsFunc(c.new.named(r.Operators), consents) && !slices.Contains(r.LookedUp, topic))
}

// incomplete implements [plan.Deployment.Incomplete].
func (m *Manifest) incomplete(topic string, until int64) map[string]int64 {
	stores := map[string]int64{}
	for _, o := range m.storeOperators() {
		if !m.hasWindows(find(m.Stores, o.Store)) || !slices.Contains(m.topicsBefore(o), topic) {
			continue
		}
		if time := m.latestMissing(o, lostUntil(until, m.inputsFeeding(o))); time != plan.NoTime {
			stores[o.Store] = time
		}
	}
	return stores
}

// lostUntil returns the truncations of some topics that have lost all records up to a time.
func lostUntil(time int64, topics []string) map[string][]Truncation {
	lost := map[string][]Truncation{}
	for _, topic := range topics {
		lost[topic] = []Truncation{{Gap: checkpoint.Gap{Kind: checkpoint.AtStart, Until: time}}}
	}
	return lost
}

// addedWindows returns the operators that need complete windows and whose stores begin empty.
func (m *Manifest) addedWindows(old *Manifest) (added []*ManifestOperator) {
	for i := range m.Operators {
		o := &m.Operators[i]
		if s := find(m.Stores, o.Store); s != nil && !s.Permanent && m.hasWindows(s) && m.isAdded(o, old) {
			added = append(added, o)
		}
	}
	return added
}

// LeaveOutTruncated makes the stores that begin empty leave out every window that may lack a lost record, and returns
// their operators. lost has the truncated partitions by topic. Call it on a program's manifest, after [Manifest.Succeed].
func (m *Manifest) LeaveOutTruncated(old *Manifest, lost map[string][]Truncation) (affected []*ManifestOperator) {
	for _, o := range m.addedWindows(old) {
		time := m.latestMissing(o, lost)
		if time == plan.NoTime {
			continue
		}
		affected = append(affected, o)
		e := m.entry(m.place(o))
		e.MissedUntil = max(e.MissedUntil, time)
		m.put(e)
	}
	return affected
}

// latestMissing returns the latest event time at which a windowed operator may miss a record, or plan.NoTime. It misses
// the lost records themselves, and the results that upstream windows leave out. While a Distinct warms up, it can also let duplicates
// through, so its results don't count either.
func (m *Manifest) latestMissing(o *ManifestOperator, lost map[string][]Truncation) int64 {
	isWindowed := func(o *ManifestOperator) bool { return o.Past == prop.InWindows && o.Windows != nil }
	upstream := m.walk(o.senders(), func(from *ManifestOperator) []string {
		if isWindowed(from) {
			return nil
		}
		return from.senders()
	})
	latest := int64(plan.NoTime)
	var warmUp int64
	for _, from := range upstream {
		if from.Past == prop.OwnResults && from.Windows != nil {
			warmUp += from.Windows.SizeMS
		}
		if from.Role == prop.Source {
			for _, t := range lost[from.Topic] {
				latest = max(latest, t.latestLost(o.Windows))
			}
		} else if isWindowed(from) {
			if missing := m.latestMissing(from, lost); missing != plan.NoTime {
				latest = max(latest, from.Windows.Reach(missing))
			}
		}
	}
	if latest == plan.NoTime {
		return latest
	}
	return latest + warmUp
}
