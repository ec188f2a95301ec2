package generate

import (
	"slices"

	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// This file defines which programs are valid. A valid program is well typed, follows the operators' documented rules,
// and avoids the features whose results the model leaves undefined. The generator and the shrinker propose arbitrary
// programs and keep the valid ones.

// kind is the type of the result of a step.
type kind uint8

const (
	nothing kind = iota
	aStream
	aGroup
	aTable
	aWindowedTable
	aGlobal
)

// placement says whether all records of a key are in one partition.
type placement uint8

const (
	anywhere placement = iota
	// With placement "declared", the records aren't partitioned by key, but the program tells the compiler so. The
	// compiler then repartitions them for keyed operators.
	declared
	byKey
)

// shape is what is known about the result of a step before it runs.
type shape struct {
	kind      kind
	placement placement
	// rekeyed is set if the compiler knows that keys have changed since the last topic.
	rekeyed bool
	// extra is the number of partitions beyond Case.Partitions.
	extra int32
	// inOrder is set if the records of a key must reach a topic in the order of the model.
	inOrder bool
	// ends is set if one of the step's sources continues until the end of the input.
	ends bool
	// unfinished is set if this step or an upstream step has timers, and their sources stop before the other sources do.
	// The model has one clock and fires those timers anyway. The engine fires them only if a downstream operator with
	// later input needs their results. So the results can be compared only after a lookup, window or stream join that
	// receives records until the end.
	unfinished            bool
	windows               model.Windows
	versioned, suppressed bool
}

// shapes returns the shape of each step, or nil if the program is not valid.
func shapes(p model.Program) []shape {
	var all []shape
	for id := range p {
		s := &p[id]
		var in []shape
		for port, from := range s.In {
			if !mayRead(p, s, port, &p[from]) {
				return nil
			}
			in = append(in, all[from])
		}
		out, ok := shapeOf(p, s, in)
		if s.Shares > 0 {
			canShare := ok && p[s.Shares].Op == model.Process && p[s.Shares].Shares == 0 &&
				all[s.Shares].extra == out.extra && s.TTL == 0
			ok = canShare && (p[s.Shares].TTL == 0 || out.ends)
		}
		if s.Op == model.Side {
			ok = ok && !slices.ContainsFunc(p[:id], func(o model.Step) bool { return o.Op == model.Side && o.In[0] == s.In[0] })
			if ok && p[s.In[0]].Op == model.Aggregate {
				out = all[p[s.In[0]].In[0]]
				out = shape{kind: aStream, placement: byKey, extra: out.extra, ends: out.ends}
			}
		}
		out.unfinished = hasTimers(s) && !out.ends
		for port, from := range in {
			out.unfinished = out.unfinished || (from.unfinished && (s.Op != model.JoinTable || port == 0))
		}
		if out.unfinished && out.ends {
			finishes := s.Op == model.JoinStreams || (s.Windows.OnClose && isPlainlyMerged(p, s))
			out.unfinished = !finishes
		}
		if !ok || !fitsCut(p, id) {
			return nil
		}
		mustFinish := s.Op == model.To || isBehindCut(p, id) || s.Shares > 0
		if out.unfinished && mustFinish {
			return nil
		}
		all = append(all, out)
	}
	if !hasWholeRoutes(p) {
		return nil
	}
	return all
}

// isPlainlyMerged reports whether an aggregation directly groups the output of a Merge. If so, records on any merged
// input advance time for all of them.
func isPlainlyMerged(p model.Program, s *model.Step) bool {
	group := &p[s.In[0]]
	return len(s.In) == 1 && (group.Op == model.GroupBy || group.Op == model.GroupByKey) && p[group.In[0]].Op == model.Merge
}

// mayRead reports whether s may use the given step as an input. LoadFirst and AnyOrder give up the model's record
// order, so their results may feed only steps that don't depend on that order.
func mayRead(p model.Program, s *model.Step, port int, from *model.Step) bool {
	switch {
	case from.LoadFirst:
		return s.Op == model.ToTable && s.TTL == 0
	case isOrDerives(p, from, hasAnyOrder):
		return s.Op == model.To || derivesTable(s) || (s.Op == model.Side && from.How.AnyOrder)
	case isOrDerives(p, from, isLoadedFirst):
		looksUp := port == 1 && (s.Op == model.JoinTable || s.Op == model.JoinTableWithin)
		return s.Op == model.To || derivesTable(s) || looksUp
	}
	return true
}

func isLoadedFirst(p model.Program, s *model.Step) bool {
	return s.Op == model.ToTable && p[s.In[0]].LoadFirst
}

func hasAnyOrder(_ model.Program, s *model.Step) bool { return s.How.AnyOrder && !s.Windows.OnClose }

// derivesTable reports whether a step's rows depend only on the current rows of its input tables. Such a step must
// converge regardless of update order.
func derivesTable(s *model.Step) bool {
	return slices.Contains([]model.Op{model.JoinTables, model.JoinForeign, model.Regroup, model.FilterTable, model.MapTable}, s.Op)
}

// isOrDerives reports whether a step satisfies the predicate kind, or is a table derived from a step that does.
func isOrDerives(p model.Program, s *model.Step, kind func(model.Program, *model.Step) bool) bool {
	return kind(p, s) || (derivesTable(s) && slices.ContainsFunc(s.In, func(in int) bool { return isOrDerives(p, &p[in], kind) }))
}

// hasTimers reports whether the results of a step depend on the time at which its input ends.
func hasTimers(s *model.Step) bool {
	switch s.Op {
	case model.Delay, model.Suppress, model.JoinTableWithin:
		return true
	case model.Process:
		return s.Span > 0 || s.TTL > 0
	case model.JoinStreams:
		return s.Left
	}
	return s.TTL > 0 || s.Windows.OnClose
}

func shapeOf(p model.Program, s *model.Step, in []shape) (out shape, ok bool) {
	switch s.Op {
	case model.From:
		out = shape{kind: aStream, placement: byKey, extra: max(0, s.How.Partitions-1), inOrder: true, ends: !s.LoadFirst && !s.How.Quiet}
		if s.How.Scattered {
			out.placement = declared
			out.inOrder = false
		}
		return out, !s.LoadFirst || (!s.How.Scattered && !s.MovesTime && s.Disorder == 0)
	case model.Absent:
		return shape{}, true
	case model.Global:
		return shape{kind: aGlobal}, true
	}
	out = in[0]
	if s.Op != model.JoinTable && s.Op != model.JoinTableWithin {
		out.ends = slices.ContainsFunc(in, func(s shape) bool { return s.ends })
	}
	from := &p[s.In[0]]
	switch {
	case s.Op == model.To:
		ok = out.kind == aStream || out.kind == aTable || out.kind == aWindowedTable
		out.kind = nothing
		return out, ok
	case s.Op == model.Side:
		hasLateOutput := from.Op == model.Aggregate && from.Windows.Kind != "" && len(from.In) == 1
		return out, slices.Contains([]model.Op{model.Branch, model.Route, model.Process, model.JoinTableWithin}, from.Op) || hasLateOutput
	case s.Op == model.Aggregate:
		return aggregateShape(s, in, out)
	case out.kind == aStream:
		return streamShape(s, in, out)
	case out.kind == aTable, out.kind == aWindowedTable:
		return tableShape(s, in, out)
	}
	return out, false
}

// together reports whether the inputs are co-partitioned.
func together(in []shape, least placement) bool {
	return !slices.ContainsFunc(in, func(s shape) bool { return s.placement < least || s.extra != in[0].extra })
}

func all(in []shape, k kind) bool {
	return !slices.ContainsFunc(in, func(s shape) bool { return s.kind != k })
}

// moved returns the shape downstream of a repartition.
func (s shape) moved(step *model.Step) shape {
	s.placement = byKey
	s.rekeyed = false
	if step.How.Partitions > 0 {
		s.extra = step.How.Partitions - 1
	}
	return s
}

func streamShape(s *model.Step, in []shape, out shape) (shape, bool) {
	keyed := out
	keyed.placement = byKey
	keyed.inOrder = true
	switch s.Op {
	case model.Filter, model.Peek, model.Branch, model.Route, model.MapValues, model.Async, model.FlatMapValues, model.Retime:
		return out, true
	case model.Cut:
		out.rekeyed = false
		return out, true
	case model.JoinGlobal:
		return out, in[1].kind == aGlobal
	case model.SelectKey, model.Map, model.FlatMap:
		out.placement = anywhere
		out.rekeyed = true
		out.inOrder = false
		return out, true
	case model.Merge:
		for _, other := range in {
			out.placement = min(out.placement, other.placement)
			out.extra = max(out.extra, other.extra)
			out.inOrder = false
			out.rekeyed = out.rekeyed || other.rekeyed
		}
		if !together(in, anywhere) {
			out.placement = anywhere
		}
		return out, all(in, aStream)
	case model.Delay, model.InOrder:
		out.inOrder = out.placement == byKey
		return out, true
	case model.Repartition:
		return out.moved(s), true
	case model.GroupBy:
		out.kind = aGroup
		return out.moved(s), true
	case model.Distinct:
		return keyed, together(in, declared)
	case model.Process:
		return keyed, all(in, aStream) && together(in, byKey)
	case model.JoinStreams:
		return keyed, all(in, aStream) && together(in, declared)
	case model.JoinTable, model.JoinTableWithin:
		return keyed, in[1].kind == aTable && !in[1].suppressed && together(in, declared)
	case model.GroupByKey:
		keyed.kind = aGroup
		return keyed, together(in, declared)
	case model.ToTable, model.ToVersionedTable:
		keyed.kind = aTable
		keyed.versioned = s.Op == model.ToVersionedTable
		return keyed, together(in, declared)
	}
	return out, false
}

func tableShape(s *model.Step, in []shape, out shape) (shape, bool) {
	plain := shape{kind: aStream, placement: byKey, extra: out.extra, inOrder: true, ends: out.ends}
	windowed := out.kind == aWindowedTable
	w := out.windows
	switch s.Op {
	case model.FilterTable, model.MapTable, model.MapRows:
		return out, true
	case model.Suppress:
		out.suppressed = true
		return out, !out.versioned && !w.OnClose
	case model.Updates:
		if windowed {
			plain.placement = anywhere // the window becomes a part of the key
		}
		return plain, true
	case model.DropWindow:
		return plain, windowed
	case model.Top, model.TopBy:
		plain.placement = anywhere
		return plain, hasFinalSharedWindows(w)
	case model.JoinWindows:
		return out, all(in, aWindowedTable) && hasFinalSharedWindows(w) && in[1].windows == w && together(in, byKey)
	case model.Regroup:
		plain.kind = aTable
		return plain.moved(s), slices.Contains([]model.Fold{model.Count, model.Total, model.Sum, model.Min, model.Max}, s.Fold)
	case model.JoinTables, model.JoinForeign:
		plain.kind = aTable
		joinable := all(in, aTable) && !in[0].suppressed && !in[1].suppressed
		return plain, joinable && (s.Op == model.JoinForeign || together(in, byKey))
	}
	return out, false
}

// hasFinalSharedWindows reports whether a table emits only final results, in windows that are the same for all keys.
func hasFinalSharedWindows(w model.Windows) bool {
	return w.OnClose && w.Kind != model.Session && w.Kind != model.Sliding
}

func aggregateShape(s *model.Step, in []shape, from shape) (shape, bool) {
	w := s.Windows
	out := shape{kind: aTable, placement: byKey, extra: from.extra, ends: from.ends, windows: w}
	if w.Kind != "" {
		out.kind = aWindowedTable
	}
	ownFunction := s.Fold == model.Chain || s.Fold == model.Total
	needsOrder := s.TTL > 0 || (s.Fold != model.Total && s.Fold != model.Count)
	switch {
	case w.Kind != "" && s.TTL > 0, w.Kind == model.Session && s.Fold == model.Chain,
		len(in) > 1 && !ownFunction, s.Fails && (!ownFunction || len(in) > 1),
		s.How.AnyOrder && needsOrder:
		return out, false
	case from.kind == aWindowedTable:
		return out, len(in) == 1 && fitsInto(from.windows, w)
	}
	return out, all(in, aGroup) && together(in, byKey)
}

// fitsInto reports whether Rewindow accepts two kinds of windows.
func fitsInto(inner, outer model.Windows) bool {
	switch {
	case !inner.OnClose, outer.Kind == "", outer.Kind == model.Session, outer.Kind == model.Sliding:
		return false
	case inner.Kind == model.Hopping:
		return outer.Kind == model.Hopping && inner.Size == inner.Advance && outer.Size%inner.Size == 0 && outer.Advance%inner.Size == 0
	}
	return inner.Kind == model.Session || (inner.Kind == model.Days && outer.Kind != model.Hopping)
}
