package generate

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// graph answers the questions that rules.go asks about one program.
type graph struct {
	steps  model.Program
	shapes []shape
}

func graphOf(p model.Program) graph { return graph{p, shapes(p)} }

func where(ids []int, wanted func(int) bool) []int {
	return slices.DeleteFunc(slices.Clone(ids), func(id int) bool { return !wanted(id) })
}

func except(ids, others []int) []int {
	return where(ids, func(id int) bool { return !slices.Contains(others, id) })
}

func overlap(a, b []int) bool { return len(except(a, b)) < len(a) }

// reach returns the given steps and every step reachable from them through next, in sorted order.
func reach(next func(int) []int, first ...int) (ids []int) {
	for queue := slices.Clone(first); len(queue) > 0; queue = queue[1:] {
		if !slices.Contains(ids, queue[0]) {
			ids = append(ids, queue[0])
			queue = append(queue, next(queue[0])...)
		}
	}
	slices.Sort(ids)
	return ids
}

// all returns the steps that meet a condition.
func (g graph) all(wanted func(int) bool) (ids []int) {
	for id := range g.steps {
		if g.has(id) && wanted(id) {
			ids = append(ids, id)
		}
	}
	return ids
}

func (g graph) has(id int) bool                 { return g.steps[id].Op != model.Absent }
func (g graph) is(id int, ops ...model.Op) bool { return slices.Contains(ops, g.steps[id].Op) }
func (g graph) inputs(id int) []int             { return g.steps[id].In }

func (g graph) isA(ops ...model.Op) func(int) bool {
	return func(id int) bool { return g.is(id, ops...) }
}

// senders returns a step's inputs, except for a table that it only looks up.
func (g graph) senders(id int) []int {
	if g.is(id, model.JoinTable, model.JoinGlobal) {
		return g.inputs(id)[:1]
	}
	return g.inputs(id)
}

func (g graph) receivers(id int) []int {
	return g.all(func(other int) bool { return slices.Contains(g.senders(other), id) })
}

func (g graph) upstream(id int) []int   { return reach(g.senders, g.senders(id)...) }
func (g graph) downstream(id int) []int { return reach(g.receivers, g.receivers(id)...) }
func (g graph) sources(id int) []int    { return where(reach(g.senders, id), g.isA(model.From)) }

// hasState reports whether a step has a store that is computed from its input. Queues don't count, because they only
// delay records.
func (g graph) hasState(id int) bool {
	return g.isWindowed(id) || g.is(id, model.ToTable, model.ToVersionedTable, model.Aggregate, model.Regroup, model.JoinForeign, model.Distinct, model.Process)
}

func (g graph) isQueue(id int) bool {
	return g.is(id, model.Async, model.Delay, model.Suppress, model.JoinTableWithin)
}

func (g graph) hasStore(id int) bool { return g.hasState(id) || g.isQueue(id) }

func (g graph) isWindowed(id int) bool {
	return g.steps[id].Windows.Kind != "" || g.is(id, model.JoinStreams, model.JoinWindows, model.Top, model.TopBy)
}

// isFinal reports whether a step emits results when its windows close.
func (g graph) isFinal(id int) bool {
	return g.steps[id].Windows.OnClose || g.is(id, model.JoinWindows, model.Top, model.TopBy) || (g.is(id, model.JoinStreams) && g.steps[id].Left)
}

func (g graph) usesTimers(id int) bool {
	return g.is(id, model.Delay, model.Suppress, model.JoinTableWithin) || (g.is(id, model.Process) && g.steps[id].Span > 0)
}

// waitsForTime reports whether a step holds records until event time advances, so that draining the app doesn't
// release them.
func (g graph) waitsForTime(id int) bool { return g.isFinal(id) || g.usesTimers(id) }

func (g graph) isStreamFunction(id int) bool {
	return g.is(id, model.Filter, model.MapValues, model.FlatMapValues, model.SelectKey, model.Map, model.FlatMap)
}

func (g graph) sharesStore(id int) bool {
	return g.steps[id].Shares > 0 || (id > 0 && slices.ContainsFunc(g.steps, func(s model.Step) bool { return s.Shares == id }))
}

