package stream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/wake"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/engine/task"
	"github.com/leatlog/leat/stream/internal/health/symptom"
	"github.com/leatlog/leat/stream/internal/process/intake"
	"github.com/leatlog/leat/stream/internal/process/outage"
	"github.com/leatlog/leat/stream/internal/process/wiring"
)

// This file keeps an app's global tables up to date. Every process reads all their partitions, outside the consumer
// group.

// globalConfig configures [globalTables].
type globalConfig struct {
	wiring.Base
	// Plan declares the tables, and Backend stores their rows.
	Plan    *plan.Physical
	Backend state.Backend
	// Fetcher is shared by all global tables, and is closed with them.
	Fetcher *client.Fetcher
	Damages intake.Judge
}

// globalTables keeps an app's global tables in sync with their topics.
type globalTables struct {
	cfg    globalConfig
	tables map[string]*task.Global // by topic
	intake *intake.Intake
	feeds  map[client.Partition]*globalFeed
	sizes  map[string]int   // partition counts as of the last call to TopicsChecked
	grown  chan struct{}    // signals that topics may have new partitions
	tick   <-chan time.Time // nil if there are no tables
	stop   func()           // see background.Go
}

// globalFeed reads one partition of a global table. next is the next offset to apply, and target is the partition's
// end offset when reading began.
type globalFeed struct {
	*intake.Feed
	next, target int64
}

// openGlobalTables reads the topics to their ends. Then it starts a goroutine that follows them.
func openGlobalTables(ctx context.Context, cfg globalConfig) (*globalTables, error) {
	g := &globalTables{
		cfg: cfg, tables: make(map[string]*task.Global), intake: intake.New(cfg.Fetcher, cfg.Damages),
		feeds: make(map[client.Partition]*globalFeed), sizes: make(map[string]int), grown: make(chan struct{}, 1), stop: func() {},
	}
	if len(cfg.Plan.Globals) > 0 {
		g.tick = time.Tick(time.Second)
	}
	if err := g.restore(ctx); err != nil {
		return nil, errors.Join(err, g.Close())
	}
	g.stop = background.Go(context.Background(), func(follow context.Context) {
		for g.await(follow) == nil {
			if err := g.apply(follow); err != nil && follow.Err() == nil {
				cfg.Monitor.Fail(err)
				return
			}
		}
	})
	return g, nil
}

// restore reads the topics up to their current end offsets.
func (g *globalTables) restore(ctx context.Context) error {
	begin := time.Now()
	for _, name := range g.cfg.Plan.Globals {
		table, err := task.NewGlobal(ctx, g.cfg.Backend, name)
		if err != nil {
			return fmt.Errorf("global table of topic %q: %w", name, err)
		}
		g.tables[name] = table
		if err := g.read(ctx, name); err != nil {
			return err
		}
	}
	for slices.ContainsFunc(g.cfg.Plan.Globals, g.incomplete) {
		if err := g.await(ctx); err != nil {
			return err
		}
		if err := g.apply(ctx); err != nil {
			return err
		}
	}
	for name, table := range g.tables {
		g.cfg.Monitor.Log.Info().Str("topic", name).Int64("bytes", table.Bytes()).Stringer("took", time.Since(begin).Round(time.Millisecond)).Msg("restored a global table")
	}
	return nil
}

// read starts fetching any of a topic's partitions that aren't being fetched yet.
func (g *globalTables) read(ctx context.Context, name string) error {
	topics, err := g.cfg.Client.NeededTopics(ctx, name)
	if err != nil {
		return err
	}
	t, ok := topics[name]
	if !ok {
		return fmt.Errorf("topic %q of a global table does not exist: create it with: %s", name, g.cfg.Plan.Declared[name].CreateCommand(name))
	}
	partitions := slices.DeleteFunc(t.All(), func(p client.Partition) bool { return g.feeds[p] != nil })
	begins, ends, err := g.cfg.Client.Bounds(ctx, partitions, true)
	if err != nil {
		return err
	}
	for _, p := range partitions {
		g.feeds[p] = &globalFeed{g.intake.Add(p, t.ID, begins[p], client.ResetEarliest), begins[p], ends[p]}
	}
	return nil
}

// readAgain reloads a table whose topic was deleted and recreated. Lookups use the old table until the new one is
// complete.
func (g *globalTables) readAgain(ctx context.Context, name string, cause error) error {
	g.cfg.Monitor.Reset(name, fmt.Errorf("global table of topic %q: %w: reading the new topic", name, cause))
	for p, f := range g.feeds {
		if p.Topic == name {
			f.Close()
			delete(g.feeds, p)
		}
	}
	if err := g.tables[name].BeginAnew(); err != nil {
		return err
	}
	return g.read(ctx, name)
}

