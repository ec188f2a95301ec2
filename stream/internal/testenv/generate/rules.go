package generate

import (
	"slices"
	"sync"

	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// This file and rules_*.go predict what a deploy does, by the rules in docs/guides/change.md and docs/reference/changes.md.
// They look only at the model's programs, and must never use package deploy or a compiled plan.

// Facts describes the cluster at the time of a deploy. The []int fields hold step indexes.
type Facts struct {
	// At is the time up to which the previous program processes its input.
	At int64
	// PreviousIsGone is set if a restore, or a deploy that isn't an edit, has followed the last edit. Unfinished lists the stores
	// for which records were in flight at that edit.
	PreviousIsGone bool
	Unfinished     []int
	// IsRestored is set if a savepoint has been restored in place since the last edit.
	IsRestored bool
	// Processed is the input that the app has consumed by At. Written also includes records skipped by a reset. Retained
	// is the part of Written that is still in the topics.
	Processed, Written, Retained []model.Event
	Truncated, Compacted         []int
	// KeepsChangelogs is set if no changelog is ever deleted or copied, and each deploy's corrections finish before the next.
	KeepsChangelogs bool
}

// Reason is a reason for refusing a deploy.
type Reason = deploy.Reason

// The reasons.
const (
	NotExact     = deploy.InexactRebuild
	NoHistory    = deploy.NoHistory
	NeedsOutput  = deploy.StaleOutput
	NeedsDropped = deploy.Removed
	MovedAcross  = deploy.MovedOperator
	// LosesRecords is found by verifying the rebuild, so --plan doesn't show it.
	LosesRecords = deploy.LostRecords
)

// Prediction says what a deploy must do.
type Prediction struct {
	// Next is the case after the deploy.
	Next Case
	// Actions holds the action for each store, omitting stores that are kept, dropped or refused.
	Actions map[int]model.Action
	// CaughtUp lists the rebuilt stores that begin with their retired rows.
	CaughtUp []int
	// Migrated lists the kept stores whose rows are converted.
	Migrated []int
	// Requeued lists the queueing steps, such as Delay, that were removed earlier and that this deploy adds back. Their
	// stores are empty, so the deploy may either keep them or start them afresh.
	Requeued []int
	// Refusals maps each reason to the steps that it applies to.
	Refusals map[Reason][]int
	// mayAlsoLose lists further stores for which a deploy that is refused with LosesRecords should get consent.
	mayAlsoLose []int
	// Survives is set if stores can be rebuilt exactly even though input was lost. It names the kind of loss.
	Survives string
	// Exempt says why the model can't predict this deploy, or is "". docs/contributing/generator.md must list each reason.
	Exempt string
}

type oracle struct {
	Prediction
	Facts
	running  Case
	old, new graph
	// state returns the model's state at the cutover.
	state func() model.Outcome
	// corrected and converged become the fields of the [model.Deploy].
	corrected, converged []int
	// returns is set if the previous program continues. notRebuilt lists the stores whose rebuild is impossible.
	returns    bool
	notRebuilt []int
}

// Predict applies the rules to a deploy from c to next.
func (c Case) Predict(next Case, facts Facts) Prediction {
	next.Program = slices.Clone(next.Program)
	o := &oracle{Facts: facts, running: c, old: graphOf(c.Program), new: graphOf(next.Program)}
	o.Prediction = Prediction{Next: next, Actions: map[int]model.Action{}, Refusals: map[Reason][]int{}}
	o.state = sync.OnceValue(func() model.Outcome { return model.RunDeploys(c.Deploys, c.Program, facts.Processed) })
	o.chooseDecisions()
	o.recoverClosedWindows()
	for _, id := range except(o.old.all(o.old.hasStore), o.new.all(o.new.hasStore)) {
		o.checkRemoved(id)
	}
	for _, id := range where(o.old.all(o.old.waitsForTime), o.new.has) {
		o.checkMoves(id)
	}
	for _, id := range o.new.all(o.new.isA(model.To)) {
		o.decideOutput(id)
	}
	o.Migrated = except(o.new.all(o.migrates), o.new.all(o.isReplaced))
	o.record()
	o.checkLostRecords()
	return o.Prediction
}

func (o *oracle) refuse(why Reason, id int) { o.Refusals[why] = append(o.Refusals[why], id) }

func (o *oracle) exemptIf(condition bool, why string) {
	if condition {
		o.Exempt = why
	}
}

func (o *oracle) assign(action model.Action, ids []int) {
	for _, id := range ids {
		o.Actions[id] = action
	}
}

func (o *oracle) isRebuilt(id int) bool  { return o.Actions[id] == model.Rebuild }
func (o *oracle) isStarted(id int) bool  { return o.Actions[id] == model.Start }
func (o *oracle) isReplaced(id int) bool { return o.Actions[id] != model.Keep }

// existed reports whether any program since the last reset has had a step. Outputs outlast a reset.
func (o *oracle) existed(id int) bool {
	if slices.Contains(o.running.beforeReset, id) {
		return true
	}
	return o.old.has(id) || slices.ContainsFunc(o.running.Deploys, func(d model.Deploy) bool { return d.From[id].Op != model.Absent })
}

// chooses reports whether step id requests the given handling of past records for a store. The request applies only
// in the deploy that raises the step's version.
func (o *oracle) chooses(id int, past model.Past, store int) bool {
	if o.returns {
		return false
	}
	how := o.new.steps[id].How
	isRaised := how.Version > o.old.steps[id].How.Version && !slices.Contains(o.old.versions(o.old.all(o.old.has)), how.Version)
	return how.Past == past && isRaised && (id == store || o.old.has(store))
}

func (o *oracle) usesRetained(store int) bool {
	return slices.ContainsFunc(reach(o.new.senders, store), func(id int) bool { return o.chooses(id, model.FromRetained, store) })
}

func (o *oracle) decideStores() {
	g := o.new
	outdated := where(g.all(g.hasStore), o.isOutdated)
	for _, id := range outdated {
		if o.chooses(id, model.FromNow, id) {
			o.assign(model.Start, g.together(id))
		}
	}
	for _, id := range outdated {
		isFilled := g.canBeFilled(id) && !slices.ContainsFunc(g.together(id), o.existed)
		if !o.isReplaced(id) && !g.isQueue(id) && !isFilled && !o.tryRebuild(id) {
			o.notRebuilt = append(o.notRebuilt, id)
		}
	}
	for _, id := range g.all(func(id int) bool { return g.steps[id].How.History && !o.old.has(id) }) {
		o.exemptIf(o.existed(id) || len(o.Retained) < len(o.Written), "history for a used topic, or from incomplete input")
		if !o.tryRebuild(id) {
			o.refuse(NoHistory, id)
		}
	}
	o.decideRefills(outdated)
	for _, id := range outdated {
		switch {
		case o.isReplaced(id):
		case slices.ContainsFunc(g.together(id), o.hasSomethingToLose):
			o.exemptIf(!o.old.has(id) && o.streamsRows(id), rowsAsStream)
			o.refuse(NotExact, id)
		default:
			o.assign(model.Start, g.together(id))
		}
	}
	o.checkEmptiedTotals()
}

// hasSomethingToLose reports whether starting a step's store empty would lose data. It wouldn't if the store is new,
// or if it can be refilled from other tables and feeds no existing store or output.
func (o *oracle) hasSomethingToLose(id int) bool {
	notices := func(later int) bool { return o.old.hasStore(later) || o.old.is(later, model.To) }
	isNoticed := slices.ContainsFunc(except(o.new.downstream(id), o.new.together(id)), notices)
	if o.old.has(id) {
		return !o.new.canBeFilled(id) || isNoticed
	}
	if o.mayStartAgain(id) {
		return false
	}
	// A table that a rollback re-adds may still have its rows in an output.
	g := o.new
	direct := reach(func(from int) []int { return except(g.receivers(from), g.all(g.hasState)) }, id)
	hasRowsInOutput := slices.ContainsFunc(where(where(direct, g.isA(model.To)), g.isTableOutput), o.existed)
	return o.existed(id) && g.isTable(id) && g.hasState(id) && !g.canBeFilled(id) && !g.isWindowed(id) && hasRowsInOutput
}

// isOutdated reports whether a store is new, or has another definition or version.
func (o *oracle) isOutdated(id int) bool {
	if !o.old.has(id) {
		return true
	}
	if o.new.isQueue(id) {
		isSame := slices.Equal(o.old.sources(id), o.new.sources(id)) && !o.hasOtherInputs(id)
		o.exemptIf(!isSame, "a queue gets other inputs")
		return false
	}
	if o.new.is(id, model.ToTable, model.ToVersionedTable) && o.isCrossed(id) {
		return true
	}
	if o.mixesUnits(id) {
		return true
	}
	isAsBefore := o.returns && !o.wasRetired(id)
	counts := func(from int) bool {
		isSettled := o.chooses(from, model.FromNow, id) || o.migrates(id)
		return !isAsBefore && (from == id || !isSettled)
	}
	before := o.old.versions(where(reach(o.old.senders, id), counts))
	after := o.new.versions(where(reach(o.new.senders, id), counts))
	ownsStore := func(from int) bool { return o.new.hasStore(from) && !o.new.is(from, model.Process) } // a processor only uses its stores
	if o.new.versions(where(except(where(o.new.upstream(id), counts), o.old.upstream(id)), ownsStore)) != nil {
		return true // Leat tracks a store's version by name, so a newly upstream store with a version counts as a change
	}
	// Leat tracks any other version by its operator's kind, and a left join is another kind than an inner join.
	hasOtherKind := func(from int) bool {
		return o.old.has(from) && o.new.steps[from].How.Version > 0 && o.old.steps[from].Left != o.new.steps[from].Left
	}
	if slices.ContainsFunc(where(where(o.new.upstream(id), o.new.isA(model.JoinTables)), counts), hasOtherKind) {
		return true
	}
	was, now := o.old.steps[id], o.new.steps[id]
	isRedefined := !o.new.is(id, model.JoinStreams) && (o.hasOtherWindows(id) || was.Fold != now.Fold || was.Left != now.Left)
	return o.hasOtherInputs(id) || isRedefined || !slices.Equal(before, after)
}

// isCrossed reports whether functions appear to have moved across a table, from upstream to downstream or vice versa.
func (o *oracle) isCrossed(id int) bool {
	before := func(g graph) []int {
		return where(g.upstream(id), func(from int) bool { return !g.is(from, model.From, model.Peek, model.Distinct) && !g.isQueue(from) })
	}
	after := func(g graph) []int {
		return reach(func(from int) []int {
			return where(g.receivers(from), g.isA(model.FilterTable, model.MapTable, model.MapRows, model.JoinTables))
		}, id)
	}
	lookedUp := func(g graph, step int) []int {
		if !g.is(step, model.JoinTable) {
			return nil
		}
		return g.tables(g.inputs(step)[1])
	}
	// hasMore reports whether some kind of function occurs more often on a side of the table in a than in b.
	hasMore := func(side func(graph) []int, a, b graph) bool {
		return slices.ContainsFunc(side(a), func(one int) bool {
			count := func(g graph) int {
				return len(where(side(g), func(other int) bool {
					return g.is(other, a.steps[one].Op) && g.steps[other].Left == a.steps[one].Left && slices.Equal(lookedUp(g, other), lookedUp(a, one))
				}))
			}
			return count(a) > count(b)
		})
	}
	movedDown := hasMore(before, o.old, o.new) && hasMore(after, o.new, o.old)
	movedUp := hasMore(before, o.new, o.old) && hasMore(after, o.old, o.new)
	return movedDown || movedUp
}

func (o *oracle) hasOtherWindows(id int) bool {
	was, now := o.old.steps[id], o.new.steps[id]
	if o.new.is(id, model.Top, model.TopBy, model.Regroup, model.Suppress) {
		o.exemptIf(o.old.shapes[was.In[0]].windows != o.new.shapes[now.In[0]].windows, otherWindows)
	}
	return was.Windows != now.Windows || was.Before != now.Before || was.After != now.After
}

func (o *oracle) hasOtherInputs(id int) (differ bool) {
	for port, now := range o.new.inputs(id) {
		was := o.old.inputs(id)[port]
		otherTopics := !slices.Equal(o.old.sources(was), o.new.sources(now))
		gainsTopic := len(except(o.new.sources(now), o.old.sources(was))) > 0
		o.exemptIf(otherTopics && (!gainsTopic || o.new.sharesStore(id)), partialInput)
		switch {
		case o.new.shapes[now].kind == aTable:
			firstHasOtherTopics := otherTopics && port == 0
			// If a join's second table moves to the first one's topic, only that table is outdated. The join follows it if it is rebuilt.
			stepGainsTopic := len(except(o.new.sources(id), o.old.sources(id))) > 0
			differ = differ || o.old.rows(id) != o.new.rows(id) || firstHasOtherTopics || stepGainsTopic
		case o.new.is(id, model.Regroup, model.Suppress):
			differ = differ || otherTopics || !slices.Equal(o.old.tables(id), o.new.tables(id)) || o.hasOtherWindows(id)
		default:
			before, after := o.old.keys(was), o.new.keys(now)
			otherKeys := !slices.Equal(before, after) && !o.new.isQueue(id) && !o.new.is(id, model.Top, model.TopBy)
			isPair := o.new.is(id, model.Process, model.Aggregate) && len(o.new.inputs(id)) > 1
			isPartial := otherKeys && len(before)+len(after) > 2
			differ = differ || otherKeys || otherTopics
			o.exemptIf(isPartial || (differ && isPair), partialInput)
		}
	}
	return differ
}

// tryRebuild reports whether a step can be rebuilt. If so, it predicts a rebuild for the step, the existing stores
// downstream of it and the new stores upstream of it.
func (o *oracle) tryRebuild(first int) bool { return o.tryReplay(o.rebuiltWith(first)) }

func (o *oracle) rebuiltWith(first int) []int {
	g := o.new
	return reach(func(id int) []int {
		follows := func(later int) bool {
			return !o.differsIfRebuilt(id) && o.old.hasState(later) && !o.isStarted(later) && !o.migrates(later)
		}
		isNew := func(earlier int) bool {
			return (g.hasStore(earlier) && !o.old.has(earlier)) || o.differsIfRebuilt(earlier)
		}
		return slices.Concat(g.together(id), where(g.downstream(id), follows), where(reach(g.inputs, id), isNew))
	}, first)
}

// tryReplay predicts a rebuild for some steps if their input allows it, and reports whether it does.
func (o *oracle) tryReplay(rebuilt []int) bool {
	g := o.new
	replayed := reach(g.inputs, rebuilt...)
	losesResults := func(id int) bool { return o.isNarrowed(id) || o.missesOrRepeats(id, rebuilt) }
	if !o.isReplayable(g, rebuilt) || slices.ContainsFunc(replayed, o.isStarted) || slices.ContainsFunc(rebuilt, losesResults) {
		return false
	}
	if _, canLoad := o.keptLookups(rebuilt); !canLoad {
		return false
	}
	if o.lacksCurrentRows(rebuilt) || overlap(replayed, o.seeded()) || o.needsMigratedRows(rebuilt) || o.hasOtherDeadlines(rebuilt) {
		return false
	}
	exact := rebuilt
	var followsKeptTable func(id int) bool
	followsKeptTable = func(id int) bool {
		return g.canBeFilled(id) && slices.ContainsFunc(g.tables(id), func(from int) bool { return !slices.Contains(rebuilt, from) || followsKeptTable(from) })
	}
	choosers := except(where(rebuilt, o.usesRetained), where(rebuilt, followsKeptTable))
	if len(choosers) > 0 {
		o.exemptIf(overlap(reach(g.inputs, where(replayed, g.forgets)...), o.Truncated) && slices.ContainsFunc(replayed, g.isWindowed), nearTruncation)
		exact = where(except(rebuilt, o.acceptingLoss(choosers)), o.existed)
	}
	if slices.ContainsFunc(exact, func(id int) bool { return !o.hasHistoryFor(id, slices.Contains(choosers, id)) }) {
		return false
	}
	if needed := reach(g.inputs, exact...); overlap(needed, o.Truncated) {
		o.Survives = "retention"
	} else if overlap(needed, o.Compacted) {
		o.Survives = "compaction"
	}
	o.assign(model.Rebuild, rebuilt)
	return true
}

// isNarrowed reports whether the deploy shortens the session gap of a step that emits results when its
// windows close. That would lose pending results.
func (o *oracle) isNarrowed(id int) bool {
	was, now := o.old.steps[id], o.new.steps[id]
	hasShorterGap := was.Windows.Kind == model.Session && now.Windows.Size < was.Windows.Size
	return o.old.isFinal(id) && hasShorterGap
}

// isReplayable reports whether the given steps and all steps upstream of them can run in a rebuild. It doesn't check
// that their input still exists.
func (o *oracle) isReplayable(g graph, rebuilt []int) bool {
	o.exemptIf(slices.ContainsFunc(reach(g.inputs, rebuilt...), g.sharesStore), sharedStore)
	for _, id := range reach(g.inputs, rebuilt...) {
		if g.usesTimers(id) || g.is(id, model.Async, model.JoinGlobal) {
			return false
		}
	}
	return !overlap(except(reach(g.senders, rebuilt...), rebuilt), o.running.startedLate)
}

// checkRemoved predicts a refusal if the deploy removes a store that couldn't be recomputed, without declaring it as
// Dropped.
func (o *oracle) checkRemoved(id int) {
	g := o.old
	o.exemptIf(g.sharesStore(id), sharedStore)
	switch {
	case len(o.Next.Dropped[id]) > 0, o.isSetAside(id), g.canBeFilled(id), g.is(id, model.Async):
	case g.waitsForTime(id):
		o.exemptIf(!o.state().Waits[id], mayBeEmpty)
		o.refuse(NeedsDropped, id)
	case !o.isReplayable(g, []int{id}) || !o.hasHistory(g, []int{id}):
		hasWindows := g.isWindowed(id) && len(o.state().Emitted[id]) > 0
		o.exemptIf(!o.state().HasRows[id] && !hasWindows, mayBeEmpty)
		o.refuse(NeedsDropped, id)
	}
}

// checkMoves predicts a refusal if a function moves from one side of a step to the other while the step holds records
// back. Those records would skip the function, or pass through it twice.
func (o *oracle) checkMoves(id int) {
	if o.isReplaced(id) {
		return
	}
	check := func(lost, gained []int) {
		if len(lost) == 0 || len(gained) == 0 {
			return
		}
		isNeighbor := func(g graph, ids []int) bool {
			return len(ids) == 1 && g.isStreamFunction(ids[0]) && overlap(ids, slices.Concat(g.senders(id), g.receivers(id)))
		}
		isMove := isNeighbor(o.old, lost) && isNeighbor(o.new, gained) && o.new.shapes[id].kind == aStream
		keepsOutputs := slices.Equal(o.old.all(o.old.isA(model.To)), o.new.all(o.new.isA(model.To)))
		o.exemptIf(!isMove || !keepsOutputs, "several changes on both sides of waiting records")
		o.exemptIf(!o.state().Waits[id], mayBeEmpty)
		o.refuse(MovedAcross, id)
	}
	// If a join's kind or tables change, Leat sees one join removed and another added.
	isSame := func(step int) bool {
		if !o.old.has(step) || !o.new.is(step, model.JoinTable, model.JoinTables) {
			return true
		}
		lookedUp := func(g graph) []int { return where(reach(g.senders, g.inputs(step)[1]), g.hasState) }
		return o.old.steps[step].Left == o.new.steps[step].Left && slices.Equal(lookedUp(o.old), lookedUp(o.new))
	}
	without := func(ids, others []int) []int { return except(ids, where(others, isSame)) }
	check(without(o.old.upstream(id), o.new.upstream(id)), without(o.new.downstream(id), o.old.downstream(id)))
	check(without(o.old.downstream(id), o.new.downstream(id)), without(o.new.upstream(id), o.old.upstream(id)))
}
