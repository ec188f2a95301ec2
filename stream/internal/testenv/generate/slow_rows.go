package generate

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
)

// WithSlowRows generates a case in which a stream looks up tables whose producers take up to four seconds. The app has its default
// options, and its results must equal the model's, which knows nothing of delays.
//
// A lookup that hits an outdated row can't be taken back, so each key gets at most one row in each table.
func WithSlowRows(seed uint64) Case {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 79)), start: time.Date(2024, 3, 20, 0, 0, 0, 0, time.UTC).UnixMilli(), unit: 1}
	last := g.push(model.Step{Op: model.From, How: model.How{Scattered: g.oneIn(4), EventTime: g.oneIn(4)}})
	for range pick(g, 1, 1, 2) {
		for range g.IntN(4) {
			last = g.beforeLookup(last)
		}
		last = g.push(model.Step{Op: model.JoinTable, In: []int{last, g.slowTable()}, Left: g.oneIn(2)})
	}
	g.push(model.Step{Op: model.To, In: []int{last}})
	if !g.oneIn(3) { // an ordered operator, in the lookup's task or behind a repartition
		group := g.push(model.Step{Op: pick(g, model.GroupBy, model.GroupByKey), In: []int{last}})
		g.push(model.Step{Op: model.To, In: []int{g.push(model.Step{Op: model.Aggregate, In: []int{group}, Fold: model.Chain})}})
	}
	c := Case{Program: g.p, Input: g.slowRowInput(), Partitions: pick[int32](g, 1, 2, 3), Pace: schedule.Timed, Schedule: 1 + g.Uint64N(1e6)}
	c.Tail = pick[int64](g, 1, 8000)
	c.Drains = g.oneIn(3)
	if g.oneIn(3) {
		c.Raises = 1 + g.Uint64N(1000)
	}
	return c
}

// beforeLookup adds an operator that keeps the keys of a stream.
func (g *generator) beforeLookup(in int) int {
	op := pick(g, model.Filter, model.Peek, model.Branch, model.MapValues, model.FlatMapValues, model.Async, model.Repartition, model.Distinct)
	mayFail := op == model.Filter || op == model.MapValues
	s := model.Step{Op: op, In: []int{in}, Fails: mayFail && g.oneIn(4)}
	if op == model.Distinct {
		s.Span = 20
	}
	return g.push(s)
}

// slowTable adds a source with a slow producer, and a table of its records.
func (g *generator) slowTable() int {
	last := g.push(model.Step{Op: model.From, How: model.How{Delay: pick[int64](g, 500, 1000, 4000), Scattered: g.oneIn(4), EventTime: g.oneIn(4)}})
	then := func(s model.Step) {
		s.In = append([]int{last}, s.In...)
		last = g.push(s)
	}
	if g.oneIn(3) {
		then(model.Step{Op: model.Repartition})
	}
	switch op := pick(g, model.ToTable, model.ToVersionedTable, model.Aggregate); op {
	case model.Aggregate:
		then(model.Step{Op: model.GroupByKey})
		then(model.Step{Op: op, Fold: pick(g, model.Count, model.Chain)})
	case model.ToVersionedTable:
		then(model.Step{Op: op})
		return last
	default:
		then(model.Step{Op: op})
	}
	if g.oneIn(3) {
		then(model.Step{Op: pick(g, model.FilterTable, model.MapTable)})
	}
	return last
}

// slowRowInput returns the rows of most keys, and a few records for each key: before its rows, while they are on their way, and later.
func (g *generator) slowRowInput() (events []model.Event) {
	add := func(source int, key string, at int64) {
		events = append(events, model.Event{Source: source, Partition: g.Int32N(3), Key: key, Value: "v" + model.Text(int64(len(events))), Time: at})
	}
	for n := range int64(pick(g, 3, 8, 20)) {
		key := "k" + model.Text(n)
		signedUp := g.start + 1000 + g.Int64N(15_000)
		for id, s := range g.p {
			if s.How.Delay > 0 && !g.oneIn(5) {
				add(id, key, signedUp)
			}
		}
		for range g.IntN(4) {
			add(0, key, signedUp+pick[int64](g, -300, -1, 0, 1, 50, 400, 2000, 6000))
		}
	}
	slices.SortStableFunc(events, func(a, b model.Event) int { return cmp.Compare(a.Time, b.Time) })
	return events
}

// delays returns [schedule.Options.Delays].
func (c Case) delays() map[string]time.Duration {
	delays := map[string]time.Duration{}
	for id, s := range c.Program {
		if s.Op == model.From {
			delays[c.Topic(id)] = ms(s.How.Delay)
		}
	}
	return delays
}

// startOfClock returns [schedule.Options.Start]. Timed producers need a clock that agrees with their records.
func (c Case) startOfClock() time.Time {
	if c.Pace != schedule.Timed || len(c.Input) == 0 {
		return time.Time{}
	}
	return time.UnixMilli(c.Input[0].Time).Add(-time.Second)
}
