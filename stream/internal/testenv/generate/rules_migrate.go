package generate

import (
	"slices"

	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// This file predicts what a further migration does, see [Life.Migrations]. It changes no value, but Leat can't know that.

// takesMigrations reports whether a step's store gets the Migrate options.
func (g graph) takesMigrations(id int) bool {
	s := step{Step: &g.steps[id], form: g.steps[id].How.Form}
	if s.Op == model.Aggregate {
		s.chooseMerger()
	}
	return g.hasStore(id) && s.storesStrings()
}

// OnlyConverts reports whether the further migration in next must be accepted without replacing any store's contents.
func (c Case) OnlyConverts(next Case) bool {
	g := graphOf(c.Program)
	stores, _ := next.storeNames()
	next.hasCopies = stores[copies] != nil
	o := &oracle{running: c, old: g, new: g, Prediction: Prediction{Next: next, Refusals: map[Reason][]int{}}}
	for _, output := range g.all(g.isTableOutput) {
		o.checkMigratedOutput(output)
	}
	return !slices.ContainsFunc(g.all(g.hasState), o.mixesUnits) && len(o.Refusals) == 0 && o.Exempt == ""
}

// migrates reports whether the deploy adds a migration to an existing store.
func (o *oracle) migrates(id int) bool {
	return o.Next.Migrations > o.running.Migrations && o.old.has(id) && o.new.takesMigrations(id)
}

// mixesUnits reports whether a store without a migration holds values that are computed from a migrated table.
func (o *oracle) mixesUnits(id int) bool {
	g := o.new
	onlyCounts := g.is(id, model.Aggregate) && g.steps[id].Fold == model.Count
	if o.migrates(id) || onlyCounts || g.is(id, model.Distinct) {
		return false
	}
	hasRows := g.isA(model.ToTable, model.ToVersionedTable, model.Aggregate, model.Regroup, model.JoinForeign, model.Top, model.TopBy)
	upstream := reach(func(from int) []int {
		if hasRows(from) {
			return nil
		}
		return g.senders(from)
	}, g.senders(id)...)
	return slices.ContainsFunc(where(upstream, hasRows), func(table int) bool { return o.migrates(table) && !o.isOutdated(table) })
}

// needsMigratedRows reports whether some steps can't be replayed, because they must agree with a migrated store.
func (o *oracle) needsMigratedRows(rebuilt []int) bool {
	g := o.new
	return slices.ContainsFunc(except(reach(g.inputs, rebuilt...), rebuilt), func(id int) bool {
		return o.migrates(id) && !o.isRebuilt(id) && (g.isWindowed(id) || overlap(g.together(id), rebuilt))
	})
}

// checkMigratedOutput predicts a refusal if a migrated table's corrections can't reach an output.
func (o *oracle) checkMigratedOutput(output int) {
	for _, table := range where(o.new.tables(output), o.migrates) {
		o.exemptIf(o.Next.hasCopies && slices.ContainsFunc(o.new.path(output), o.new.isA(model.JoinTables)), copiedTable)
		getsNoCorrections := o.new.is(table, model.ToVersionedTable) && o.new.is(o.new.inputs(output)[0], model.Updates)
		isRepartitioned := slices.ContainsFunc(where(o.new.path(output), o.new.isA(model.Suppress)), o.new.needsStage)
		if (o.sharesWay(table, output) || isRepartitioned) && !getsNoCorrections {
			o.refuse(NeedsOutput, output)
			return
		}
	}
}

// needsStage reports whether the compiler puts a repartition before a step with timers, because its input is out of step with the task.
func (g graph) needsStage(id int) bool {
	_, isOutOfStep := g.pacedBy(g.inputs(id)[0])
	return isOutOfStep
}

// pacedBy returns the aggregation whose final results cause all of a step's results, if nothing has sorted them since.
func (g graph) pacedBy(id int) (aggregation int, found bool) {
	s := g.steps[id]
	if s.Windows.OnClose {
		return id, true
	}
	changesKey := g.is(id, model.SelectKey, model.Map, model.FlatMap, model.GroupBy, model.Regroup, model.JoinForeign, model.Top, model.TopBy)
	hasTimers := g.waitsForTime(id) || s.TTL > 0
	if changesKey || hasTimers || g.is(id, model.From, model.Global, model.Repartition, model.Async, model.Side) {
		return 0, false
	}
	aggregation, found = g.pacedBy(s.In[0])
	hasOtherPace := func(in int) bool {
		other, isPaced := g.pacedBy(in)
		return !isPaced || other != aggregation
	}
	return aggregation, found && !slices.ContainsFunc(s.In[1:], hasOtherPace)
}
