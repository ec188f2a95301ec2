package checkpoint

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// Tallies has one entry for each expectation that the task's sub-topology declares.
type Tallies []Tally

// Tally is what one task has counted for a [plan.Expectation].
type Tally struct {
	_           struct{} `cbor:",toarray"`
	Expectation NameSum
	// Since is the wall time at which the counting began, and Last the wall time of the last counted record, or 0.
	Since int64 `unit:"time"`
	Last  int64 `unit:"time"`
	// Slots holds the recent counts, newest first. It is used only if the expectation is about a percentage of records.
	Slots []Slot
}

// slotsPerPeriod is the number of slots into which an expectation's period is divided. Slots are aligned to the Unix epoch,
// so the slots of different tasks can be added up.
const slotsPerPeriod = 5

// mostSlots limits a tally's size in the checkpoint, however rare the records are.
const mostSlots = 20

// Slot is the [plan.Count] for a span of wall time.
type Slot struct {
	_ struct{} `cbor:",toarray"`
	// Age is the number of slots between this one and the one that contains [Tally.Last].
	Age  int64 `unit:"number"`
	Good int64 `unit:"number"`
	All  int64 `unit:"number"`
}

// expectationSum returns the checksum that identifies an expectation in a checkpoint. It excludes the expectation's
// limit, so that the counts survive a deploy that only adjusts the limit.
func expectationSum(e plan.Expectation) NameSum {
	name := fmt.Sprintf("%q %q %s", e.Operator, e.Message, e.Measure)
	if e.IsShare() {
		name += " " + e.Period.String()
	}
	return SumOf(name)
}

// NewTally returns an empty tally that begins at a wall time.
func NewTally(e plan.Expectation, now int64) Tally {
	return Tally{Expectation: expectationSum(e), Since: now}
}

// For returns an expectation's tally.
func (t Tallies) For(e plan.Expectation) (Tally, bool) {
	sum := expectationSum(e)
	for _, tally := range t {
		if tally.Expectation == sum {
			return tally, true
		}
	}
	return Tally{}, false
}

// With returns a copy that includes further records, which were counted at the wall time now.
func (t Tally) With(e plan.Expectation, now int64, added plan.Count) Tally {
	switch {
	case e.IsShare() && added != plan.Count{}:
		t.Slots = t.slotsAt(e, now)
		t.Last = now
		return t.Merge(e, Tally{Since: t.Since, Last: now, Slots: []Slot{{Good: added.Good, All: added.All}}})
	case !e.IsShare() && added.Good > 0:
		t.Last = now
	}
	return t
}

// Merge returns the sum of two tallies. It keeps the slots within one e.Period of the last record. If they hold too
// few records to judge the expectation, it keeps earlier slots too.
func (t Tally) Merge(e plan.Expectation, other Tally) Tally {
	sum := Tally{Expectation: t.Expectation, Since: min(t.Since, other.Since), Last: max(t.Last, other.Last)}
	slots := append(t.slotsAt(e, sum.Last), other.slotsAt(e, sum.Last)...)
	slices.SortFunc(slots, func(a, b Slot) int { return cmp.Compare(a.Age, b.Age) })
	for _, slot := range slots {
		if last := len(sum.Slots) - 1; last >= 0 && sum.Slots[last].Age == slot.Age {
			sum.Slots[last].Good += slot.Good
			sum.Slots[last].All += slot.All
			continue
		}
		hasEnough := float64(sum.Count().All) >= e.WantedRecords()
		if slot.Age > slotsPerPeriod && hasEnough {
			break
		}
		sum.Slots = append(sum.Slots, slot)
	}
	for len(sum.Slots) > mostSlots {
		sum.Slots = joinEarlierSlots(sum.Slots)
	}
	return sum
}

// joinEarlierSlots merges the two adjacent slots with the fewest records. It considers only slots older than the
// expectation's period.
func joinEarlierSlots(slots []Slot) []Slot {
	recordsInPair := func(i int) float64 { return float64(slots[i].All + slots[i+1].All) }
	smallest := cheapest(slotsPerPeriod+1, len(slots)-1, recordsInPair)
	slots[smallest+1].Good += slots[smallest].Good
	slots[smallest+1].All += slots[smallest].All
	return slices.Delete(slots, smallest, smallest+1)
}

// slotsAt returns a copy of the slots with their ages at a wall time. If the clock has gone back, the ages stay as they are.
func (t Tally) slotsAt(e plan.Expectation, now int64) []Slot {
	length := e.Period.Milliseconds() / slotsPerPeriod
	slots := slices.Clone(t.Slots)
	for i := range slots {
		slots[i].Age += max(0, now/length-t.Last/length)
	}
	return slots
}

// Count returns the sum of the slots.
func (t Tally) Count() (sum plan.Count) {
	for _, slot := range t.Slots {
		sum = sum.Plus(plan.Count{Good: slot.Good, All: slot.All})
	}
	return sum
}
