package stream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/task"
)

// globals contains the global tables and follows their topics. Every process reads all partitions, without the group.
type globals struct {
	app    *App
	tables map[string]*task.Global // by topic
	intake
	grown chan struct{} // signals that topics may have new partitions
	stop  context.CancelFunc
	done  chan struct{} // closed when the goroutine has ended
}

// openGlobals reads the topics of all global tables to their ends. Then it starts a goroutine that follows them.
func (a *App) openGlobals(ctx context.Context) error {
	if len(a.plan.Globals) == 0 {
		return nil
	}
	follow, stop := context.WithCancel(context.Background())
	g := &globals{
		app: a, tables: make(map[string]*task.Global), grown: make(chan struct{}, 1), stop: stop, done: make(chan struct{}),
		// A fetcher reads a partition only once, and a task may read the same one.
		intake: newIntake(a.client.NewFetcher(client.FetcherConfig{BufferBytes: a.cfg.BufferBytes, ReadCommitted: true})),
	}
	a.globals = g
	a.closers = append(a.closers, g.shut)
	if err := g.restore(ctx); err != nil {
		close(g.done)
		return err
	}
	go func() {
		defer close(g.done)
		for g.await(follow) == nil {
			if err := g.apply(follow); err != nil && follow.Err() == nil {
				a.fail(err)
				return
			}
		}
	}()
	return nil
}

// restore reads the topics up to their present ends.
func (g *globals) restore(ctx context.Context) error {
	begin := time.Now()
	for _, name := range g.app.plan.Globals {
		var err error
		if g.tables[name], err = task.NewGlobal(ctx, g.app.memory, name); err != nil {
			return fmt.Errorf("global table of topic %q: %w", name, err)
		}
		if err := g.read(ctx, name); err != nil {
			return err
		}
	}
	for slices.ContainsFunc(g.app.plan.Globals, g.incomplete) {
		if err := g.await(ctx); err != nil {
			return err
		}
		if err := g.apply(ctx); err != nil {
			return err
		}
	}
	for name, table := range g.tables {
		g.app.log.Info().Str("topic", name).Int64("bytes", table.Bytes()).Dur("took", time.Since(begin)).Msg("restored a global table")
	}
	return nil
}

// read starts to read the partitions of a topic that are not read yet.
func (g *globals) read(ctx context.Context, name string) error {
	topics, err := g.app.client.Topics(ctx, name)
	if err != nil {
		return err
	}
	t, ok := topics[name]
	if !ok {
		return fmt.Errorf("topic %q of a global table does not exist: create it", name)
	}
	var partitions []client.Partition
	for i := range t.Partitions {
		if p := (client.Partition{Topic: name, Partition: int32(i)}); g.feeds[p] == nil {
			partitions = append(partitions, p)
		}
	}
	if len(partitions) == 0 {
		return nil
	}
	ends, err := g.app.client.ListOffsets(ctx, partitions, client.LatestOffset, true)
	if err != nil {
		return err
	}
	begins, err := g.app.client.ListOffsets(ctx, partitions, client.EarliestOffset, false)
	if err != nil {
		return err
	}
	for _, p := range partitions {
		g.add(&feed{partition: p, next: begins[p], target: ends[p]}, t.ID, begins[p], client.ResetEarliest)
	}
	return nil
}

// readAnew replaces the table of a topic that was deleted and created again, because the new topic lacks the old records. Lookups
// use the old table until the new one is complete.
func (g *globals) readAnew(ctx context.Context, name string, cause error) error {
	g.app.reportReset(name, fmt.Errorf("global table of topic %q: %w: reading the new topic", name, cause))
	for p, f := range g.feeds {
		if p.Topic == name {
			g.remove(f)
		}
	}
	g.take() // drops the rest of the old topic
	g.tables[name].BeginAnew()
	return g.read(ctx, name)
}

// incomplete reports whether a table lacks records that its topic had when the reading began.
func (g *globals) incomplete(name string) bool {
	for p, f := range g.feeds {
		if p.Topic == name && f.next < f.target {
			return true
		}
	}
	return false
}

// await waits for fetched records.
func (g *globals) await(ctx context.Context) error {
	select {
	case <-g.inbox.Ready():
		return nil
	case <-g.grown:
		for _, name := range g.app.plan.Globals {
			// A deleted topic is read again after it is created again.
			if err := g.read(ctx, name); err != nil && ctx.Err() == nil {
				g.app.log.Warn().Err(err).Str("topic", name).Msg("looking for new partitions of a global table failed")
			}
		}
		return ctx.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// apply applies fetched records.
func (g *globals) apply(ctx context.Context) error {
	g.take()
	for _, name := range g.app.plan.Globals {
		err := g.applyTopic(name)
		if errors.Is(err, client.ErrTopicRecreated) {
			err = g.readAnew(ctx, name, err)
		}
		if err == nil && !g.incomplete(name) {
			err = g.tables[name].Replace()
		}
		if err != nil {
			return fmt.Errorf("global table of topic %q: %w", name, err)
		}
	}
	return nil
}

func (g *globals) applyTopic(name string) error {
	for p, f := range g.feeds {
		for p.Topic == name {
			moved, err := f.fillState(g.app)
			if err != nil {
				return fmt.Errorf("partition %d: %w", p.Partition, err)
			}
			if !moved {
				break
			}
			if err := g.tables[name].Apply(f.chunk.Records); err != nil {
				return err
			}
			f.next = max(f.next, f.chunk.Next)
		}
	}
	return nil
}

// look signals new partitions. before contains the numbers of partitions at the last call.
func (g *globals) look(topics map[string]*client.Topic, before map[string]int) {
	for _, name := range g.app.plan.Globals {
		t, there := topics[name]
		if !there || len(t.Partitions) == before[name] {
			continue
		}
		before[name] = len(t.Partitions)
		select {
		case g.grown <- struct{}{}:
		default:
		}
	}
}

// readers returns the tables for lookups of tasks.
func (g *globals) readers() map[string]state.Reader {
	if g == nil {
		return nil
	}
	out := make(map[string]state.Reader, len(g.tables))
	for name, table := range g.tables {
		out[name] = table.Reader()
	}
	return out
}

// shut ends the goroutine and closes the tables. The tasks have ended.
func (g *globals) shut() error {
	g.stop()
	<-g.done
	g.fetcher.Close()
	g.intake.close()
	var failed []error
	for _, table := range g.tables {
		failed = append(failed, table.Close())
	}
	return errors.Join(failed...)
}
