package generate

import (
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

// HasWrongDate reports whether an input record with this value comes from the producer with the wrong date.
func HasWrongDate(value string) bool { return strings.HasPrefix(value, wrongDatePrefix) }

func hasWrongDates(input []model.Event, source int) bool {
	return slices.ContainsFunc(input, func(e model.Event) bool { return e.Source == source && HasWrongDate(e.Value) })
}

// hasUnrefutedJump reports whether a task can see event time jump far ahead, with no following record to show that
// the timestamp was wrong. The engine may then differ from the model.
//
// Suppose that a partition jumps from 100 to 5000. The model processes that record at 100. A task that merges inputs
// holds it until 5000 instead, which is right for a table that rarely changes. If other records overtake it, the task
// counts it as out of order.
func (c Case) hasUnrefutedJump() bool {
	jumps := map[Place]model.Turn{}
	for _, turn := range c.inWriteOrder() {
		place := Place{turn.Source, turn.Partition}
		if jump, ok := jumps[place]; ok {
			confirms := turn.At >= jump.Time
			isWrittenLater := c.Pace != schedule.Backlog && turn.At > jump.At
			if confirms || isWrittenLater {
				return true
			}
			delete(jumps, place)
		}
		if turn.Jumps {
			jumps[place] = turn
		}
	}
	return len(jumps) > 0
}
