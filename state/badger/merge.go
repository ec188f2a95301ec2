package badger

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/leatlog/leat/state"
)

// This file merges runs. The package comment gives the reasons for the rules. All methods of the engine need
// engine.writing, except runMerge.

const (
	// A merge has at least lookupFanIn runs that overlap, or scanFanIn if each of them is expensive.
	lookupFanIn, scanFanIn = 16, 4
	// anyFanIn is the number of runs that are merged even if they do not overlap, or during a restore.
	anyFanIn = 48
	// maxRuns is the number of runs at which writes wait for a merge.
	maxRuns = 2 * anyFanIn
)

// chooseMerge returns the position from which on all runs should be merged, or -1. The oldest run is first. A run is
// rewritten only together with as many newer rows, or if half of its rows may be deleted. A restore does not do the latter.
func chooseMerge(runs []run, fanIn int) int {
	if len(runs) < 2 {
		return -1
	}
	newest := &runs[len(runs)-1].runInfo
	overlapping := slices.IndexFunc(runs, func(r run) bool { return r.overlaps(newest) })
	chosen := -1
	var rows, deletions int64 // of the runs after i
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

// merge is a merge in the background. It only creates a run. The goroutine that holds engine.writing puts that in the place
// of the inputs.
type merge struct {
	inputs []run
	floor  []byte // the greatest bound of DeleteBefore since the merge began
	cancel context.CancelFunc
	done   chan struct{} // closed when the fields below are set
	result []run
	err    error
}

// startMerge begins a merge if one is due and the store has none.
func (e *engine) startMerge() {
	fanIn := lookupFanIn
	switch {
	case e.loading:
		fanIn = anyFanIn
	case e.buffer.Ordered() && !e.spec.Kind.Expires(), e.backend.hasManyRuns():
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
		if e.writing.TryLock() { // the store may be idle; otherwise its next write or checkpoint does this
			defer e.writing.Unlock()
			e.pollMerge()
		}
	}()
}

// runMerge creates the run that replaces the inputs.
func (e *engine) runMerge(ctx context.Context, inputs []run, source runSource) ([]run, error) {
	select {
	case e.backend.merges <- struct{}{}:
		defer func() { <-e.backend.merges }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	// The result is often much smaller than the inputs, and most needed when the disk is nearly full. So the merge begins if the
	// largest input would fit, and gives up before it gets to the reserve.
	var largest int64
	for _, r := range inputs {
		source.rows += r.rows
		source.bytes += r.size()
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

// pollMerge finishes a merge that is done. If it has failed, the next write reports that, unless the disk was full.
func (e *engine) pollMerge() {
	if e.merge == nil {
		return
	}
	select {
	case <-e.merge.done:
		if err := e.finishMerge(); errors.Is(err, state.ErrNoSpace) {
			e.log.Warn().Err(err).Msg("cannot merge the files of a store, so it needs more space and its reads get slower")
		}
	default:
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
		return slices.ContainsFunc(m.inputs, func(input run) bool { return input.database == r.database })
	}
	// The inputs are still adjacent, but some or all of them may have expired.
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

// awaitMerges waits until the store may have another run.
func (e *engine) awaitMerges() error {
	for len(e.snapshot.runs) >= maxRuns {
		e.log.Warn().Msg("writes to a store wait until its files are merged: raise MemoryBytes or use a faster disk if this lasts")
		e.startMerge() // one is due, or each of the older runs would be as large as all after it together
		if err := e.finishMerge(); err != nil {
			return err
		}
	}
	return nil
}
