package generate

import (
	"slices"

	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// This file defines what must hold even if a run processed records out of order.
//
// A delayed order may join against a newer price than in the model. But a join of two tables must still converge to
// the join of their final rows, and a sum must still include every record. Otherwise a single producer pause would
// leave a row wrong forever.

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
		switch {
		case s.Op == model.From && s.Disorder == 0:
			all[id] = whole
		case isOneOf(model.Filter, model.Peek, model.Branch, model.Route, model.Merge, model.MapValues, model.Async, model.FlatMapValues, model.SelectKey,
			model.Map, model.FlatMap, model.Repartition, model.InOrder, model.Cut, model.GroupBy, model.GroupByKey) && inputs(whole):
			all[id] = whole
		case s.Op == model.Aggregate && s.Windows.Kind == "" && inputs(whole) &&
			slices.Contains([]model.Fold{model.Count, model.Total, model.Sum, model.Min, model.Max}, s.Fold):
			all[id] = finalRows
		case s.Op == model.ToTable && inputs(whole) && c.Program[s.In[0]].Op == model.From && shapes[s.In[0]].inOrder:
			all[id] = finalRows
		case s.Op == model.Regroup && !s.DeletesEmptyGroups() && inputs(finalRows):
			all[id] = finalGroups
		case passesRowsOn && inputs(finalRows) && !s.Fails:
			all[id] = finalRows
		case s.Op == model.To && (all[s.In[0]] == whole || shapes[s.In[0]].kind == aTable):
			all[id] = all[s.In[0]]
		}
	}
	return all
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
