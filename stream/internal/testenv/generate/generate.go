// Package generate creates random programs and input, and checks that the engine's results match package model.
//
// [New] generates a [Case] from a seed. [Case.Build] translates it into the public DSL, [Case.Check] runs it in
// memory under a random schedule, and [Case.Compare] checks the output of any other run. [Case.Shrink] minimizes a
// failing case, and [Case.GoTest] prints it as a test. See docs/contributing/generator.md.
package generate

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
)

// Case is a program with its input, and the schedule of a run in memory.
type Case struct {
	Program model.Program
	// Input holds the records in write order. An event's Partition is used only if its key doesn't determine the
	// partition.
	Input []model.Event
	// Partitions is the usual number of partitions of a topic.
	Partitions int32
	// Tail is the gap between the last record of Input and the final records that [Case.Events] appends.
	Tail int64
	// Uneven appends a final record to only the first partition of each source.
	Uneven bool

	Pace schedule.Pace
	// Schedule seeds the random schedule. 0 selects an undisturbed run.
	Schedule uint64
	Life
	// Drains makes the app drain once during the run.
	Drains bool
	// Stuck makes some workers stop reading before a deploy, so that it finds records in flight.
	Stuck bool
	// Raises, if nonzero, adds a deploy that raises some steps' versions. It is also the seed that picks those steps.
	Raises uint64

	// forgotten is the index of a required Repartition step to leave out, or 0. It is used to check that the compiler
	// rejects such a program.
	forgotten int
	// outOfOrder is set after a run that has counted records as out of order, see converge.go.
	outOfOrder bool
	// atLeastOnce is set for a run without transactions, see at_least_once.go.
	atLeastOnce bool
}

// New generates a case from a seed.
func New(seed uint64) Case {
	c := newGenerator(seed, false).finish(seed)
	c.useDefaultGuards(seed)
	return c
}

// newGenerator returns a generator that has drawn its program, but no input yet.
func newGenerator(seed uint64, replayable bool) *generator {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 47)), unit: 1, replayable: replayable}
	g.start = pick(g, 0, 1000, time.Date(2024, 3, 20, 0, 0, 0, 0, time.UTC).UnixMilli())
	if g.oneIn(12) { // for calendar windows, around the day on which the clocks change
		g.unit = 3 * time.Hour.Milliseconds()
		g.start = time.Date(2024, 3, 20, 23, 0, 0, 0, time.UTC).UnixMilli()
	}
	for len(g.p) == 0 { // retry if no step had results that can be compared with the model
		g.program()
	}
	g.sortAndCut(seed)
	return g
}

// finish draws the input and the schedule. It runs the model, so it costs far more than drawing the program.
// It draws another program if this one has too many results to check.
func (g *generator) finish(seed uint64) Case {
	c := Case{Program: g.p, Partitions: pick[int32](g, 1, 2, 2, 3, 3, 4), Tail: g.span(0, 1, 7, 30, 500, 500)}
	c.Pace = pick(g, schedule.Backlog, schedule.Backlog, schedule.Live, schedule.Live, schedule.Paused)
	c.Schedule = 1 + g.Uint64N(1e6)
	c.Uneven = g.oneIn(4)
	if !c.growInput(g.input()) {
		return newGenerator(g.Uint64(), g.replayable).finish(seed)
	}
	if !g.replayable {
		c.addLife(seed)
	}
	c.addWrongDates(seed, g.unit)
	return c
}