// isTable reports whether a step produces a table. Final window results count as a stream.
func (g graph) isTable(id int) bool {
	return g.shapes[id].kind == aTable || (g.shapes[id].kind == aWindowedTable && !g.shapes[id].windows.OnClose)
}

// isDerived reports whether a step's store is computed from the rows of tables.
func (g graph) isDerived(id int) bool {
	return g.is(id, model.Regroup, model.JoinForeign) && g.isTable(g.inputs(id)[0])
}

// canBeFilled reports whether a step can be backfilled from its input tables. A total over windows can't, because it
// includes expired windows.
func (g graph) canBeFilled(id int) bool {
	return g.isDerived(id) && g.shapes[g.inputs(id)[0]].kind == aTable
}

// keepsAllWindows reports whether a step of an editable program has a long Retention.
func (g graph) keepsAllWindows(id int) bool { return g.steps[id].Windows.Kind != "" && id%5 == 0 }

// isTableOutput reports whether a step writes a table to a topic, either directly or through Stream().To.
func (g graph) isTableOutput(id int) bool {
	if !g.is(id, model.To) {
		return false
	}
	from := g.inputs(id)[0]
	return g.isTable(from) || (g.is(from, model.Updates) && g.shapes[g.inputs(from)[0]].kind == aTable)
}

// path returns the steps upstream of id, up to and including the nearest stateful steps.
func (g graph) path(id int) []int {
	return reach(func(from int) []int {
		if g.hasState(from) {
			return nil
		}
		return g.senders(from)
	}, g.senders(id)...)
}

func (g graph) tables(id int) []int { return where(g.path(id), g.hasState) }

// rows returns a fingerprint of how a step's input tables are computed from stores, for comparing two programs.
func (g graph) rows(id int) (text string) {
	for _, in := range g.inputs(id) {
		switch s := g.steps[in]; {
		case g.hasState(in):
			isConverted := slices.Contains([]model.Fold{model.Count, model.Sum, model.Min, model.Max, model.Mean}, s.Fold) // numeric results pass through an extra MapValues that formats them
			isFloatSum := s.Fold == model.Sum && s.How.Form%2 == 1
			storesMore := isFloatSum || slices.Contains([]model.Fold{model.Mean, model.First, model.Last}, s.Fold)
			if s.Op == model.Regroup {
				storesMore = s.Fold == model.Sum || (s.Fold == model.Total && s.DropsEmpty)
			}
			text += fmt.Sprint(in, isConverted, storesMore, " ")
		case s.Op == model.Suppress:
			text += g.rows(in)
		default:
			text += fmt.Sprint(s.Op, s.Left, s.Outer, "(", g.rows(in), ")")
		}
	}
	return text
}

// keys describes where the given steps' output keys come from, for comparing two programs. It ignores which function
// computes a key, because Leat can't detect a changed function either.
func (g graph) keys(ids ...int) (origins []string) {
	for _, id := range ids {
		switch {
		case g.is(id, model.From):
			origins = append(origins, "input")
		case g.is(id, model.GroupBy, model.Regroup, model.JoinForeign):
			origins = append(origins, stepName(id))
		case g.is(id, model.SelectKey, model.Map, model.FlatMap, model.Top, model.TopBy),
			g.is(id, model.Updates) && g.shapes[g.inputs(id)[0]].kind == aWindowedTable:
			origins = append(origins, "function")
		default:
			origins = append(origins, g.keys(g.senders(id)...)...)
		}
	}
	slices.Sort(origins)
	return slices.Compact(origins)
}

// versions returns the given steps' version numbers, which are unique throughout a life cycle test.
func (g graph) versions(ids []int) (numbers []int) {
	for _, id := range ids {
		if number := g.steps[id].How.Version; number > 0 {
			numbers = append(numbers, number)
		}
	}
	slices.Sort(numbers)
	return numbers
}

// together returns a step and the tables that are derived from its rows.
func (g graph) together(id int) []int {
	return reach(func(table int) []int {
		return g.all(func(other int) bool { return g.isDerived(other) && slices.Contains(g.tables(other), table) })
	}, id)
}
