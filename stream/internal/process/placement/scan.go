package placement

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/topics/keys"
)

const (
	// scanBytes limits the memory for the records that a scan has fetched.
	scanBytes = 8 << 20
	// scanners limits a scan's goroutines. The tasks wait meanwhile, so their processors are free.
	scanners = 4
	// notedOffsets is the length of a scan from which its result is worth a note.
	notedOffsets = 50_000
)

var (
	errStopped = errors.New("the scan has found a stray, or a topic has been replaced")
	errStalled = fmt.Errorf("no records have arrived for %v", patience)
)

// keepUp makes sure that a join's partitions have been checked up to the end offsets that were known at the previous tick.
// It consults the cheapest source first, and ends once no gap remains:
//
//  1. what this process's tasks have fetched, and the app's latest snapshot, which need no request;
//  2. the committed offsets;
//  3. the plan topic, which has other processes' scans and strays;
//  4. the records themselves.
//
// Before a join's first record, it goes through all four. So it does if snapshots haven't cleared a lookup within a tick.
func (g *group) keepUp(ctx context.Context, isTick bool) {
	var c *coverage
	var current phase
	var mustScan bool
	g.change(func() {
		c = g.coverage
		if g.readers == 0 {
			c.phase = unread
		}
		current = c.phase
		mustScan = current != following || c.hasGivenUp
		if isTick && c.clearance.tick() {
			mustScan = true
		}
	})
	defer g.tendScout(ctx, c)
	if current == unread || (current == following && !isTick) {
		return
	}
	due := c.due
	c.due = g.endsIn(g.cfg.Progress(g.sub))
	isCovered := func(ends offsets) bool { return !mustScan && len(g.gaps(c, ends)) == 0 }

	joined := g.cfg.Joined() // it may describe a topic's predecessor, so it can only postpone a scan
	maps.DeleteFunc(due, func(p client.Partition, end int64) bool { return joined.At(p.Topic, p.Partition) >= end })
	if isCovered(due) {
		return
	}
	committed := g.readCommitted(ctx, g.currentView().rule.Group().Inputs...)
	g.markChecked(c, committed)
	if isCovered(due) {
		return
	}
	g.refresh(ctx)
	g.markChecked(c, g.currentView().checked)
	g.warn(ctx, g.followAnnounced(ctx, committed), "a record that another process has reported as misplaced can't be read, so this process continues")
	if !g.isStopped() && !isCovered(g.lookedUp(due)) {
		g.scan(ctx, c)
	}
}

// markChecked notes that no record before some offsets needs a check, nor does any record that the rule exempts.
func (g *group) markChecked(c *coverage, before offsets) {
	rule := g.currentView().rule
	g.change(func() {
		for _, p := range partitionsOf(rule.Group().Inputs...) {
			c.check(p, max(before[p], rule.For(p.Topic).FirstChecked(p.Partition)))
		}
	})
}

// endsIn returns the inputs' end offsets in a snapshot.
func (g *group) endsIn(progress plan.Progress) offsets {
	ends := offsets{}
	rule := g.currentView().rule
	for _, in := range g.inputs {
		if in.index >= len(progress.Inputs) || rule.For(in.Name) == nil {
			continue
		}
		for n, end := range progress.Inputs[in.index].Ends {
			if int32(n) < rule.For(in.Name).Partitions {
				ends[client.Partition{Topic: in.Name, Partition: int32(n)}] = end
			}
		}
	}
	return ends
}

// lookedUp returns the offsets of the inputs whose records a join looks up.
func (g *group) lookedUp(all offsets) offsets {
	some := maps.Clone(all)
	maps.DeleteFunc(some, func(p client.Partition, _ int64) bool { return !g.inputNamed(p.Topic).isLookedUp })
	return some
}

func (g *group) gaps(c *coverage, ends offsets) offsets {
	g.mu.Lock()
	defer g.mu.Unlock()
	return c.gaps(ends)
}

// readCommitted returns the app's committed offsets, or those at which it begins.
func (g *group) readCommitted(ctx context.Context, inputs ...keys.Input) offsets {
	asking, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	partitions := partitionsOf(inputs...)
	fetched, err := g.cfg.Client.CommittedSoFar(asking, g.cfg.App, partitions)
	if err != nil {
		g.warn(ctx, err, "the app's offsets are unavailable, so the check of the keys' partitions may read some records again")
	}
	commits := plantopic.SalvageOffsets(fetched)
	committed := offsets{}
	for _, p := range partitions {
		committed[p] = g.cfg.Startup.FirstOffset(p, g.inputNamed(p.Topic).Start)
		if saved := commits.Checkpoint(p); !saved.IsForOtherTopic(g.cfg.IDs.LastID(p.Topic).Topic) {
			committed[p] = max(committed[p], fetched[p].Offset)
		}
	}
	return committed
}

