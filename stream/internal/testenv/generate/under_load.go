package generate

import (
	"maps"
	"reflect"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// The model switches programs at one event time. Under load, an app switches at other offsets in each partition, and may
// have records in flight. So the model runs twice: it switches once before the load, and once after it. Each record or
// timer must then have the results of one of these runs, see between.go.
//
// That works only if the state after the deploy is the same wherever the app has switched. This file finds the stores for
// which it isn't.

// LoadedDeploy is a deploy during which input arrives.
type LoadedDeploy struct {
	running, next Case
	old, new      graph
	deploy        model.Deploy
	facts         Facts
}

// UnderLoad combines the prediction for a cutover before the load with one for the facts after it. It returns false if the
// load changes what the deploy does with the stores.
func (c Case) UnderLoad(early Prediction, after Facts) (LoadedDeploy, bool) {
	next := early.Next
	next.History = c.History
	late := c.Predict(next, after)
	if late.Exempt != "" || len(late.Refusals) > 0 || !maps.Equal(late.Actions, early.Actions) || !slices.Equal(late.CaughtUp, early.CaughtUp) {
		return LoadedDeploy{}, false
	}
	index := len(c.Deploys)
	d := LoadedDeploy{running: c, next: early.Next, deploy: late.Next.Deploys[index], facts: after}
	d.old = graphOf(c.Program)
	d.new = graphOf(early.Next.Program)
	d.next.latest = map[int]model.Deploy{index: d.deploy}
	maps.Copy(d.next.latest, c.latest)
	return d, true
}

// cutoversDuringLoad returns the case's deploys once for each time during a load at which one of them can cut over.
func (c Case) cutoversDuringLoad() (all [][]model.Deploy) {
	for i, late := range c.latest {
		replayed := model.Turns(c.Program, late.Replayed)
		d := c.Deploys[i]
		for _, turn := range model.Turns(c.Program, c.Events()) {
			if turn.At <= d.At || turn.At >= late.At {
				continue
			}
			d = late
			d.At = turn.At
			d.Replayed = nil
			for _, earlier := range replayed {
				if earlier.At <= d.At {
					d.Replayed = append(d.Replayed, earlier.Event)
				}
			}
			all = append(all, slices.Concat(c.Deploys[:i], []model.Deploy{d}, c.Deploys[i+1:]))
		}
	}
	return all
}

// replacesFinalResults reports whether the ith deploy removes a step whose final results reach an output, and rebuilds a new one for it.
func (c Case) replacesFinalResults(i, output int) bool {
	old := graphOf(c.Deploys[i].From)
	next := graphOf(c.Program)
	if i+1 < len(c.Deploys) {
		next = graphOf(c.Deploys[i+1].From)
	}
	isRemoved := func(id int) bool { return old.isFinal(id) && !next.has(id) }
	isSuccessor := func(id int) bool {
		return next.isFinal(id) && !old.has(id) && c.Deploys[i].Actions[id] == model.Rebuild
	}
	return slices.ContainsFunc(old.upstream(output), isRemoved) && slices.ContainsFunc(next.upstream(output), isSuccessor)
}

// Result returns the case after the deploy. outOfOrder says whether the app has counted records as out of order. isKnown is
// false if the model can't tell what some stores contain, so that the app must be reset before it is edited again.
func (d LoadedDeploy) Result(outOfOrder bool) (next Case, isKnown bool) {
	g := d.new
	unknown := where(d.affected(), d.dependsOnCut)
	if outOfOrder {
		unknown = append(unknown, g.all(d.needsOrder)...)
	}
	unknown = reach(g.readers, unknown...)
	removedTables := except(d.old.all(d.old.isTableOutput), g.all(g.has))
	next = d.next
	next.undefined = slices.Concat(next.undefined, where(unknown, g.isA(model.To)), removedTables, g.all(d.mixesFunctions))
	return next, len(unknown) == 0
}

// IsKnown reports whether the model can tell what all stores contain afterward, provided that no record is out of order.
func (d LoadedDeploy) IsKnown() bool { return !slices.ContainsFunc(d.affected(), d.dependsOnCut) }

// ChangesRecords reports whether the deploy can change the results of any step.
func (d LoadedDeploy) ChangesRecords() bool { return len(d.affected()) > 0 }

// affected returns the steps whose results can differ between the two programs.
func (d LoadedDeploy) affected() []int {
	if d.running.IsRepeatedBy(d.next, d.facts) && !slices.Contains(slices.Collect(maps.Values(d.deploy.Actions)), model.Start) {
		return nil
	}
	return reach(d.new.readers, d.new.all(func(id int) bool {
		return d.deploy.Actions[id] != model.Keep || !reflect.DeepEqual(d.old.steps[id], d.new.steps[id])
	})...)
}

func (d LoadedDeploy) isRebuilt(id int) bool { return d.deploy.Actions[id] == model.Rebuild }

// dependsOnCut reports whether an affected step's state depends on the moment of the cutover. A rebuilt store's state does
// so only if the rebuild sees other rows upstream than the app does.
func (d LoadedDeploy) dependsOnCut(id int) bool {
	g := d.new
	if !d.isRebuilt(id) {
		return g.hasStore(id) && d.deploy.Actions[id] != model.Refill
	}
	differsInRebuild := func(from int) bool { return g.hasStore(from) && !d.isRebuilt(from) && !d.isReproducible(from) }
	upstream := reach(g.inputs, id)
	return overlap(upstream, slices.Concat(d.deploy.LoadedFirst, d.deploy.LoadedTables)) || slices.ContainsFunc(upstream, differsInRebuild)
}

// isReproducible reports whether the retained input and the present functions lead to a kept store's state.
func (d LoadedDeploy) isReproducible(store int) bool {
	for _, earlier := range d.running.Deploys {
		for _, id := range reach(d.new.inputs, store) {
			if !reflect.DeepEqual(earlier.From[id], d.new.steps[id]) {
				return false
			}
		}
	}
	return d.facts.areComplete()
}

// needsOrder reports whether a step can be wrong if the old version has stopped at different times in its partitions.
func (d LoadedDeploy) needsOrder(id int) bool {
	g := d.new
	if g.is(id, model.JoinTable, model.JoinTables, model.InOrder) {
		return slices.Contains(d.affected(), id)
	}
	s := g.steps[id]
	isSum := s.Op == model.Aggregate && (s.Fold == model.Count || s.Fold == model.Sum) && s.TTL == 0
	onlyWritesRows := !slices.ContainsFunc(g.readers(id), func(reader int) bool { return !g.is(reader, model.To) })
	return d.isRebuilt(id) && (!isSum || !onlyWritesRows)
}

// mixesFunctions reports whether a record in flight can pass one old and one new function on its way to an output.
func (d LoadedDeploy) mixesFunctions(id int) bool {
	if !d.new.is(id, model.To) || d.new.isTableOutput(id) {
		return false
	}
	way := slices.Concat(d.old.upstream(id), except(d.new.upstream(id), d.old.upstream(id)))
	edited := where(way, func(from int) bool {
		was, now := d.old.steps[from], d.new.steps[from]
		return was.Op != now.Op || was.Mark != now.Mark
	})
	return len(edited) > 1 && slices.ContainsFunc(way, d.old.isA(model.Repartition))
}

// areComplete reports whether the app has read all input from its beginning, and the topics still have it.
func (f Facts) areComplete() bool {
	return len(f.Retained) == len(f.Written) && len(f.Processed) == len(f.Written)
}

// readers returns the steps that receive a step's records or look up its rows.
func (g graph) readers(id int) []int {
	return g.all(func(other int) bool { return slices.Contains(g.inputs(other), id) })
}

// MayOwe returns the steps whose due results can make Leat refuse the cutover, if the running program is stopped during the
// load. These are the outer joins and the expiring tables that the rebuild runs, if corrections can't replace their results.
func (d LoadedDeploy) MayOwe() []int {
	g := d.new
	rebuilt := g.all(d.isRebuilt)
	var owing []int
	for _, join := range where(reach(g.inputs, rebuilt...), g.isA(model.JoinStreams)) {
		if d.old.isFinal(join) && !d.correctsJoin(join) {
			owing = append(owing, join)
		}
	}
	for _, table := range where(reach(g.senders, rebuilt...), g.expires) {
		switch {
		case d.isRebuilt(table) && !g.needsEachTimer(table, rebuilt):
		case d.old.has(table):
			owing = append(owing, table)
		default: // it may have been renamed
			owing = append(owing, except(d.old.all(d.old.expires), g.all(g.has))...)
		}
	}
	return owing
}

// correctsJoin reports whether the corrections after a cutover include all results that an outer join's predecessor still owes.
func (d LoadedDeploy) correctsJoin(join int) bool {
	g := d.new
	rekeyings := func(g graph, last int) []int {
		return where(g.upstream(last), g.isA(model.SelectKey, model.Map, model.FlatMap, model.DropWindow, model.GroupBy, model.Regroup, model.JoinForeign))
	}
	before, after := rekeyings(d.old, join), rekeyings(g, join)
	hasSameKeys := slices.Equal(before, after) && slices.Equal(d.old.versions(before), g.versions(after))
	return hasSameKeys && d.isRebuilt(join) && !g.needsEachTimer(join, g.all(d.isRebuilt))
}

// AddsOrder reports whether the new program orders inputs that the running one doesn't. Such a deploy may be refused
// unless the old version keeps running.
func (d LoadedDeploy) AddsOrder() bool {
	before := d.running.mergedInputs()
	return slices.ContainsFunc(d.next.mergedInputs(), func(group plan.MergedInputs) bool {
		return !slices.ContainsFunc(before, func(merged plan.MergedInputs) bool { return merged.Includes(group) })
	})
}

// AddsLookup reports whether the deploy changes what a stream looks up. Such a lookup may find rows that are too new.
func (d LoadedDeploy) AddsLookup() bool {
	return d.AddsOrder() && slices.ContainsFunc(d.affected(), d.new.isA(model.JoinTable, model.JoinTables, model.InOrder))
}

func (c Case) mergedInputs() []plan.MergedInputs {
	c.Sinks = nil // a trial build must not replace the sinks' targets
	plans, err := c.plans()
	if err != nil {
		panic(err) // Editor.Result has built the program
	}
	return plans[0].MergedInputs("app")
}