// ForCluster returns a case that can run with real producers and a real clock. If the producers write [Case.Writes]
// in order, the results must match the model no matter how long they pause. suits is an optional filter on the cases.
func ForCluster(seed uint64, suits func(Case) bool) Case {
	for random := rand.New(rand.NewPCG(seed, 1)); ; {
		seed := random.Uint64()
		c := newGenerator(seed, false).finish(seed)
		suitable := true
		for id := range c.Program {
			s := &c.Program[id]
			s.How.Sink = false
			if s.Op == model.From {
				s.How.Form = 0 // use the app's default idle timeout
			}
			if !hasWrongDates(c.Input, id) {
				s.Jump = 0 // otherwise ordinary gaps in the input are large steps, and the stragglers after them are out of order
			}
			// Avoid wall-clock dependencies: JoinTableWithin also times out by the clock, and a disorder bound applies only until
			// the input goes idle.
			suitable = suitable && (s.Op != model.JoinTableWithin || s.Span >= time.Hour.Milliseconds()) && s.Disorder == 0
			suitable = suitable && s.Op != model.Cut // a Cut needs two apps, but cluster tests run only one
		}
		if !suitable || (suits != nil && !suits(c)) {
			continue
		}
		if _, err := c.Build("").Build(); err == nil {
			return c
		}
	}
}

// A case's volume is the number of records that all its steps emit.
const (
	enoughVolume  = 350
	largestVolume = 20_000
)

func (c Case) volume() int { return model.Volume(c.Program, c.Events(), largestVolume) }

// growInput takes more and more of the input until the case has enough volume. It returns false if the volume explodes: hopping
// windows upstream of two stream joins can turn four records into millions.
func (c *Case) growInput(input []model.Event) bool {
	for n := 10; ; n += n / 2 {
		volume := c.volume()
		if volume >= enoughVolume || len(c.Input) == len(input) {
			return volume <= largestVolume
		}
		c.Input = input[:min(n, len(input))]
	}
}

type generator struct {
	*rand.Rand
	// start is the first event time. All durations are multiples of unit.
	start, unit int64
	p           model.Program
	// replayable is set if the program should have only operators that a rebuild can run.
	replayable bool
}

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

func (g *generator) span(choices ...int64) int64 { return g.unit * pick(g, choices...) }

// sometimes returns one of the durations with probability 1/n, and otherwise 0.
func (g *generator) sometimes(n int, choices ...int64) int64 {
	if g.oneIn(n) {
		return g.span(choices...)
	}
	return 0
}

// operators lists the operators that programs are built from. Repeated entries are picked more often.
var operators = []model.Op{
	model.Filter, model.Peek, model.Branch, model.Merge, model.Merge, model.MapValues, model.Async, model.Async, model.FlatMapValues,
	model.SelectKey, model.SelectKey, model.Map, model.FlatMap, model.Repartition, model.InOrder, model.Distinct, model.Delay, model.Retime,
	model.Process, model.Process, model.Process, model.Aggregate, model.Aggregate, model.Aggregate, model.Aggregate, model.Aggregate,
	model.Side, model.Side, model.ToTable, model.ToVersionedTable, model.Updates, model.Updates, model.FilterTable, model.MapTable,
	model.MapRows, model.Suppress, model.Regroup, model.DropWindow, model.Top, model.TopBy, model.JoinTable, model.JoinTable, model.JoinTable,
	model.JoinTableWithin, model.JoinGlobal, model.JoinStreams, model.JoinStreams, model.JoinTables, model.JoinTables, model.JoinForeign,
}

// program creates sources, adds operators and writes all results to topics. Each program uses only a subset of the
// operators, so that they interact more often.
func (g *generator) program() {
	for range pick(g, 1, 1, 2, 2, 3) {
		g.add(model.From)
	}
	offered := operators
	if g.replayable {
		offered = replayableOperators
	}
	var chosen []model.Op
	for range pick(g, 3, 6, 20) {
		chosen = append(chosen, pick(g, offered...))
	}
	joins := func(s model.Step) bool { return s.Op == model.JoinStreams }
	for left, tries := 1+g.IntN(7), 0; left > 0 && len(g.p) < 18 && tries < 60; tries++ {
		before := len(g.p)
		g.add(pick(g, chosen...))
		if shapes(g.p) == nil || len(g.p)-len(slices.DeleteFunc(slices.Clone(g.p), joins)) > 2 {
			g.p = g.p[:before]
		} else {
			left--
		}
	}
	for id := range len(g.p) {
		op := g.p[id].Op
		readsSideOutput := (op == model.Branch && g.oneIn(2)) || (op == model.Aggregate && g.oneIn(8))
		if readsSideOutput {
			g.push(model.Step{Op: model.Side, In: []int{id}})
			if shapes(g.p) == nil {
				g.p = g.p[:len(g.p)-1]
			}
		}
	}
	for id := range len(g.p) {
		read := slices.ContainsFunc(g.p, func(s model.Step) bool { return s.Op != model.Side && slices.Contains(s.In, id) })
		if !read || g.oneIn(8) {
			g.push(model.Step{Op: model.To, In: []int{id}, How: model.How{Sink: g.oneIn(10)}})
			if shapes(g.p) == nil {
				g.p = g.p[:len(g.p)-1]
			}
		}
	}
	g.p, _ = pruned(g.p)
}

