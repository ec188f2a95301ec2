package placement

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
)

// scanBytes limits the memory for the records that a scan has fetched.
const scanBytes = 8 << 20

var errStopped = errors.New("the scan has found a stray")

// keepUp makes sure that a join's partitions have been checked up to the end offsets that were known at the previous tick.
func (g *group) keepUp(ctx context.Context, isTick bool) {
	var current phase
	g.change(func() {
		if g.readers == 0 {
			g.coverage.phase = unread
		}
		current = g.coverage.phase
	})
	if current == unread || (current == following && !isTick) {
		return
	}
	due := g.due
	g.due = g.knownEnds()
	joined := g.cfg.Joined()
	g.change(func() {
		for p := range due {
			g.coverage.check(p, joined.At(p.Topic, p.Partition))
		}
	})
	if current == following && len(g.gaps(due)) == 0 {
		return
	}
	committed := g.readCommitted(ctx) // the snapshot may be outdated
	if current == following && len(g.gaps(due)) == 0 {
		return
	}
	g.refresh(ctx)
	g.warn(ctx, g.followAnnounced(ctx, committed), "a record that another process has reported as misplaced can't be read, so this process continues")
	if g.err() != nil || (current == following && len(g.gaps(g.lookedUp(due))) == 0) {
		return
	}
	g.change(func() { g.coverage.beginScan(len(g.ownTopics) > 0) })
	ends, err := g.scan(ctx)
	if !errors.Is(err, errStopped) {
		g.warn(ctx, err, "some of a join's input can't be read, so its other tasks continue although that input may have misplaced keys")
	}
	g.change(func() { g.coverage.endScan(ends) })
}

// knownEnds returns the inputs' end offsets at the app's latest snapshot. It needs no request.
func (g *group) knownEnds() offsets {
	ends := offsets{}
	progress := g.cfg.Progress(g.sub)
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

func (g *group) gaps(ends offsets) offsets {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.coverage.gaps(ends)
}

// readCommitted returns the app's committed offsets. It also notes that no record before them needs a check, nor does any
// record that the app leaves out or exempts.
func (g *group) readCommitted(ctx context.Context) offsets {
	asking, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	rule := g.currentView().rule
	partitions := partitionsOf(rule.Group().Inputs...)
	fetched, err := g.cfg.Client.CommittedSoFar(asking, g.cfg.App, partitions)
	if err != nil {
		g.warn(ctx, err, "the app's offsets are unavailable, so the check of the keys' partitions may read some records again")
	}
	committed := offsets{}
	g.change(func() {
		for _, p := range partitions {
			committed[p] = max(fetched[p].Offset, g.cfg.Startup.FirstOffset(p, g.inputNamed(p.Topic).Start))
			g.coverage.check(p, max(committed[p], rule.For(p.Topic).FirstChecked(p.Partition)))
		}
	})
	return committed
}

// scan checks all records that a join can look up, and returns the end offsets of all inputs. It leaves out open transactions.
func (g *group) scan(ctx context.Context) (offsets, error) {
	reading, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stalled := time.AfterFunc(patience, func() { cancel(fmt.Errorf("no records have arrived for %v", patience)) })
	defer stalled.Stop()
	ends, err := g.cfg.Client.ListOffsets(reading, partitionsOf(g.currentView().rule.Group().Inputs...), client.LatestOffset, true)
	if err != nil {
		return nil, errors.Join(err, context.Cause(reading))
	}
	gaps := g.gaps(g.lookedUp(ends))
	if len(gaps) == 0 {
		return ends, nil
	}
	logAt := time.Now().Add(time.Second)
	fetcher := client.FetcherConfig{MaxWait: 10 * time.Millisecond, TotalBytes: scanBytes, ReadCommitted: true}
	err = g.cfg.Client.Read(reading, fetcher, client.ResetEarliest, maps.Clone(gaps), func(p client.Partition, records *client.Records) error {
		if _, isGap := gaps[p]; !isGap {
			return nil
		}
		stalled.Stop()
		defer stalled.Reset(patience)
		if err := g.checkScanned(ctx, p, records); err != nil {
			return err
		}
		if records.Next >= ends[p] {
			delete(gaps, p)
		}
		if len(gaps) == 0 {
			return io.EOF
		}
		if time.Now().After(logAt) {
			logAt = time.Now().Add(time.Minute)
			g.cfg.Monitor.Log.Info().Str("topic", p.Topic).Int("partitions", len(gaps)).Msg("a join waits until the keys in its backlog have been checked")
		}
		return nil
	})
	if err != nil {
		return nil, errors.Join(err, context.Cause(reading))
	}
	return ends, nil
}

// checkScanned checks a scan's next records.
func (g *group) checkScanned(ctx context.Context, p client.Partition, records *client.Records) error {
	for ctx.Err() == nil {
		v := g.currentView()
		switch found := v.check(p, records.Records); {
		case found.stray != nil:
			g.stopAt(v, *found.stray)
			return errStopped
		case found.unknown != nil:
			g.learn(ctx, p.Topic, found.unknown)
		default:
			g.change(func() { g.coverage.check(p, records.Next) })
			return nil
		}
	}
	return ctx.Err()
}
