package generate

import (
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// This file edits programs, to test deploys. A step's name and topic are derived from its index, so an edit must not
// renumber steps. To leave room for insertions, an editable program has empty placeholders (model.Absent) between its
// real steps.

// Edit is a kind of change to a program.
type Edit string

// The edits.
const (
	RaiseVersion   Edit = "version"
	ChangeFunction Edit = "function"
	ChangeType     Edit = "type"
	Redefine       Edit = "redefine"
	AddBranch      Edit = "add"
	AddHistory     Edit = "history"
	Insert         Edit = "insert"
	Remove         Edit = "remove"
	Reorder        Edit = "reorder"
	Move           Edit = "move"
	Rename         Edit = "rename"
	// Break makes a function fail on some records. It is a mistake that should be refused, so it isn't among the Edits.
	Break Edit = "break"
	// Migrate adds a migration to all stores of strings. It has a step of its own, so it isn't among the Edits either.
	Migrate Edit = "migrate"
	// ChangeTTL changes a table's time-to-live. RaiseAfterTTL raises the version of an expiring table, or of a store downstream.
	// These two also have their own step.
	ChangeTTL     Edit = "time-to-live"
	RaiseAfterTTL Edit = "version after a time-to-live"
	// ChangeJoin changes a stream join's window or kind. It has its own step too.
	ChangeJoin Edit = "join"
)

// Edits lists all edits. Edits that rarely apply are listed twice, to make them more likely.
var Edits = []Edit{RaiseVersion, ChangeFunction, ChangeType, ChangeType, Redefine, Redefine, AddBranch, AddHistory, Insert, Remove, Reorder, Reorder, Move, Rename}

// withRoom returns the case with empty placeholders after each step and at the end, where edits can insert steps.
func (c Case) withRoom() Case {
	const stride, tail = 4, 40
	p := make(model.Program, stride*len(c.Program)+tail)
	for id, s := range c.Program {
		s.In = slices.Clone(s.In)
		for port := range s.In {
			s.In[port] *= stride
		}
		s.Shares *= stride
		p[stride*id] = s
	}
	c.Program = p
	c.Input = slices.Clone(c.Input)
	for i := range c.Input {
		c.Input[i].Source *= stride
	}
	return c
}

// Editor proposes changes to a case.
type Editor struct {
	*generator
	from Case
	// used holds every step that any version of the program has had, so that new steps can avoid their indexes.
	used       model.Program
	dropped    []int
	migrations int
	failed     bool
}

// Editor returns an editor that begins with the program p. c is the running case.
func (c Case) Editor(random *rand.Rand, p, used model.Program) *Editor {
	g := &generator{Rand: random, unit: c.unit(), p: slices.Clone(p)}
	for id := range g.p {
		g.p[id].In = slices.Clone(g.p[id].In)
	}
	return &Editor{generator: g, from: c, used: used, migrations: c.Migrations}
}

// Result returns the edited case, or false if the edits didn't fit the program.
func (e *Editor) Result() (Case, bool) {
	next := e.from
	next.Program = e.p
	next.Dropped = nil
	next.Migrations = e.migrations
	isUnchanged := reflect.DeepEqual(e.p, e.from.Program) && e.migrations == e.from.Migrations
	if !e.isValid() || isUnchanged || !slices.Equal(sourceOrder(e.p), sourceOrder(e.from.Program)) {
		return next, false
	}
	before, _ := e.from.storeNames()
	after, builds := next.storeNames()
	next.Dropped = map[int][]string{}
	for _, id := range e.dropped {
		next.Dropped[id] = before[id]
	}
	next.hasCopies = after[copies] != nil
	return next, builds && slices.Equal(before[copies], after[copies]) && next.IsCheap()
}

func (e *Editor) isValid() bool {
	e.failed = e.failed || shapes(e.p) == nil
	return !e.failed
}

// sourceOrder returns the order in which a program reads its sources when their records have equal times.
func sourceOrder(p model.Program) []model.Turn {
	var events []model.Event
	g := graph{steps: p}
	for _, id := range g.all(g.isA(model.From, model.Global)) {
		events = append(events, model.Event{Source: id})
	}
	return model.Turns(p, events)
}

// copies is a pseudo step index for stores that the compiler adds.
const copies = -1

// storeNames returns each step's arguments for Topology.Dropped, or false if the program doesn't build.
func (c Case) storeNames() (map[int][]string, bool) {
	c.Sinks = nil // a trial build must not replace the sinks' targets
	plans, err := c.plans()
	if err != nil {
		return nil, false
	}
	names := map[int][]string{}
	for _, sub := range plans[0].SubTopologies {
		for _, o := range sub.Operators {
			if o.Store != "" {
				id, _ := StepOf(o.Store)
				names[id] = append(names[id], strings.TrimSuffix(o.Store, o.StoreSuffix))
			}
		}
	}
	slices.Sort(names[copies])
	return names, true
}

// StepOf returns the step that a store belongs to, or false if the store is the compiler's copy of a table.
func StepOf(store string) (int, bool) {
	if strings.Contains(store, "-for-") {
		return copies, false
	}
	number, _, _ := strings.Cut(strings.TrimPrefix(store, "s"), "-")
	return int(model.Parse(number)), true
}

// LacksHelper reports whether a store holds the sorted values of a step that is no longer a Min or a Max.
func (c Case) LacksHelper(store string) bool {
	id, ok := StepOf(store)
	return ok && strings.HasSuffix(store, "-values") && c.Program[id].Fold != model.Min && c.Program[id].Fold != model.Max
}

// Apply makes an edit at a random place, and then removes the steps that lead to no output.
func (e *Editor) Apply(edit Edit) {
	if !e.isValid() {
		return
	}
	g := graphOf(e.p)
	isStream := func(id int) bool { return g.shapes[id].kind == aStream }
	hasInput := func(id int) bool { return len(g.inputs(id)) > 0 && !g.is(id, model.Side) }
	takesVersion := func(id int) bool {
		return g.hasState(id) || g.isStreamFunction(id) || g.is(id, model.GroupBy, model.FilterTable, model.MapTable, model.MapRows, model.JoinTable, model.JoinTables)
	}
	at := func(fits func(int) bool, change func(id int)) {
		if ids := g.all(fits); len(ids) > 0 {
			change(pick(e.generator, ids...))
		} else {
			e.failed = true
		}
	}
	switch edit {
	case RaiseVersion:
		at(func(id int) bool { return takesVersion(id) || g.is(id, model.From) }, func(id int) { e.raise(id, "") })
	case ChangeFunction:
		at(takesVersion, e.changeFunction)
	case Migrate:
		e.migrations++
	case ChangeTTL:
		at(g.expires, func(id int) { e.p[id].TTL = e.span(1, 8, 25) })
	case RaiseAfterTTL:
		at(func(id int) bool { return g.hasState(id) && slices.ContainsFunc(reach(g.senders, id), g.expires) }, func(id int) { e.raise(id, "") })
	case Break:
		at(g.isStreamFunction, e.breakFunction)
	case ChangeType:
		at(g.isA(model.Aggregate, model.Regroup), e.changeType)
	case Redefine:
		at(func(id int) bool {
			return e.p[id].Windows.Size > 0 || g.is(id, model.JoinStreams, model.JoinForeign, model.JoinTables)
		}, e.redefine)
	case ChangeJoin:
		at(g.isA(model.JoinStreams), e.changeJoin)
	case AddBranch:
		e.addBranch()
	case AddHistory:
		at(func(id int) bool { return isStream(id) && !g.is(id, model.Updates) }, func(id int) {
			e.place(model.Step{Op: model.To, In: []int{id}, How: model.How{History: true}}, id, len(e.p))
		})
	case Insert:
		at(hasInput, func(id int) { e.insertBefore(id, isStream(g.inputs(id)[0])) })
	case Remove:
		at(func(id int) bool {
			return g.is(id, model.To) || (hasInput(id) && g.shapes[id].kind == g.shapes[g.inputs(id)[0]].kind)
		}, e.bypass)
	case Reorder:
		at(g.isStreamFunction, func(id int) { e.reorder(g, id) })
	case Move:
		at(hasInput, func(id int) { e.move(g, id) })
	case Rename:
		at(func(id int) bool { return (g.hasState(id) && !g.sharesStore(id)) || g.is(id, model.GroupBy) }, e.rename)
	}
	for _, id := range except(g.all(g.has), reach(g.inputs, g.all(g.isA(model.To))...)) {
		e.p[id] = model.Step{}
	}
}

// TakeWaysOut edits the program by following the advice in a refused deploy's messages.
func (e *Editor) TakeWaysOut(refused Prediction) {
	e.dropped = slices.AppendSeq(slices.Clone(refused.Refusals[NeedsDropped]), maps.Keys(refused.Next.Dropped))
	e.migrations = refused.Next.Migrations
	past := pick(e.generator, model.FromNow, model.FromRetained, model.FromRetained)
	for _, id := range refused.Refusals[NotExact] {
		if e.p[id].How.Past == model.FromRetained {
			past = model.FromNow
		}
		e.raise(id, past)
	}
	for _, id := range refused.Refusals[NeedsOutput] {
		e.rename(id)
	}
	for _, id := range slices.Concat(refused.Refusals[LosesRecords], refused.mayAlsoLose) {
		e.raise(id, model.FromRetained)
	}
	for _, id := range refused.Refusals[NoHistory] {
		e.p[id].How.History = false
	}
}

// DropAsBefore repeats the Dropped declarations of the program that the last deploy has replaced.
func (e *Editor) DropAsBefore() {
	g := graph{steps: e.p}
	e.dropped = except(slices.Sorted(maps.Keys(e.from.previous.dropped)), g.all(g.has))
}

// ReplaceTableOutputs writes all tables to new outputs.
func (e *Editor) ReplaceTableOutputs() {
	if e.isValid() {
		g := graphOf(slices.Clone(e.p))
		for _, id := range g.all(g.isTableOutput) {
			e.rename(id)
		}
	}
}

func (e *Editor) raise(id int, past model.Past) {
	highest := 1
	for _, s := range slices.Concat(e.p, e.used) {
		highest = max(highest, s.How.Version)
	}
	e.p[id].How.Version = highest + 1
	e.p[id].How.Past = past
}

func (e *Editor) breakFunction(id int) {
	e.p[id].Fails = true
	e.raise(id, "")
}

func (e *Editor) changeFunction(id int) {
	e.p[id].Salt = e.IntN(1000)
	e.p[id].Mark += "*"
	if g := (graph{steps: e.p}); !g.isStreamFunction(id) || e.oneIn(2) {
		e.raise(id, "")
	}
}

// changeType switches between aggregates that are stored as integers, floats, strings and structs.
func (e *Editor) changeType(id int) {
	s := &e.p[id]
	folds := []model.Fold{model.Count, model.Mean, model.Max}
	if slices.Contains(folds, s.Fold) {
		folds = append(folds, model.Total, model.Total, model.Chain, model.Reduce, model.Last)
	}
	e.failed = s.Fold != e.from.Program[id].Fold // two type changes could cancel out, leaving a changed function that Leat can't detect
	s.Fold = pick(e.generator, folds...)
	if deploys := e.from.Deploys; len(deploys) > 0 { // so could the changes in two deploys, and Leat would see a rollback
		earlier := deploys[len(deploys)-1].From[id].Fold
		plainAggregates := []model.Fold{model.Chain, model.Total}
		e.failed = e.failed || (earlier != s.Fold && slices.Contains(plainAggregates, earlier) && slices.Contains(plainAggregates, s.Fold))
	}
}

func (e *Editor) redefine(id int) {
	switch s := &e.p[id]; {
	case s.Windows.Kind == model.Hopping:
		s.Windows.Advance = e.span(1, 5, 10, 20)
		s.Windows.Size = s.Windows.Advance * pick[int64](e.generator, 1, 1, 2, 3)
	case s.Op == model.Aggregate:
		s.Windows.Size = e.span(1, 4, 10, 20)
	case s.Op == model.JoinStreams:
		s.Before = e.span(0, 3, 10, 20)
		s.After = e.span(0, 3, 10, 20)
	default:
		s.Left = !s.Left
		s.Outer = false
	}
}

// changeJoin gives a stream join another window, another kind, or both.
func (e *Editor) changeJoin(id int) {
	changesKind := e.oneIn(2)
	if changesKind {
		s := &e.p[id]
		s.Left = !s.Left || e.oneIn(2)
		s.Outer = s.Left && e.oneIn(2)
	}
	if !changesKind || e.oneIn(2) {
		e.redefine(id)
	}
}

// addBranch adds an operator, the steps that it needs as its input, and an output.
func (e *Editor) addBranch() {
	whole := e.p
	end := len(whole)
	for e.isFree(end - 1) {
		end--
	}
	e.p = slices.Clone(whole[:end])
	last := e.add(pick(e.generator, operators...))
	e.push(model.Step{Op: model.To, In: []int{last}, How: model.How{Sink: e.oneIn(3)}})
	e.failed = len(e.p) > len(whole)
	for id := end; id < len(e.p) && !e.failed; id++ {
		whole[id] = e.p[id]
		whole[id].How.Partitions = 0
		if whole[id].Op == model.JoinTableWithin { // it must not time out by the clock, see ForCluster
			whole[id].Span = max(whole[id].Span, 3*time.Hour.Milliseconds())
		}
	}
	e.p = whole
}

func (e *Editor) isFree(id int) bool {
	return e.p[id].Op == model.Absent && e.used[id].Op == model.Absent
}

// place puts a step between two others, and returns its index.
func (e *Editor) place(s model.Step, after, before int) int {
	for _, id := range []int{after + 2, after + 1, after + 3, after + 5, after + 6, after + 7} {
		if after < id && id < before && e.isFree(id) {
			e.p[id] = s
			return id
		}
	}
	e.failed = true
	return after
}

func (e *Editor) insertBefore(id int, readsStream bool) {
	from := e.p[id].In[0]
	s := model.Step{In: []int{from}, Salt: e.IntN(1000), How: model.How{Form: e.IntN(1_000_000)}}
	s.Op = pick(e.generator, model.FilterTable, model.MapTable, model.MapRows)
	if readsStream {
		s.Op = pick(e.generator, model.Filter, model.MapValues, model.FlatMapValues, model.SelectKey, model.Repartition, model.Distinct, model.Process, model.Async, model.Delay)
	}
	if s.Op == model.Distinct || s.Op == model.Delay {
		s.Span = e.span(1, 5, 20)
	}
	e.p[id].In[0] = e.place(s, from, id)
}

// redirect makes the readers of one step read another.
func (e *Editor) redirect(from, to int) {
	for id, s := range e.p {
		for port, in := range s.In {
			if in == from && id != to {
				s.In[port] = to
				e.failed = e.failed || id < to
			}
		}
	}
}

func (e *Editor) bypass(id int) {
	e.redirect(id, e.p[id].In[0])
	e.p[id] = model.Step{}
}

func (e *Editor) rename(id int) {
	e.redirect(id, e.place(e.p[id], id, len(e.p)))
	e.p[id] = model.Step{}
}

// reorder swaps a function with the step before or after it.
func (e *Editor) reorder(g graph, id int) {
	s := e.p[id]
	previous := s.In[0]
	next := g.receivers(id)[0]
	e.bypass(id)
	if len(g.inputs(previous)) > 0 && e.oneIn(2) {
		s.In = []int{g.inputs(previous)[0]}
		e.p[previous].In[0] = e.place(s, s.In[0], previous)
	} else {
		s.In = []int{next}
		e.redirect(next, e.place(s, next, len(e.p)))
		e.failed = e.failed || g.shapes[next].kind != aStream
	}
}

// move swaps a step's inputs, or attaches it to another step.
func (e *Editor) move(g graph, id int) {
	in := e.p[id].In
	if len(in) == 2 && g.shapes[in[0]].kind == g.shapes[in[1]].kind && e.oneIn(2) {
		slices.Reverse(in)
		return
	}
	to := pick(e.generator, g.all(func(other int) bool { return other < id && g.shapes[other].kind == g.shapes[in[0]].kind })...)
	e.failed = slices.ContainsFunc(reach(g.senders, in[0], to), g.waitsForTime)
	in[0] = to
}