// push adds a step with random functions and a random form.
func (g *generator) push(s model.Step) int {
	s.Salt = g.IntN(1000)
	s.How.Form = g.IntN(1_000_000)
	g.p = append(g.p, s)
	return len(g.p) - 1
}

// existing returns a random existing step of one of the given kinds, favoring recent steps. It returns -1 if there is
// none.
func (g *generator) existing(kinds ...kind) int {
	var found []int
	for id, s := range shapes(g.p) {
		if slices.Contains(kinds, s.kind) {
			found = append(found, id)
		}
	}
	if len(found) == 0 {
		return -1
	}
	if g.oneIn(2) {
		return found[len(found)-1]
	}
	return pick(g, found...)
}

// stream returns a step that is a stream.
func (g *generator) stream() int {
	id := g.existing(aStream, aStream, aTable, aWindowedTable)
	if id < 0 {
		return 0
	}
	switch k := shapes(g.p)[id].kind; {
	case k == aWindowedTable && !g.oneIn(3):
		return g.push(model.Step{Op: model.DropWindow, In: []int{id}})
	case k != aStream:
		return g.push(model.Step{Op: model.Updates, In: []int{id}})
	}
	return id
}

// keyed returns a stream that is partitioned by key.
func (g *generator) keyed() int {
	id := g.stream()
	if g.oneIn(5) {
		id = g.push(model.Step{Op: model.SelectKey, In: []int{id}})
	}
	all := shapes(g.p)
	mustRepartition := all != nil && all[id].placement == anywhere
	mayRepartition := all != nil && (all[id].placement == declared || all[id].extra > 0)
	if mustRepartition || (mayRepartition && g.oneIn(2)) {
		s := model.Step{Op: model.Repartition, In: []int{id}}
		if all[id].extra > 0 {
			s.How.Partitions = 1
		}
		id = g.push(s)
	}
	return id
}

func (g *generator) group() int {
	if id := g.existing(aGroup); id >= 0 && g.oneIn(4) {
		return id
	}
	return g.add(pick(g, model.GroupBy, model.GroupByKey))
}

// table returns a table of one of the kinds.
func (g *generator) table(kinds ...kind) int {
	if id := g.existing(kinds...); id >= 0 && !g.oneIn(4) {
		return id
	}
	if pick(g, kinds...) == aWindowedTable {
		return g.push(g.aggregate(true))
	}
	if g.oneIn(3) {
		return g.push(g.aggregate(false))
	}
	if g.oneIn(10) {
		return g.push(model.Step{Op: model.ToTable, In: []int{g.push(model.Step{Op: model.From, LoadFirst: true})}})
	}
	return g.add(pick(g, model.ToTable, model.ToTable, model.ToVersionedTable))
}

