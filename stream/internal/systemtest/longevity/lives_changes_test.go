package longevity

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/testenv/generate"
	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/stream/report"
)

// This file has the steps that edit the program. The model predicts what each deploy does.

// proposal is a deploy that the model can predict.
type proposal struct {
	generate.Prediction
	what []string
}

// propose edits a program until the result is valid and not exempt, or returns nil. edit returns what it has done.
func (l *life) propose(from model.Program, facts generate.Facts, tries int, edit func(e *generate.Editor, try int) []string) *proposal {
	exempt := map[string]bool{}
	for try := range tries {
		e := l.program.Editor(l.Rand, from, l.whole.Program)
		what := edit(e, try)
		next, ok := e.Result()
		if !ok {
			continue
		}
		p := l.program.Predict(next, facts)
		if p.Exempt == "" {
			return &proposal{p, what}
		}
		if !exempt[p.Exempt] && !slices.Contains(what, string(generate.Break)) {
			l.note("exempt: " + p.Exempt)
		}
		exempt[p.Exempt] = true
	}
	return nil
}

// proposeEdits makes one or two edits. It sticks to a kind for a while, so that the easy kinds don't crowd out the others.
func (l *life) proposeEdits(facts generate.Facts, kinds ...generate.Edit) *proposal {
	if l.partitions != l.whole.Partitions {
		kinds = []generate.Edit{generate.RaiseVersion, generate.ChangeFunction}
	}
	var chosen []generate.Edit
	return l.propose(l.program.Program, facts, 60, func(e *generate.Editor, try int) (what []string) {
		if try%6 == 0 {
			chosen = []generate.Edit{kinds[l.IntN(len(kinds))], kinds[l.IntN(len(kinds))]}[:1+l.IntN(3)/2]
		}
		for _, edit := range chosen {
			e.Apply(edit)
			what = append(what, string(edit))
		}
		if try%6 == 5 && len(kinds) > 2 {
			e.ReplaceTableOutputs()
		}
		return what
	})
}

// canEdit leaves the step out if the app's topics have different partition counts.
func (l *life) canEdit() bool {
	isUniform := l.program.Partitions == l.partitions && !l.program.Spread
	if !isUniform {
		l.leaveOut("only some topics have got more partitions")
	}
	return isUniform
}

func change(l *life) {
	if l.canEdit() {
		l.fence()
		l.carryOut(l.proposeEdits(l.facts(), generate.Edits...))
	}
}

func changeAfterLoss(l *life) {
	if !l.canEdit() {
		return
	}
	l.loseInput()
	l.changeDespiteLoss(12 * l.IntN(2))
}

// changeAfterRetention lets so much time pass after a truncation that windows can be rebuilt exactly.
func changeAfterRetention(l *life) {
	if !l.canEdit() || l.hasCompactedInput() {
		return
	}
	l.mixed = true
	for range 3 { // so that the truncation leaves some records
		l.produce(l.feed.Fence())
	}
	for _, id := range l.sources() {
		l.truncate(id, 0)
	}
	l.produce(l.feed.Next(l.feed.Left() * 2 / 3))
	l.fence()
	l.changeDespiteLoss(12)
}

// changeDespiteLoss looks for an edit with an exact rebuild from incomplete input, and otherwise takes any.
func (l *life) changeDespiteLoss(tries int) {
	facts := l.facts()
	p := l.proposeEdits(facts, generate.Edits...)
	for range tries {
		if other := l.proposeEdits(facts, generate.Edits...); other != nil && other.Survives != "" {
			p = other
			break
		}
	}
	l.carryOut(p)
}

// rollBack deploys the program from before the last change.
func rollBack(l *life) {
	if len(l.program.Deploys) == 0 || l.partitions != l.whole.Partitions {
		before := len(l.program.Deploys)
		change(l)
		if len(l.program.Deploys) <= before {
			return
		}
		l.write()
	}
	l.fence()
	l.carryOut(l.proposeRollback(l.facts()))
}

