package generate

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
)

// wrongDatePrefix begins the value of each record that addWrongDates has dated far ahead.
const wrongDatePrefix = "wrong"

// addWrongDates adds records with timestamps far in the future to some cases. Each comes between two normal records
// in the same partition. The engine can therefore always tell that the timestamp is wrong, and must produce exactly
// the model's results.
func (c *Case) addWrongDates(seed uint64, unit int64) {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 50)), unit: unit}
	if !g.oneIn(6) {
		return
	}
	guard := 3000 * unit // longer than any gap in the input
	var input []model.Event
	for _, e := range c.Input {
		input = append(input, e)
		s := &c.Program[e.Source]
		movesTime := s.Op == model.From && !s.LoadFirst && !s.MovesTime && e.Ahead == 0
		hasFixedPartition := e.Key != "" && !s.How.Scattered // records with equal keys share a partition even after a rescale
		if !movesTime || !hasFixedPartition || !g.oneIn(6) {
			continue
		}
		s.Jump = guard
		wrong := e
		wrong.Value = wrongDatePrefix + e.Value
		wrong.Time += 2 * guard
		refutation := e
		refutation.Value = "again" + e.Value
		input = append(input, wrong, refutation)
	}
	c.Input = input
}

// hasWrongDate reports whether an input record with this value comes from the producer with the wrong date.
func hasWrongDate(value string) bool { return strings.HasPrefix(value, wrongDatePrefix) }

func hasWrongDates(input []model.Event, source int) bool {
	return slices.ContainsFunc(input, func(e model.Event) bool { return e.Source == source && hasWrongDate(e.Value) })
}

// hasStragglerAfterStep reports whether a record has an earlier turn than the large step before it. A task that reads the partition
// in offset order counts that record as out of order.
func (c Case) hasStragglerAfterStep() bool {
	return slices.ContainsFunc(c.inWriteOrder(), func(t model.Turn) bool { return t.Straggles })
}

// refutesAheadOfTime reports whether a live producer has to write a record before its time, because the record shows that an
// earlier one has a wrong clock. Other partitions' records can then be out of order.
func (c Case) refutesAheadOfTime() bool {
	return c.Pace != schedule.Backlog && slices.ContainsFunc(c.inWriteOrder(), func(t model.Turn) bool { return t.Written < t.At })
}

// The defaults of topology.TimeGuards, in milliseconds.
const (
	defaultAhead = 3600_000
	defaultJump  = 60_000
)

// The default guards must cope with a clock that is this fast, and with a quiet spell that is this long.
const (
	fastClock  = 5 * 60_000
	quietSpell = 40 * 24 * 3600_000
)

// useDefaultGuards makes some cases set no TimeGuards, and gives their input a quiet spell of 40 days, or one record from a clock
// that is five minutes fast.
func (c *Case) useDefaultGuards(seed uint64) {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 51))}
	hasGuards := func(s model.Step) bool { return s.Ahead > 0 || s.Jump > 0 }
	if !g.oneIn(3) || len(c.Input) == 0 || slices.ContainsFunc(c.Program, hasGuards) {
		return
	}
	for id := range c.Program {
		if s := &c.Program[id]; s.Op == model.From {
			s.Ahead = defaultAhead
			s.Jump = max(defaultJump, s.Disorder)
		}
	}
	c.Input = slices.Clone(c.Input)
	at := g.IntN(len(c.Input))
	if g.oneIn(2) {
		postpone(c.Input[at:], quietSpell)
		return
	}
	e := c.Input[at]
	fast := e
	fast.Time += fastClock
	c.Input = slices.Insert(c.Input, at, e, fast, e)
}

// useDefaultGuardsForLife is [Case.useDefaultGuards] for a life, which must match the model exactly. So a source keeps its own
// guards if it could have a straggler after a step. A third of the lives get a quiet spell.
func (c *Case) useDefaultGuardsForLife(seed uint64) {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 52))}
	c.Input = slices.Clone(c.Input)
	for id := range c.Program {
		s := &c.Program[id]
		if s.Op == model.From && disorderOf(c.Input, id) < defaultJump {
			s.Ahead = cmp.Or(s.Ahead, defaultAhead)
			s.Jump = defaultJump
		}
	}
	for i := range c.Input {
		if e := &c.Input[i]; hasWrongDate(e.Value) {
			e.Time += fastClock
		}
	}
	if !g.oneIn(3) {
		return
	}
	at := g.IntN(len(c.Input))
	if at > 0 && hasWrongDate(c.Input[at-1].Value) { // the next record must still refute the wrong date
		at++
	}
	postpone(c.Input[at:], quietSpell)
}

func postpone(events []model.Event, by int64) {
	for i := range events {
		events[i].Time += by
	}
}

// disorderOf returns how far a source's records are behind its earlier ones, in any partition. Wrong dates don't count.
func disorderOf(input []model.Event, source int) (disorder int64) {
	var latest int64
	for _, e := range input {
		if e.Source == source && !hasWrongDate(e.Value) {
			latest = max(latest, e.Time)
			disorder = max(disorder, latest-e.Time)
		}
	}
	return disorder
}

// hasDistrustedTimes reports whether a source has a record that is processed before its event time.
func (c Case) hasDistrustedTimes(source int) bool {
	if s := c.Program[source]; s.Ahead == 0 && s.Jump == 0 {
		return false
	}
	return slices.ContainsFunc(model.Turns(c.Program, c.Events()), func(t model.Turn) bool { return t.Source == source && t.Time > t.At })
}
