package badger

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/wake"
	"github.com/leatlog/leat/state"
)

// This file merges runs; see the package comment for the policy. All engine methods except runMerge require
// engine.writing to be held.

const (
	// lookupFanIn is the number of overlapping runs that triggers a merge. scanFanIn applies instead if the store is
	// scanned often.
	lookupFanIn, scanFanIn = 16, 4
	// anyFanIn is the number of runs that triggers a merge even if they don't overlap or a restore is in progress.
	anyFanIn = 48
	// From tooManyRuns on, each further run delays the store's spills by another delayPerRun.
	tooManyRuns = 2 * anyFanIn
	delayPerRun = 50 * time.Millisecond
)

// chooseMerge returns an index i such that runs[i:] should be merged, or -1 if no merge is due. runs is ordered
// oldest first. A run is rewritten if the newer runs together have at least as many rows. Except during a restore, it
// is also rewritten if the newer runs may have deleted half of its rows.
func chooseMerge(runs []run, fanIn int) int {
	if len(runs) < 2 {
		return -1
	}
	newest := &runs[len(runs)-1].runInfo
	overlapping := slices.IndexFunc(runs, func(r run) bool { return r.overlaps(newest) })
	chosen := -1
	var rows, deletions int64 // totals for runs[i+1:]
	for i := len(runs) - 1; i >= 0; i-- {
		count := len(runs) - i
		enough := count >= anyFanIn || (count >= fanIn && i >= overlapping)
		halfDeleted := i == overlapping && count >= scanFanIn && runs[i].rows <= 2*deletions
		outgrown := enough && runs[i].rows <= rows
		if outgrown || (halfDeleted && fanIn < anyFanIn) {
			chosen = i
		}
		rows, deletions = rows+runs[i].rows, deletions+runs[i].deletions
	}
	return chosen
}

// merge tracks a background merge. Merging only creates the new run. finishMerge later swaps it in for the inputs,
// while holding engine.writing.
type merge struct {
	inputs []run
	floor  []byte // keys below this were deleted during the merge, so hide them in the result
	cancel context.CancelFunc
	done   chan struct{} // closed when the fields below are set
	result []run
	err    error
}

// startMerge starts a merge if one is due and none is in progress.
func (e *engine) startMerge() {
	fanIn := cmp.Or(e.backend.config.fanIn, lookupFanIn)
	switch {
	case e.loading:
		fanIn = anyFanIn
	case e.buffer.Ordered() && !e.spec.Kind.Expires():
		fanIn = scanFanIn
	}
	runs := e.snapshot.runs
	from := chooseMerge(runs, fanIn)
	if e.merge != nil || from < 0 {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	m := &merge{inputs: runs[from:], cancel: cancel, done: make(chan struct{})}
	e.merge = m
	source := runSource{number: e.newRunNumber(), older: runs[:from]}
	retain(runs)
	go func() {
		m.result, m.err = e.runMerge(ctx, m.inputs, source)
		release(runs)
		close(m.done)
		if e.writing.TryLock() { // if the store is busy, its next write or checkpoint installs the result
			defer e.writing.Unlock()
			e.pollMerge()
		}
	}()
}

// runMerge creates the run that replaces the inputs.
func (e *engine) runMerge(ctx context.Context, inputs []run, source runSource) ([]run, error) {
	if err := e.backend.merges.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer e.backend.merges.Release(1)
	// Merging matters most when the disk is nearly full, and the result is often much smaller than the inputs. So start
	// as long as the largest input would fit, and abort if free space approaches the reserve.
	var largest int64
	for _, r := range inputs {
		largest = max(largest, r.size())
	}
	source.keepFree = e.backend.config.ReserveBytes
	if err := e.backend.checkRoom(largest + source.keepFree); err != nil {
		return nil, err
	}
	source.each = func(visit func(row) bool) error {
		if err := scan(inputs, nil, nil, false, visit); err != nil {
			return e.damaged(fmt.Errorf("merge runs: %w", err))
		}
		return nil
	}
	return e.createRun(ctx, source)
}

// pollMerge installs the result of a completed merge, without blocking. If the merge ran out of disk space, pollMerge
// logs a warning. Any other error fails the next write.
func (e *engine) pollMerge() {
	if e.merge == nil || !wake.IsClosed(e.merge.done) {
		return
	}
	if err := e.finishMerge(); errors.Is(err, state.ErrNoSpace) {
		e.log.Warn().Err(err).Msg("cannot merge the files of a store, so it needs more space and its reads get slower")
	}
}

// finishMerge waits for the current merge, replaces its inputs with its result, and begins the next one.
func (e *engine) finishMerge() error {
	m := e.merge
	<-m.done
	m.cancel()
	e.merge = nil
	if m.err != nil {
		return e.failUnlessFull("merge runs", m.err)
	}
	defer release(m.result)
	isInput := func(r run) bool {
		return slices.ContainsFunc(m.inputs, func(input run) bool { return input.runFiles == r.runFiles })
	}
	// Replace the inputs with the result. Some inputs may have expired during the merge. If all of them have, the result
	// isn't needed.
	if runs := slices.Clone(e.snapshot.runs); slices.ContainsFunc(runs, isInput) {
		at := slices.IndexFunc(runs, isInput)
		e.publish(slices.Insert(slices.DeleteFunc(runs, isInput), at, withoutKeysBefore(m.result, m.floor)...))
	}
	e.startMerge()
	return nil
}

// stopMerge abandons the current merge.
func (e *engine) stopMerge() {
	if m := e.merge; m != nil {
		m.cancel()
		<-m.done
		release(m.result)
		e.merge = nil
	}
}

// yieldToMerges delays a spill if the merges have fallen behind. Waiting for a merge to end could stall the task for
// minutes. Instead, the delay grows with the number of runs, until the merges keep up with the writes.
func (e *engine) yieldToMerges() error {
	excess := len(e.snapshot.runs) - tooManyRuns
	if excess < 0 {
		return nil
	}
	if excess == 0 {
		e.log.Warn().Msg("writes to a store are slowed down until its files are merged: if this persists, raise MemoryBytes or use a faster disk")
	}
	e.startMerge() // with this many runs, a merge is always due
	select {
	case <-e.merge.done:
		return e.finishMerge()
	case <-time.After(time.Duration(1+excess) * delayPerRun):
		return nil
	}
}