// add adds an operator with random parameters, and the steps that it needs as its input.
func (g *generator) add(op model.Op) int {
	s := model.Step{Op: op}
	in := func(ids ...int) { s.In = ids }
	switch op {
	case model.From:
		s = g.source()
	case model.Side:
		in(g.IntN(len(g.p)))
	case model.Filter, model.MapValues, model.Async, model.FlatMapValues, model.SelectKey, model.Map, model.FlatMap:
		s.In = []int{g.stream()}
		s.Fails = g.oneIn(6)
	case model.Peek, model.Branch, model.InOrder:
		in(g.stream())
	case model.Repartition, model.GroupBy:
		s.In = []int{g.stream()}
		s.How.Partitions = pick[int32](g, 0, 0, 0, 0, 0, 0, 1, 2)
	case model.Merge:
		for range pick(g, 2, 2, 2, 3) {
			s.In = append(s.In, g.stream())
		}
	case model.Delay:
		s.In = []int{g.stream()}
		s.Span = g.span(1, 5, 20)
	case model.Retime:
		s.In = []int{g.stream()}
		s.Span = g.span(-12, -1, 1, 12)
	case model.Distinct:
		s.In = []int{g.keyed()}
		s.Span = g.span(1, 5, 20)
	case model.Process:
		s = g.process()
	case model.GroupByKey, model.ToVersionedTable:
		in(g.keyed())
	case model.ToTable:
		s.In = []int{g.keyed()}
		s.TTL = g.sometimes(4, 1, 8, 25)
	case model.Aggregate:
		s = g.aggregate(!g.oneIn(3))
	case model.Updates, model.FilterTable, model.MapTable, model.MapRows:
		in(g.table(aTable, aTable, aWindowedTable))
	case model.Suppress:
		s.In = []int{g.table(aTable, aTable, aWindowedTable)}
		s.Span = g.span(0, 1, 6, 20)
	case model.Regroup:
		s.In = []int{g.table(aTable, aTable, aWindowedTable)}
		s.Fold = pick(g, model.Count, model.Count, model.Total, model.Total, model.Sum, model.Min, model.Max)
		s.DropsEmpty = g.oneIn(3)
		s.How.Partitions = pick[int32](g, 0, 0, 0, 2)
	case model.DropWindow:
		in(g.table(aWindowedTable))
	case model.Top, model.TopBy:
		s.In = []int{g.table(aWindowedTable)}
		s.N = 1 + g.IntN(3)
	case model.JoinTable:
		s.In = []int{g.keyed(), g.table(aTable)}
		s.Left = g.oneIn(2)
	case model.JoinTableWithin:
		s.In = []int{g.keyed(), g.table(aTable)}
		s.Span = g.span(1, 6, 20)
	case model.JoinGlobal:
		s.In = []int{g.stream(), g.push(model.Step{Op: model.Global})}
		s.Left = g.oneIn(2)
	case model.JoinStreams:
		s.In = []int{g.keyed(), g.keyed()}
		s.Left = !g.oneIn(3)
		s.Outer = s.Left && g.oneIn(2)
		s.Before = g.span(0, 3, 10)
		s.After = g.span(0, 3, 10)
		s.Grace = g.span(0, 0, 4, 15)
	case model.JoinTables, model.JoinForeign:
		s.In = []int{g.table(aTable), g.table(aTable)}
		s.Left = g.oneIn(2)
		s.Outer = s.Left && op == model.JoinTables && g.oneIn(2)
		s.Optional = op == model.JoinForeign && g.oneIn(2)
	}
	return g.push(s)
}

func (g *generator) source() model.Step {
	s := model.Step{Op: model.From, MovesTime: g.oneIn(10), Jump: g.sometimes(10, 15, 40)}
	s.How = model.How{Scattered: g.oneIn(6), EventTime: g.oneIn(4), Quiet: len(g.p) > 0 && g.oneIn(3)}
	if s.How.EventTime {
		s.Ahead = g.sometimes(2, 10)
	}
	if g.oneIn(10) {
		s.How.Partitions = 2
	}
	return s
}

