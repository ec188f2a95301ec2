package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
)

// After a reset, windows may be recomputed from a topic that has lost its beginning. Suppose that an app counts by the
// hour, and the oldest retained record is from 1:50. The output already has the complete count for 1:00, so the app must
// leave that window out. With five minutes of grace it must leave out 2:00 as well, because a record from 2:03 may have
// arrived before the one from 1:50. The ledger records that in [Entry.MissedUntil], as for a store that a deploy has added.

// Truncation is what is known about the event times of the records that a partition has lost.
type Truncation struct {
	// LostUntil is an upper bound for the lost records' event times, or plan.NoTime.
	LostUntil int64
	// Retained is the time of a retained record that wasn't late, or plan.NoTime.
	Retained int64
}

// latestLost returns the latest event time that a lost record can have, or plan.NoTime. t.LostUntil is one upper
// bound, and t.Retained gives another: a lost record with a much later time would have made the retained record late
// for the windows w.
func (t Truncation) latestLost(w *plan.Windows) int64 {
	switch {
	case t.Retained == plan.NoTime:
		return t.LostUntil
	case t.LostUntil == plan.NoTime:
		return w.AcceptsUntil(t.Retained)
	}
	return min(t.LostUntil, w.AcceptsUntil(t.Retained))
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

// FeedsAddedWindows reports whether a topic feeds a windowed store that starts empty. [Manifest.LeaveOutTruncated]
// needs to know whether such topics have lost records.
func (m *Manifest) FeedsAddedWindows(old *Manifest, topic string) bool {
	return slices.ContainsFunc(m.addedWindows(old), func(o *ManifestOperator) bool {
		return slices.Contains(m.topicsBefore(o), topic)
	})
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
