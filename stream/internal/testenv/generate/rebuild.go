package generate

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/testenv/memcluster"
	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
)

// replayableOperators has the operators that a rebuild can run. It favors those that depend on event time.
var replayableOperators = append(
	slices.DeleteFunc(slices.Clone(operators), func(op model.Op) bool {
		return slices.Contains([]model.Op{model.Async, model.Delay, model.Suppress, model.JoinTableWithin, model.JoinGlobal}, op)
	}),
	slices.Repeat([]model.Op{model.Aggregate, model.Aggregate, model.JoinStreams}, 6)...)

// ForMemory is [New], except that some programs use RepeatIn, ToTopics or joins of windows, and about a third of the cases rebuild stores in the middle of their run.
func ForMemory(seed uint64) Case { return memoryGenerator(seed).finishForMemory(seed) }

func mayRebuild(seed uint64) bool { return seed%3 == 0 }

func memoryGenerator(seed uint64) *generator {
	g := newGenerator(seed, mayRebuild(seed) && seed%4 != 0)
	g.addRepetitions(seed)
	g.addWindowJoins(seed)
	g.addRoute(seed)
	return g
}

func (g *generator) finishForMemory(seed uint64) Case {
	c := g.finish(seed)
	hasTwoApps := slices.ContainsFunc(c.Program, func(s model.Step) bool { return s.Op == model.Cut })
	if mayRebuild(seed) && !hasTwoApps && c.added() == nil {
		c.Raises = 1 + seed%1000
	}
	return c
}

// runWithRebuild raises some versions in the middle of a run, and often migrates the stores of strings too. No function changes, so the outputs must be exactly the
// model's. It first tries the deploy on an app without records. If that succeeds, the real deploy must succeed too.
func (c Case) runWithRebuild(serving *plan.Physical) error {
	partitions := map[string]int32{}
	for id := range c.Program {
		partitions[c.Topic(id)] = c.PartitionsOf(id)
	}
	empty, err := memcluster.Launch(serving, schedule.AppID(0), memcluster.Topics{}, func(topic string) int32 { return max(1, partitions[topic]) })
	if err != nil {
		return err
	}
	next := []*plan.Physical{serving}
	var steps []int
	var stores []string
	random := rand.New(rand.NewPCG(c.Raises, 67))
	const migration = -1
	edits := random.Perm(len(c.Program))
	if c.Raises%5 < 2 {
		edits = slices.Insert(edits, 0, migration)
	}
	for _, step := range edits {
		raised := c
		raised.Program = slices.Clone(c.Program)
		if step == migration {
			raised.Migrations++
		} else {
			raised.Program[step].How.Version = 2
		}
		plans, err := raised.plans()
		if err != nil {
			return err
		}
		d, err := empty.Compare(plans[0])
		if err != nil {
			return err
		}
		if d.Rebuild == nil || d.Refusal() != nil || c.regroupsTransientRows(d.Decisions) {
			continue
		}
		c = raised
		steps = append(steps, step)
		next = plans
		stores = d.Rebuild.Stores
		if random.IntN(3) == 0 {
			break
		}
	}
	if err := c.run(serving, next); err != nil {
		return fmt.Errorf("with new versions of steps %v (%d is a migration), which rebuild %v: %w", steps, migration, stores, err)
	}
	return nil
}

// correctsUpdates reports whether a deploy may have added records to a table's update stream even though no function
// changed. If so, only the final rows are compared. There are two causes:
//
//   - A step downstream of the table has a new version, so the output receives all rows again.
//   - A row with a time-to-live has expired in only one of the old and rebuilt stores.
func (c Case) correctsUpdates(to int) bool {
	if c.Raises == 0 || c.Deployed == nil || c.Program[c.Program[to].In[0]].Op != model.Updates {
		return false
	}
	topic := c.Topic(to)
	if c.Program[to].How.Sink {
		topic = plan.SinkTopic(c.appOf(to), topic)
	}
	return slices.ContainsFunc(c.Deployed.Corrections, func(correction manifest.Correction) bool {
		mayDiffer := func(o manifest.Operator) bool {
			return o.Store == correction.Store && o.Time == prop.TaskTime
		}
		return correction.Output == manifest.TopicPlace(topic) && (correction.Previous == "" || slices.ContainsFunc(c.Deployed.Operators, mayDiffer))
	})
}

func (c Case) forgetsRows() bool { return c.Raises%2 == 1 }

// awaitingCorrection returns the keys that an output may lack after schedule.Options.ForgetsRows. If a key is waiting in a
// Suppress, its correction waits with it, and the input can end before it is released.
func (c Case) awaitingCorrection(to int, emitted [][]model.Record) map[string]bool {
	g := graphOf(c.Program)
	if !c.forgetsRows() || !g.isTable(g.inputs(to)[0]) {
		return nil
	}
	latest := func(id int) map[string]model.Record {
		rows := map[string]model.Record{}
		for _, r := range emitted[id] {
			rows[model.Name(r.Key, r.Window)] = r
		}
		return rows
	}
	waiting := map[string]bool{}
	for _, id := range where(g.path(to), g.isA(model.Suppress)) {
		released := latest(id)
		for key, received := range latest(g.inputs(id)[0]) {
			if received != released[key] {
				waiting[key] = true
			}
		}
	}
	return waiting
}

// regroupsTransientRows reports whether a deploy refills a regrouping from a join or from another refilled table. These pass
// through other rows than they did in the app, which can leave other empty groups.
func (c Case) regroupsTransientRows(decisions []deploy.Decision) bool {
	g := graphOf(c.Program)
	var refilled []int
	for _, d := range decisions {
		if id, ok := StepOf(d.Store); ok && d.Action == deploy.Refill {
			refilled = append(refilled, id)
		}
	}
	return slices.ContainsFunc(where(refilled, g.isA(model.Regroup)), func(id int) bool {
		return overlap(g.path(id), refilled) || slices.ContainsFunc(g.path(id), g.isA(model.JoinTables))
	})
}