func (g *generator) process() model.Step {
	s := model.Step{Op: model.Process, In: []int{g.keyed()}, Span: g.sometimes(2, 1, 5, 20), TTL: g.sometimes(5, 1, 8, 25)}
	if g.oneIn(3) {
		s.In = append(s.In, g.keyed())
	}
	if other := slices.IndexFunc(g.p, func(s model.Step) bool { return s.Op == model.Process }); other > 0 && g.oneIn(5) {
		s.Shares = other
		s.TTL = 0
	}
	return s
}

func (g *generator) aggregate(windowed bool) model.Step {
	s := model.Step{Op: model.Aggregate, Fold: pick(g, model.Count, model.Reduce, model.Chain, model.Total)}
	if g.oneIn(3) {
		s.Fold = pick(g, model.Sum, model.Min, model.Max, model.Mean, model.First, model.First, model.Last, model.Last)
	}
	if inner := g.existing(aWindowedTable); windowed && inner >= 0 && g.oneIn(3) {
		s.In = []int{inner}
	} else {
		s.In = []int{g.group()}
	}
	if s.Fold == model.Chain || s.Fold == model.Total {
		s.Fails = g.oneIn(8)
		if !s.Fails && g.oneIn(4) {
			s.In = append(s.In, g.group())
		}
	}
	s.How.AnyOrder = s.Fold == model.Total && g.oneIn(6)
	if !windowed {
		s.TTL = g.sometimes(5, 1, 8, 25)
		return s
	}
	w := model.Windows{Kind: pick(g, model.Hopping, model.Hopping, model.Hopping, model.Session, model.Sliding), OnClose: !g.oneIn(3)}
	switch {
	case g.unit >= time.Hour.Milliseconds() && !g.oneIn(4):
		w.Kind = pick(g, model.Days, model.Days, model.Weeks, model.Months)
	case w.Kind == model.Hopping:
		w.Advance = g.span(1, 5, 5, 10, 20)
		w.Size = w.Advance*pick[int64](g, 1, 1, 1, 1, 2, 3, 5, 12) + g.sometimes(6, 2)
	default:
		w.Size = g.span(1, 4, 10)
		if w.Kind == model.Sliding && w.OnClose && g.oneIn(3) {
			w.Size *= 7
		}
	}
	s.Windows = w
	s.Grace = g.span(0, 0, 4, 15)
	return s
}

// input returns records with equal times, disorder, wrong clocks, hot keys, deletes and null keys. Sources have different rates.
// Some begin late or stop early, and some partitions stay empty.
func (g *generator) input() (events []model.Event) {
	var sources []int
	for id, s := range g.p {
		if s.Op == model.From || s.Op == model.Global {
			sources = append(sources, slices.Repeat([]int{id}, pick(g, 1, 2, 2, 5))...)
		}
	}
	keys := pick(g, model.Keys, model.Keys, model.Keys[:2], append([]string{"a", "a", "a", "a", "a", "a"}, model.Keys...))
	step := pick[int64](g, 2, 4, 9)
	disorder := pick[int64](g, 0, 0, 5, 25)
	deletes := pick(g, 5, 12, 1000)
	partitions := pick(g, 1, 2, 60, 60)
	now, count := g.start, pick(g, 15, 40, 80)
	for n := range count {
		now += g.unit*g.Int64N(step) + g.sometimes(30, 30, 60)
		e := model.Event{Source: pick(g, sources...), Partition: int32(g.IntN(partitions)), Key: pick(g, keys...), Value: "v" + model.Text(int64(n)), Time: now}
		s := &g.p[e.Source]
		if disorder > 0 && g.oneIn(3) {
			e.Time = max(0, now-g.unit*g.Int64N(disorder))
		}
		if (s.Ahead > 0 || s.Jump > 0) && g.oneIn(8) {
			e.Ahead = g.span(10, 11, 50)
			e.Time += e.Ahead
		}
		if g.oneIn(deletes) {
			e.Value = ""
		}
		if g.oneIn(30) {
			e.Key = ""
		}
		if !s.How.Quiet || n < count*(s.Salt%3)/3 {
			events = append(events, e)
		}
	}
	return events
}
