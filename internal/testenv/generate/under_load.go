package generate

import (
	"reflect"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/testenv/model"
)

// The model switches programs at one event time. Under load, an app switches at other offsets in each partition, and may
// have records in flight. This file finds the edits for which that can't change the results.

// MayCutOverAnywhere reports whether the results are the same wherever in the input the app switches from c to next. That
// is the case if no input is missing, and this deploy and all earlier ones only affect rebuilt stores and the tables that
// they fill. next must come from [Case.Predict].
func (c Case) MayCutOverAnywhere(next Case, facts Facts) bool {
	if !facts.areComplete() || next.hasCopies {
		return false
	}
	to := next.Program
	for _, d := range slices.Backward(next.Deploys) {
		if !onlyChangesTables(d, graphOf(to)) {
			return false
		}
		to = d.From
	}
	return c.keepsInStepFor(next)
}

// areComplete reports whether the app has read all input from its beginning, and the topics still have it.
func (f Facts) areComplete() bool {
	return len(f.Retained) == len(f.Written) && len(f.Processed) == len(f.Written)
}

func onlyChangesTables(d model.Deploy, next graph) bool {
	previous := graphOf(d.From)
	if removedOutputs := except(previous.all(previous.isA(model.To)), next.all(next.has)); len(removedOutputs) > 0 {
		return false
	}
	changed := next.all(func(id int) bool {
		return d.Actions[id] != model.Keep || !reflect.DeepEqual(d.From[id], next.steps[id])
	})
	isNotRebuilt := func(id int) bool { return next.hasStore(id) && d.Actions[id] != model.Rebuild }
	return next.onlyFillTables(changed...) && !slices.ContainsFunc(reach(next.readers, changed...), isNotRebuilt)
}

// readers returns the steps that receive a step's records or look up its rows.
func (g graph) readers(id int) []int {
	return g.all(func(other int) bool { return slices.Contains(g.inputs(other), id) })
}

// onlyFillTables reports whether all results of some steps end up in the rows of tables, regardless of event time.
func (g graph) onlyFillTables(ids ...int) bool {
	return !slices.ContainsFunc(reach(g.readers, ids...), func(id int) bool {
		writesStream := g.is(id, model.To) && g.shapes[g.inputs(id)[0]].kind != aTable
		return writesStream || g.isWindowed(id) || g.isQueue(id) || g.steps[id].TTL > 0
	})
}

func (g graph) hasStoreThatOnlyFillsTables() bool {
	return g.all(func(id int) bool { return g.hasState(id) && g.onlyFillTables(id) }) != nil
}

// keepsInStepFor reports whether c already orders all inputs that next orders. Otherwise a deploy accepts up to a second
// of skew, which is more than many generated inputs span.
func (c Case) keepsInStepFor(next Case) bool {
	c.Sinks = nil // a trial build must not replace the sinks' targets
	next.Sinks = nil
	before, err := c.plans()
	if err != nil {
		return false
	}
	after, err := next.plans()
	if err != nil {
		return false
	}
	return !slices.ContainsFunc(after[0].MergedInputs("app"), func(group plan.MergedInputs) bool {
		return !slices.ContainsFunc(before[0].MergedInputs("app"), func(merged plan.MergedInputs) bool { return merged.Includes(group) })
	})
}
