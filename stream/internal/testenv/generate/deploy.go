package generate

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
)

// This file starts an app with part of its program, and deploys the rest midway through the input. The model runs the
// whole program over the whole input. The original steps must match the model, and so must some of the added steps.

// addLife makes some cases drain during their run, and makes some add steps in a deploy.
func (c *Case) addLife(seed uint64) {
	random := rand.New(rand.NewPCG(seed, 49))
	if slices.ContainsFunc(c.Program, func(s model.Step) bool { return s.Op == model.Cut }) {
		return
	}
	// A drain or deploy can outlast the idle timeout. The next record from a source with a disorder bound may then be out
	// of order.
	if c.Pace != schedule.Backlog && slices.ContainsFunc(c.Program, func(s model.Step) bool { return s.Disorder > 0 }) {
		return
	}
	c.Drains = random.IntN(4) == 0
	if random.IntN(4) > 0 {
		return
	}
	for id, s := range c.Program {
		c.Program[id].How.Added = len(s.In) > 0 && random.IntN(2*len(c.Program)) < 3+id/2
	}
}

// added reports, for each step, whether the deploy adds it. It returns nil if that would be all steps or none.
func (c Case) added() []bool {
	added := make([]bool, len(c.Program))
	for changed := true; changed; {
		changed = false
		for id, s := range c.Program {
			lacks := s.How.Added || slices.ContainsFunc(s.In, func(in int) bool { return added[in] })
			if shorter, found := repeatedFrom(c.Program, id); found && added[shorter] {
				lacks = true
			}
			isRead := s.Op == model.To || s.Op == model.ToTable || s.Op == model.Aggregate || s.Op == model.JoinForeign
			for other, o := range c.Program {
				sharesStore := (o.Shares == id && id > 0) || (s.Shares == other && other > 0)
				route, isRouted := routeOf(c.Program, other)
				lacks = lacks || (added[other] && sharesStore)
				lacks = lacks || (added[other] && isRouted && route == id) // a Route's steps are one call, so they are added together
				isRead = isRead || (!added[other] && slices.Contains(o.In, id))
			}
			if !added[id] && (lacks || !isRead) {
				added[id] = true
				changed = true
			}
		}
	}
	if !slices.Contains(added, false) || !slices.ContainsFunc(c.Program, func(s model.Step) bool { return s.How.Added }) {
		return nil
	}
	return added
}

// certainty says which of a step's results must match the model. A step that a deploy added has missed earlier input,
// so only some of its results can be compared.
type certainty uint8

const (
	unknown certainty = iota
	// With certainty "whole", all results match the model.
	whole
	// finalRows means that a table, or its update stream, ends with the same rows as in the model.
	finalRows
	// finalGroups means that the final rows match, but groups that were emptied before the deploy may be missing.
	finalGroups
	// retainedRows means that a windowed table's final rows match, except for windows that had already expired.
	retainedRows
	// laterRecords means that a stream has every record whose event time is after the deploy.
	laterRecords
	// laterWindows means that a table has exactly the model's windows that start after the deploy.
	laterWindows
)

// certainties returns the certainty of each step.
func (c Case) certainties() []certainty {
	added := c.added()
	shapes := shapes(c.Program)
	all := make([]certainty, len(c.Program))
	// These steps can give a record an event time that is ahead of the app's current time.
	ahead := slices.ContainsFunc(c.Program, func(s model.Step) bool {
		return s.Op == model.Retime || s.MovesTime || s.How.EventTime || s.LoadFirst
	})
	for id := range c.Program {
		ahead = ahead || c.hasDistrustedTimes(id)
	}
	var isNew func(id int) bool
	isNew = func(id int) bool {
		shared := c.Program[id].Shares > 0 || (id > 0 && slices.ContainsFunc(c.Program, func(s model.Step) bool { return s.Shares == id }))
		return added[id] && !shared && !slices.ContainsFunc(c.Program[id].In, func(in int) bool { return !isNew(in) })
	}
	for id, s := range c.Program {
		inputs := func(k kind, certain certainty) bool {
			return !slices.ContainsFunc(s.In, func(in int) bool {
				return shapes[in].kind != k || shapes[in].suppressed || (all[in] != whole && all[in] != certain)
			})
		}
		passesRowsOn := s.Op == model.To || (s.Op == model.MapTable && !s.Fails)
		switch {
		case added == nil, !added[id], isNew(id):
			all[id] = whole
		case len(s.In) == 0:
		case passesRowsOn && !shapes[s.In[0]].windows.OnClose && inputs(aWindowedTable, retainedRows) && !ahead:
			all[id] = retainedRows
		case s.Op == model.To && all[s.In[0]] != whole:
			all[id] = all[s.In[0]]
			if shapes[s.In[0]].kind == aStream {
				all[id] = unknown
			}
		case slices.Contains([]model.Op{model.To, model.FilterTable, model.MapTable, model.MapRows, model.JoinTables, model.JoinForeign, model.Updates}, s.Op):
			if inputs(aTable, finalRows) && !s.Fails {
				all[id] = finalRows
			}
		case s.Op == model.ToTable && c.Program[s.In[0]].Op == model.Updates && added[s.In[0]] && s.TTL == 0 && all[s.In[0]] == finalRows:
			all[id] = finalRows
		case s.Op == model.Regroup && inputs(aTable, finalRows) && !s.Fails:
			all[id] = finalGroups
			if s.DeletesEmptyGroups() {
				all[id] = finalRows
			}
		case ahead:
		case s.Op == model.Aggregate && s.Windows.Kind != "" && inputs(aGroup, laterRecords):
			all[id] = laterWindows
		case slices.Contains([]model.Op{model.Filter, model.Peek, model.Merge, model.MapValues, model.FlatMapValues, model.SelectKey, model.Map, model.FlatMap,
			model.Repartition, model.GroupBy, model.GroupByKey}, s.Op) && inputs(aStream, laterRecords):
			all[id] = laterRecords
		}
	}
	return all
}