// scan checks all records that a join can look up. It leaves out open transactions. If it fails, the next tick repeats it.
func (g *group) scan(ctx context.Context, c *coverage) {
	g.dismissScout()
	g.change(func() { c.beginScan(len(g.ownTopics) > 0) })
	topics := g.currentView().rule.Group()
	since := time.Now()
	g.scanBegan.Store(new(since))
	defer g.scanBegan.Store(nil)
	listing, cancel := context.WithTimeout(ctx, patience)
	var ends, needed, gaps offsets
	lookups, err := g.listLookups(listing) // first, so that ends includes their rows
	if err == nil {
		ends, err = g.cfg.Client.ListOffsets(listing, partitionsOf(topics.Inputs...), client.LatestOffset, true)
	}
	cancel()
	if err == nil {
		g.change(c.proceed)
		needed = g.lookedUp(ends)
		gaps = g.gaps(c, needed)
		err = g.readGaps(ctx, c, gaps, needed)
		since = time.Now()
	}
	switch {
	case err == nil:
		g.change(func() {
			c.endScan(ends)
			c.clearance.endScan(lookups)
		})
		g.noteScan(ctx, topics, gaps, needed)
		return
	case errors.Is(err, errStopped):
		return
	case errors.Is(err, errStalled):
		since = since.Add(-patience)
	}
	var hasGivenUp bool
	g.change(func() { hasGivenUp = c.failScan(needed, since, time.Now()) })
	if hasGivenUp {
		g.warn(ctx, err, "some of a join's input can't be read, so its other tasks continue although that input may have misplaced keys")
	}
}

// awaitsLongScan reports whether the tasks are held, and the running scan has outlasted [patience]. Such a scan is making progress,
// or it would have failed. Short scans don't count, because a stuck task causes one at every tick.
func (g *group) awaitsLongScan(now time.Time) bool {
	began := g.scanBegan.Load()
	return began != nil && g.isHeld.Load() && now.Sub(*began) > patience
}

// noteScan saves a long scan's result for restarts and for other processes.
func (g *group) noteScan(ctx context.Context, topics keys.Group, from, ends offsets) {
	var notes []keys.Note
	for _, in := range topics.Inputs {
		checked := &keys.Checked{Group: topics}
		var length int64
		for _, p := range partitionsOf(in) {
			checked.Offsets = append(checked.Offsets, ends[p])
			if first, isRead := from[p]; isRead {
				length += ends[p] - first
			}
		}
		if length >= notedOffsets {
			notes = append(notes, keys.Note{Input: in, Checked: checked})
		}
	}
	if len(notes) > 0 {
		g.refresh(ctx, notes...)
	}
}

// readGaps divides the partitions among some goroutines, and checks each partition up to its end.
func (g *group) readGaps(ctx context.Context, c *coverage, gaps, ends offsets) error {
	partitions := slices.SortedFunc(maps.Keys(gaps), client.Partition.Compare)
	n := min(len(partitions), scanners, runtime.GOMAXPROCS(0))
	explain := time.AfterFunc(time.Second, func() {
		g.cfg.Monitor.Log.Info().Int("partitions", len(partitions)).Msg("a join waits until the keys in its backlog have been checked")
	})
	defer explain.Stop()
	reads, ctx := errgroup.WithContext(ctx)
	for first := range n {
		share := offsets{}
		for i := first; i < len(partitions); i += n {
			share[partitions[i]] = gaps[partitions[i]]
		}
		fetcher := client.FetcherConfig{MaxWait: 10 * time.Millisecond, TotalBytes: scanBytes / scanners, ReadCommitted: true}
		reads.Go(func() error { return g.readShare(ctx, c, fetcher, share, ends) })
	}
	return reads.Wait()
}

// readShare checks some partitions up to their ends. It gives up if no records arrive for a while.
func (g *group) readShare(ctx context.Context, c *coverage, fetcher client.FetcherConfig, gaps, ends offsets) error {
	reading, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stalled := time.AfterFunc(patience, func() { cancel(errStalled) })
	defer stalled.Stop()
	err := g.cfg.Client.Read(reading, fetcher, client.ResetEarliest, maps.Clone(gaps), func(p client.Partition, records *client.Records) error {
		if _, isGap := gaps[p]; !isGap {
			return nil
		}
		stalled.Stop()
		defer stalled.Reset(patience)
		if err := g.checkScanned(ctx, c, p, records); err != nil {
			return err
		}
		if records.Next >= ends[p] {
			delete(gaps, p)
		}
		if len(gaps) == 0 {
			return io.EOF
		}
		return nil
	})
	if err != nil {
		return errors.Join(err, context.Cause(reading))
	}
	return nil
}

// checkScanned checks a scan's next records.
func (g *group) checkScanned(ctx context.Context, c *coverage, p client.Partition, records *client.Records) error {
	for ctx.Err() == nil {
		var v *view
		g.change(func() {
			if g.coverage == c {
				v = g.currentView()
			}
		})
		if v == nil {
			return errStopped
		}
		switch found := v.check(p, records.Records); {
		case found.stray != nil:
			g.stopAt(v, p, found.stray)
			return errStopped
		case found.unknown != nil:
			g.learn(ctx, p.Topic, found.unknown)
		default:
			g.change(func() {
				c.check(p, records.Next)
				c.proceed()
			})
			return nil
		}
	}
	return ctx.Err()
}