// rollBackAfterReset changes the program, resets the app, and returns to the program from before the change.
func rollBackAfterReset(l *life) {
	previous := l.program.WithoutHistory().Program
	change(l)
	reset(l)
	l.returnTo(previous)
}

// rollBackAfterRestore changes the program, and returns to the previous one. It then restores a savepoint of the changed
// program, and returns once more.
func rollBackAfterRestore(l *life) {
	previous := l.program.WithoutHistory().Program
	change(l)
	l.undoWithSavepoint(func() { l.returnTo(previous) })
	l.returnTo(previous)
}

func (l *life) returnTo(previous model.Program) {
	if l.canEdit() && l.partitions == l.whole.Partitions {
		l.fence()
		l.carryOut(l.proposeReturnTo(previous, l.facts()))
	}
}

func (l *life) proposeRollback(facts generate.Facts) *proposal {
	return l.proposeReturnTo(l.program.Deploys[len(l.program.Deploys)-1].From, facts)
}

func (l *life) proposeReturnTo(previous model.Program, facts generate.Facts) *proposal {
	return l.propose(previous, facts, 2, func(e *generate.Editor, try int) []string {
		e.DropAsBefore()
		if try == 1 {
			e.ReplaceTableOutputs()
		}
		return []string{"rollback"}
	})
}

// newVersion raises a version under load. That usually changes no result, so even the order within streams is checked.
func newVersion(l *life) {
	if !l.canEdit() {
		return
	}
	l.fence()
	l.prefersLoad = true
	l.carryOut(l.proposeEdits(l.facts(), generate.RaiseVersion))
	l.prefersLoad = false
}

// usesCurrentRows reports whether the rebuild joins past records with the rows that a compacted topic or a kept table has
// when the rebuild begins. The model doesn't know that moment, so the input must not change during the deploy.
func usesCurrentRows(next generate.Case) bool {
	deploys := next.Deploys
	return len(deploys) > 0 && len(deploys[len(deploys)-1].LoadedFirst)+len(deploys[len(deploys)-1].LoadedTables) > 0
}

// canFail reports whether further input could cause a dead letter.
func (l *life) canFail() bool {
	return slices.ContainsFunc(l.program.Program, func(s model.Step) bool { return s.Fails })
}

// canary starts one process of a program that needs other stores, and removes it again. That must change nothing.
func canary(l *life) {
	if !l.canEdit() {
		return
	}
	l.fence()
	facts := l.facts()
	for range 10 {
		p := l.proposeEdits(facts, generate.RaiseVersion, generate.ChangeType, generate.Redefine, generate.AddBranch, generate.Rename)
		if p == nil || len(p.Actions) == 0 || len(p.Refusals) > 0 {
			continue
		}
		l.checkPlan(p)
		unchanged := l.planUnchanged()
		started, err := l.tryStart(p.Next, l.newDir())
		l.must(err)
		l.write()
		l.stop(started)
		unchanged()
		restart(l)
		return
	}
	l.leaveOut("no edit needs another store")
}

// proposeMistake looks for a broken function that the rebuild's verification must refuse, or returns nil.
func (l *life) proposeMistake(facts generate.Facts) *proposal {
	for range 4 {
		p := l.propose(l.program.Program, facts, 1, func(e *generate.Editor, _ int) []string {
			e.Apply(generate.Break)
			return []string{string(generate.Break)}
		})
		if p != nil && p.Refusals[generate.LosesRecords] != nil {
			return p
		}
	}
	return nil
}

// mostRefusals limits how often a step tries another way out.
const mostRefusals = 4