// incomplete reports whether a table is still loading the records that existed when reading began.
func (g *globalTables) incomplete(name string) bool {
	for p, f := range g.feeds {
		if p.Topic == name && f.next < f.target {
			return true
		}
	}
	return false
}

// await waits for fetched records.
func (g *globalTables) await(ctx context.Context) error {
	g.reportProgress()
	select {
	case <-g.intake.Ready():
	case <-g.tick: // keeps progress reports coming while an open transaction blocks the fetch
	case <-g.grown:
		for _, name := range g.cfg.Plan.Globals {
			// If the topic was deleted, reading resumes once it is recreated.
			if err := g.read(ctx, name); err != nil && ctx.Err() == nil {
				g.cfg.Monitor.Log.Warn().Err(err).Str("topic", name).Msg("could not check a global table for new partitions")
			}
		}
	case <-ctx.Done():
	}
	return ctx.Err()
}

// reportProgress reports each table's lag to the monitor.
func (g *globalTables) reportProgress() {
	for _, name := range g.cfg.Plan.Globals {
		var partitions []symptom.Partition
		for p := (client.Partition{Topic: name}); g.feeds[p] != nil; p.Partition++ {
			f := g.feeds[p]
			end, _, _ := g.cfg.Fetcher.Seen(p)
			end = max(end, f.next, f.target)
			partitions = append(partitions, symptom.Partition{End: end, Stable: end, Lag: end - f.next})
		}
		g.cfg.Monitor.SetGlobal(name, partitions)
	}
}

// apply applies fetched records.
func (g *globalTables) apply(ctx context.Context) error {
	g.intake.Take()
	for _, name := range g.cfg.Plan.Globals {
		err := g.applyTopic(ctx, name)
		if errors.Is(err, client.ErrTopicRecreated) {
			err = g.readAgain(ctx, name, err)
		}
		if err == nil && !g.incomplete(name) {
			g.tables[name].CaughtUp()
			err = g.tables[name].Replace()
		}
		if err != nil {
			return fmt.Errorf("global table of topic %q: %w", name, err)
		}
	}
	return nil
}

func (g *globalTables) applyTopic(ctx context.Context, name string) error {
	for p, f := range g.feeds {
		for p.Topic == name {
			chunk, err := f.Next()
			if err != nil {
				return fmt.Errorf("partition %d: %w", p.Partition, err)
			}
			if chunk == nil {
				break
			}
			if err := g.recode(ctx, name, chunk.Records); err != nil {
				return err
			}
			if err := g.tables[name].Apply(p.Partition, chunk.Records); err != nil {
				return err
			}
			f.next = max(f.next, chunk.Next)
		}
	}
	return nil
}

// recode normalizes schema-encoded records for lookup by key. It drops records with invalid keys, which no lookup
// could find.
func (g *globalTables) recode(ctx context.Context, topic string, records []plan.Record) error {
	m := g.cfg.Monitor
	return outage.Recode(ctx, g.cfg.Plan.Recoder(topic), records, func(err error) {
		m.Warn(topic, fmt.Errorf("the global table is waiting: %w", err))
		g.reportProgress()
	}, func(err error) { m.Dropped(topic, plan.DropError, err) })
}

// TopicsChecked makes the tables pick up new partitions. Call it periodically with fresh topic metadata, from one
// goroutine at a time.
func (g *globalTables) TopicsChecked(topics map[string]*client.Topic) {
	for _, name := range g.cfg.Plan.Globals {
		t, there := topics[name]
		if !there || len(t.Partitions) == g.sizes[name] {
			continue
		}
		g.sizes[name] = len(t.Partitions)
		wake.Up(g.grown)
	}
}

// Readers returns a reader for each table, keyed by topic.
func (g *globalTables) Readers() map[string]state.Reader {
	out := make(map[string]state.Reader, len(g.tables))
	for name, table := range g.tables {
		out[name] = table.Reader()
	}
	return out
}

// Close stops the goroutine and closes the tables. All tasks must have stopped.
func (g *globalTables) Close() error {
	g.stop()
	g.cfg.Fetcher.Close()
	g.intake.Close()
	var failed []error
	for _, table := range g.tables {
		failed = append(failed, table.Close())
	}
	return errors.Join(failed...)
}