// expected returns the records that an output must contain at the given certainty, and the keys that it may omit.
func (c Case) expected(to int, emitted []model.Record, certain certainty, deployed *manifest.Manifest) (_ []model.Record, optional map[string]bool) {
	from := c.Program[to].In[0]
	reached := int64(plan.NoTime)
	for _, e := range deployed.Entries {
		reached = max(reached, e.MissedUntil)
	}
	reached = c.watermarkAfter(from, reached)
	optional = map[string]bool{}
	for _, r := range emitted {
		optional[model.Name(r.Key, r.Window)] = (certain == finalGroups && r.Value == "0") || (certain == retainedRows && r.Window.End <= reached)
	}
	for _, s := range deployed.Stores {
		began, added := deploy.Deployment(deployed).Began[s.Name]
		if w := c.Program[from].Windows; w.Kind == model.Session {
			began += w.Size
		}
		if s.Rebuild != "" && certain == laterWindows && s.Operator == stepName(from) {
			for _, r := range emitted { // the rebuild may have closed this window before the output began
				optional[model.Name(r.Key, r.Window)] = r.Window.End <= reached
			}
		}
		if added && certain == laterWindows && s.Operator == stepName(from) && s.Windows != nil {
			for _, r := range emitted { // this window is created by a record just before it, which the operator may have missed
				optional[model.Name(r.Key, r.Window)] = c.Program[from].Windows.Kind == model.Sliding && r.Window.Start == began+1
			}
			return slices.DeleteFunc(slices.Clone(emitted), func(r model.Record) bool { return r.Window.Start <= began }), optional
		}
	}
	return emitted, optional
}

// checkFirstFill returns an error if an added output has received a hopping window's final result twice.
func (c Case) checkFirstFill(to int, written []model.Record) error {
	g := graphOf(c.Program)
	id, found := g.windowsOf(to)
	if w := c.Program[id].Windows; !found || c.added() == nil || !w.OnClose || w.Kind != model.Hopping {
		return nil
	}
	for key, results := range byKeys(written, shape{kind: aStream}) {
		if len(results) > 1 {
			return fmt.Errorf("step %d has received %s for key %q", to, list(results), key)
		}
	}
	return nil
}

// watermarkAfter returns the highest watermark that a step can have once the input has been processed up to the given
// time.
//
// Only a source with a disorder bound moves the watermark beyond that time. With a bound of 10 and records at 130 and
// 160, the second record waits to be sorted, but has already moved the watermark to 150. The watermark never passes a
// waiting record.
func (c Case) watermarkAfter(step int, processed int64) int64 {
	watermark := processed
	for _, in := range c.Program[step].In {
		watermark = max(watermark, c.watermarkAfter(in, processed))
	}
	disorder := c.Program[step].Disorder
	if disorder == 0 {
		return watermark
	}
	waiting := map[int32][]int64{} // the times at which each partition's remaining records will be processed
	for _, turn := range model.Turns(c.Program, c.Events()) {
		if turn.Source == step && turn.At > processed {
			waiting[turn.Partition] = append(waiting[turn.Partition], turn.At)
		}
	}
	for _, turns := range waiting {
		watermark = max(watermark, min(slices.Min(turns), slices.Max(turns)-disorder))
	}
	return watermark
}

// keepsRanks reports whether two plans break timestamp ties between sources in the same way. Tables win ties against
// the streams that look them up, so adding a lookup can change the order. The model uses one order for the whole run,
// and couldn't predict the results.
func keepsRanks(former, next *plan.Physical) bool {
	byRank := func(p *plan.Physical) (topics []string) {
		var inputs []plan.Source
		for _, sub := range p.SubTopologies {
			inputs = append(inputs, slices.DeleteFunc(slices.Clone(sub.Sources), func(s plan.Source) bool { return s.Internal })...)
		}
		slices.SortFunc(inputs, func(a, b plan.Source) int { return int(a.Rank - b.Rank) })
		for _, s := range inputs {
			topics = append(topics, s.Name)
		}
		return topics
	}
	before := byRank(former)
	return slices.Equal(before, slices.DeleteFunc(byRank(next), func(topic string) bool { return !slices.Contains(before, topic) }))
}