// carryOut deploys a proposal to an app that stands at a fence. After a refusal, it takes one of the ways out.
func (l *life) carryOut(p *proposal) {
	if p == nil {
		l.leaveOut("no edit fits")
	}
	for round := 0; p != nil && round < mostRefusals; round++ {
		compared := l.checkPlan(p)
		if len(p.Refusals) == 0 {
			l.lastPlan = compared
			l.cutOver(p)
			l.handover = lastHandover(l.manifest())
			l.isRestored = false
			return
		}
		l.checkRefused(p.Next)
		p = l.proposeWaysOut(p, l.facts())
	}
}

func (l *life) proposeWaysOut(refused *proposal, facts generate.Facts) *proposal {
	if refused.Refusals[generate.MovedAcross] != nil {
		return nil
	}
	return l.propose(refused.Next.Program, facts, 4, func(e *generate.Editor, _ int) []string {
		e.TakeWaysOut(refused.Prediction)
		return []string{wayOut}
	})
}

// checkRefused checks that a program refuses to start, and changes nothing.
func (l *life) checkRefused(next generate.Case) {
	unchanged := l.planUnchanged()
	_, err := l.tryStart(next, "")
	if !errors.As(err, new(*report.PlanError)) {
		l.t.Fatalf("the start should have been refused, but has ended with %v", err)
	}
	l.step.refused++
	unchanged()
}

// introduce reserves a proposal's steps and version numbers, and adds it to the story.
func (l *life) introduce(p *proposal) {
	l.say("%v should lead to %v and the refusals %v:\n%s", p.what, p.Actions, p.Refusals, l.program.Changes(p.Next))
	l.whole.Program = slices.Clone(l.whole.Program)
	for id, s := range p.Next.Program {
		if s.How.Past != "" && s.How.Version > l.program.Program[id].How.Version && len(p.Refusals) == 0 {
			l.note("choice: " + string(s.How.Past))
		}
		if s.Op != model.Absent {
			s.How.Version = max(s.How.Version, l.whole.Program[id].How.Version)
			l.whole.Program[id] = s
		}
	}
	for _, what := range p.what {
		l.note("edit: " + what)
	}
}

// checkPlan compares the output of --plan with the prediction.
func (l *life) checkPlan(p *proposal) *deploy.Comparison {
	l.introduce(p)
	l.createTopics()
	var got *deploy.Comparison
	// The results of windows that emit updates are complete before the app has committed that the windows are closed.
	l.await("the app has closed the windows that lack records", func() bool {
		got = l.comparePlan(p.Next)
		l.differs = errors.Join(checkRefusals(got, p.Prediction), checkActions(got, p.Prediction))
		return !says(l.differs, "may have lost records until")
	})
	l.checkComparison(got, p)
	l.checkFirstAdvice(got, p, l.comparePlan)
	return got
}

func (l *life) comparePlan(next generate.Case) *deploy.Comparison {
	compared, err := admin.ComparePlan(l.t.Context(), l.build(next), l.config("plan", newLine(0)))
	l.must(err)
	return new(l.decodeComparison(compared))
}

// decodeComparison converts the result of admin.ComparePlan to its internal form.
func (l *life) decodeComparison(compared any) (decoded deploy.Comparison) {
	encoded, err := json.Marshal(compared)
	l.must(err)
	l.must(json.Unmarshal(encoded, &decoded))
	return decoded
}

func (l *life) checkComparison(got *deploy.Comparison, p *proposal) {
	l.say("%v", got)
	l.must(errors.Join(checkRefusals(got, p.Prediction), checkActions(got, p.Prediction)))
	l.noteFirstAttempt(got, p)
	for reason := range p.Refusals {
		l.note("refusal: " + string(reason))
	}
	for _, d := range got.Decisions {
		if len(p.Refusals) == 0 {
			l.note("store: " + string(d.Action))
		}
	}
}

