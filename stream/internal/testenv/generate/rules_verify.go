package generate

import (
	"slices"

	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// checkLostRecords predicts that the verification refuses a rebuilt store, because records fail that the app has processed.
// Leat compares only counts, so new failures are certain to be noticed only if they outnumber all earlier ones.
func (o *oracle) checkLostRecords() {
	g := o.new
	rebuilt := except(g.all(o.isRebuilt), o.CaughtUp)
	canFail := func(id int) bool { return g.steps[id].Fails }
	if o.Exempt != "" || len(o.Refusals) > 0 || !slices.ContainsFunc(reach(g.inputs, rebuilt...), canFail) {
		return
	}
	before := o.state()
	after := model.RunDeploys(o.Next.Deploys, o.Next.Program, o.Processed)
	knowsFailures := len(o.running.latest) == 0 || before.Failures == 0 // a deploy under load can add some
	for _, id := range except(where(rebuilt, o.old.hasState), o.acceptingLoss(where(rebuilt, o.usesRetained))) {
		isPlainTable := g.is(id, model.Aggregate, model.ToTable) && !g.isWindowed(id) && g.steps[id].Fold == o.old.steps[id].Fold
		isPredictable := isPlainTable && g.steps[id].TTL == 0 && knowsFailures && !o.returns
		switch {
		case !o.hasNewFailures(id, before, after):
		case isPredictable && len(after.Lacks[id]) > 2*before.Failures && before.Overwrites(after, id):
			o.refuse(LosesRecords, id)
		default:
			o.mayAlsoLose = append(o.mayAlsoLose, id)
		}
	}
	o.exemptIf(o.mayAlsoLose != nil && len(o.Refusals) == 0, "a few other records fail in a rebuild")
}

func (o *oracle) hasNewFailures(store int, before, after model.Outcome) bool {
	known := slices.Clone(before.Lacks[store])
	for _, failure := range after.Lacks[store] {
		i := slices.Index(known, failure)
		if i < 0 || !slices.Contains(reach(o.old.inputs, store), failure.Step) || o.mayHaveSwitchedLater(failure) {
			return true
		}
		known = slices.Delete(known, i, i+1)
	}
	return false
}

// mayHaveSwitchedLater reports whether the app may not have had a failure, because a deploy under load has changed the step or
// its input at an unknown record.
func (o *oracle) mayHaveSwitchedLater(failure model.Failure) bool {
	for _, d := range o.running.latest {
		hasChanged := func(id int) bool {
			return d.From[id].Salt != o.old.steps[id].Salt || !slices.Equal(d.From[id].In, o.old.steps[id].In)
		}
		if slices.ContainsFunc(reach(o.old.inputs, failure.Step), hasChanged) {
			return true
		}
	}
	return false
}
