package task

import (
	"errors"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// tally counts the records for one expectation. The counts are committed with the offsets, so a record that is processed
// again after a failure counts only once.
type tally struct {
	expectation plan.Expectation
	// flushed is the tally as of the last flush, and reported is the processor's count at that time.
	flushed  checkpoint.Tally
	reported plan.Count
	// dropped accounts for the records dropped since the last flush.
	dropped plan.Count
}

// startTallies resumes counting from the committed tallies. If an expectation is new, the task commits its start time
// even without input. Otherwise each restart would reset that time, and a topic that never has a record might go
// unreported.
func (t *Task) startTallies() {
	t.tallies = nil
	shares := 0
	for _, e := range t.cfg.Sub.Expectations {
		if e.IsShare() {
			shares++
		}
		if e.IsDefault && shares > plan.MostShares { // the defaults are listed last
			t.warn(e.Operator, fmt.Errorf("a task measures at most %d shares, so this operator's default limit on late records isn't checked: "+
				"declare LateAtMost(1) on operators that don't need the check", plan.MostShares))
			continue
		}
		saved, found := t.committed.Tallies.For(e)
		if !found {
			saved = checkpoint.NewTally(e, t.cfg.WallTime())
			t.markDirty()
		}
		t.tallies = append(t.tallies, tally{expectation: e, flushed: saved})
	}
}

// tallyDrop counts a dropped record. Default expectations are about lost records, so they ignore one that was still processed.
func (t *Task) tallyDrop(operator string, reason plan.DropReason, cause error) {
	_, wasProcessed := errors.AsType[plan.MissedError](cause)
	for i := range t.tallies {
		c := &t.tallies[i]
		isIgnored := wasProcessed && c.expectation.IsDefault
		if c.expectation.Operator == operator && !isIgnored {
			c.dropped = c.dropped.Plus(c.expectation.CountOfDrop(reason))
		}
	}
}

func (t *Task) flushTallies() {
	for i := range t.tallies {
		c := &t.tallies[i]
		total := t.processor.Count(c.expectation)
		c.flushed = c.flushed.With(c.expectation, t.cfg.WallTime(), total.Minus(c.reported).Plus(c.dropped))
		c.reported = total
		c.dropped = plan.Count{}
	}
}

// DropDefaultTallies stops counting for the expectations that the user hasn't declared, and removes them from a checkpoint
// that is too large. A check that nobody asked for must not stop the task.
func (t *Task) DropDefaultTallies(from *checkpoint.Checkpoint) {
	isDefault := func(c tally) bool { return c.expectation.IsDefault }
	for _, c := range t.tallies {
		if isDefault(c) {
			t.warn(c.expectation.Operator, errors.New("the task's checkpoint has no room to count late records, so their default limit isn't checked: "+
				"move some of the task's operators to another app"))
		}
	}
	t.tallies = slices.DeleteFunc(t.tallies, isDefault)
	from.Task.Tallies = t.saveTallies()
}

func (t *Task) saveTallies() (saved checkpoint.Tallies) {
	for _, c := range t.tallies {
		saved = append(saved, c.flushed)
	}
	return saved
}