func checkRefusals(got *deploy.Comparison, want generate.Prediction) error {
	missing := maps.Clone(want.Refusals)
	delete(missing, generate.LosesRecords)
	for _, d := range got.Differences {
		if d.Class != deploy.Incompatible {
			continue
		}
		delete(missing, d.Reason)
		if _, isPredicted := want.Refusals[d.Reason]; !isPredicted {
			return fmt.Errorf("the model doesn't predict this refusal: %v", d)
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("the plan lacks these refusals: %v", missing)
	}
	return nil
}

func checkActions(got *deploy.Comparison, want generate.Prediction) error {
	refused := want.Refusals[generate.NotExact]
	missing := slices.Clone(refused)
	for _, d := range got.Decisions {
		id, ok := generate.StepOf(d.Store)
		if !ok {
			continue
		}
		action := deploy.Action(want.Actions[id])
		switch {
		case !want.Next.Has(id), want.Next.LacksHelper(d.Store):
			action = deploy.Drop
		case slices.Contains(want.CaughtUp, id):
			action = deploy.CatchUp
		case slices.Contains(refused, id) && d.Action == deploy.Refuse: // one of a step's stores is enough
			action = deploy.Refuse
			missing = slices.DeleteFunc(missing, func(other int) bool { return other == id })
		case slices.Contains(want.Migrated, id):
			action = deploy.Migrate
		case want.Actions[id] == model.Keep, d.Action == deploy.Keep && slices.Contains(want.Requeued, id):
			action = deploy.Keep
		}
		if d.Action != action {
			return fmt.Errorf("store %s: the model predicts %q, but the plan says %q: %s", d.Store, action, d.Action, d.Why)
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("the plan doesn't refuse the stores of the steps %v", missing)
	}
	return nil
}

// cutOver deploys a program either under load, or so that it takes over exactly at a fence.
func (l *life) cutOver(p *proposal) {
	if p.Survives != "" {
		l.note("exact rebuild despite " + p.Survives)
	}
	l.mixed = true
	l.holdsInput = true
	defer func() { l.holdsInput = false }()
	if l.tryUnderLoad(p) {
		return
	}
	if len(p.Actions) == 0 || l.oneIn(3) {
		l.must(l.deploy(p.Next))
		return
	}
	if l.oneIn(2) {
		p.Prediction = l.rebuildBeside(p.Prediction)
	}
	l.stopAll()
	l.expire()
	if l.hasRecordsInFlight() {
		l.drain()
	}
	l.holdsInput = usesCurrentRows(p.Next)
	l.write()
	for range l.IntN(3) {
		l.killDuringDeploy(p.Next)
	}
	l.must(l.tryStartAll(p.Next))
}

// rebuildBeside lets a rebuild follow the running program up to a later fence, and interrupts it there. It returns the
// prediction for that fence.
func (l *life) rebuildBeside(p generate.Prediction) generate.Prediction {
	feed := l.feed.Clone()
	writes := slices.Concat(feed.Next(1+l.IntN(2*l.portion)), feed.Fence())
	next := p.Next
	next.History = l.program.History
	later := l.program.Predict(next, feed.Extend(l.facts()))
	if later.Exempt != "" || len(later.Refusals) > 0 || !maps.Equal(later.Actions, p.Actions) {
		return p
	}
	l.note("cutover: after following the old version")
	follower, err := l.tryStart(p.Next, l.newDir())
	l.must(err)
	l.feed = feed
	l.produce(writes)
	l.awaitFence()
	l.stop(follower)
	return later
}

// killDuringDeploy starts the only process, and kills it during the rebuild, the cutover or the corrections.
func (l *life) killDuringDeploy(next generate.Case) {
	unswitched := l.describePlan()
	p := l.launch(next, l.dirs[0], 1+l.IntN(70))
	l.await(p.name+" runs or is dead", func() bool { return p.ended() || p.State() == stream.Running })
	if p.ended() && !p.isCut() {
		l.t.Fatalf("%s has ended by itself: %v", p.name, p.err)
	}
	p.fuse.Store(int64(1 + l.IntN(6)))
	l.killSoon(p)
	l.expire()
	if l.describePlan() == unswitched {
		l.note("kill: before the switch")
	} else {
		l.note("kill: after the switch")
	}
}
