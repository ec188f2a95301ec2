package generate

import (
	"math"
	"slices"

	"github.com/leatlog/leat/internal/plan/watermark"
	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
)

// This file defines what must hold even if a run processed records out of order.
//
// A delayed order may join against a newer price than in the model. But a join of two tables must still converge to
// the join of their final rows, and a sum must still include every record. Otherwise a single producer pause would
// leave a row wrong forever. Windows that emit updates and inner stream joins must not lose a record either.

// inAnyOrder returns what is known about the results of each step if the partitions are read in any order.
func (c Case) inAnyOrder() []certainty {
	all := make([]certainty, len(c.Program))
	shapes := shapes(c.Program)
	for id, s := range c.Program {
		inputs := func(certain certainty) bool {
			return s.TTL == 0 && !slices.ContainsFunc(s.In, func(in int) bool { return all[in] != certain })
		}
		isOneOf := func(ops ...model.Op) bool { return slices.Contains(ops, s.Op) }
		passesRowsOn := derivesTable(&s) || isOneOf(model.MapRows, model.Updates, model.Repartition, model.Cut, model.ToTable)
		hasEveryRecord := s.Op == model.Aggregate && (s.Windows.Kind == "" || (!s.Windows.OnClose && c.awaitsIdle(id)))
		switch {
		case s.Op == model.From && s.Disorder == 0:
			all[id] = whole
		case isOneOf(model.Filter, model.Peek, model.Branch, model.Route, model.Merge, model.MapValues, model.Async, model.FlatMapValues, model.SelectKey,
			model.Map, model.FlatMap, model.Repartition, model.InOrder, model.Cut, model.GroupBy, model.GroupByKey) && inputs(whole):
			all[id] = whole
		case s.Op == model.JoinStreams && !s.Left && inputs(whole) && c.awaitsIdle(id):
			all[id] = whole
		case hasEveryRecord && inputs(whole) &&
			slices.Contains([]model.Fold{model.Count, model.Total, model.Sum, model.Min, model.Max}, s.Fold):
			all[id] = finalRows
		case s.Op == model.ToTable && inputs(whole) && c.Program[s.In[0]].Op == model.From && shapes[s.In[0]].inOrder:
			all[id] = finalRows
		case s.Op == model.Regroup && !s.DeletesEmptyGroups() && inputs(finalRows):
			all[id] = finalGroups
		case passesRowsOn && inputs(finalRows) && !s.Fails:
			all[id] = finalRows
		case s.Op == model.To && (all[s.In[0]] == whole || shapes[s.In[0]].kind != aStream):
			all[id] = all[s.In[0]]
		}
	}
	return all
}

// awaitsIdle reports whether a step without final results must accept every paused partition's records. That holds unless a
// partition can fall behind by more than a week, or another app has stopped waiting for it.
func (c Case) awaitsIdle(step int) bool {
	if c.appOf(step) != schedule.AppID(0) {
		return false
	}
	earliest, latest := int64(math.MaxInt64), int64(0)
	for _, e := range c.Events() {
		earliest = min(earliest, e.Time)
		latest = max(latest, e.Time)
	}
	return latest-earliest < watermark.LongestLag.Milliseconds()
}

// withoutEmptyGroups replaces zero values with tombstones. Whether an empty group ever had a row depends on the
// processing order.
func withoutEmptyGroups(records []model.Record) []model.Record {
	records = slices.Clone(records)
	for i := range records {
		if records[i].Value == "0" {
			records[i].Value = ""
		}
	}
	return records
}
