package upgrade

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/upgrade/legacy"
	"github.com/leatlog/leat/stream/internal/lifecycle/upgrade/rows"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// A rollup's store is a snapshot and a journal, which only a rollup can replay. Every app links this package, but only some
// link the rollup. So the operator supplies a [rollupinfo.Converter], and this file reads and writes for it. The converter adds
// the records in flight to the merger's store, so the app skips them.

// rollupWork describes an old rollup.
type rollupWork struct {
	Format    string    `json:"format"`
	Collector storeWork `json:"collector"`
	Merger    storeWork `json:"merger"`
	// Topic is the repartition topic between the two.
	Topic string `json:"topic"`
	// Config comes from the program that has begun the conversion, so that another one would repeat it with the same result.
	Config json.RawMessage `json:"config"`
}

func isOldRollup(format string) bool {
	return format == rollupinfo.FirstFormat || format == rollupinfo.SecondFormat
}

// hasOldRollup reports whether a program would continue with a rollup of 656e61fb.
func hasOldRollup(recorded *manifest.Manifest, program func() *manifest.Manifest) bool {
	return slices.ContainsFunc(recorded.Stores, func(s manifest.Store) bool { return isOldRollup(s.Value) && program().Store(s.Name) != nil })
}

// matchRollups works out the conversion of an app of 656e61fb, whose other stores have today's formats.
func matchRollups(recorded, program *manifest.Manifest) *matching {
	m := &matching{old: &oldManifest{App: recorded.App}, program: program, converted: recorded.Clone(), work: work{KeepsOffsets: true}}
	for i, was := range recorded.Stores {
		if now := program.Store(was.Name); now != nil && isOldRollup(was.Value) {
			m.converted.Stores[i].Key = now.Key
			m.converted.Stores[i].Value = now.Value
			m.replaced = append(m.replaced, was.Changelog)
			m.rollupStores = append(m.rollupStores, was)
		}
	}
	for i, was := range recorded.Repartitions {
		if now := program.Repartition(was.Topic); now != nil && isOldRollup(was.Value) {
			m.converted.Repartitions[i].Key = now.Key
			m.converted.Repartitions[i].Value = now.Value
			m.work.Repartitions = append(m.work.Repartitions, repartitionWork{Topic: was.Topic, Skip: true})
		}
	}
	return m
}

// converterOf returns the converter of the rollup whose merger has a store, or nil.
func converterOf(p *plan.Physical, store string) rollupinfo.Converter {
	for _, sub := range p.SubTopologies {
		if o := findFunc(sub.Operators, func(o plan.Operator) bool { return o.Store == store && o.Converter != nil }); o != nil {
			return o.Converter
		}
	}
	return nil
}

// pairRollups adds the rollups to the work. An old rollup's store is a loss if the program uses its name for something else.
func (m *matching) pairRollups(p *plan.Physical) error {
	var paired []string
	for _, merger := range m.rollupStores {
		converter := converterOf(p, merger.Name)
		collector := findFunc(m.rollupStores, func(s manifest.Store) bool { return s.Name == merger.Name+"-series" })
		topic := m.old.App + "-" + merger.Name + "-cells-repartition"
		hasTopic := slices.ContainsFunc(m.work.Repartitions, func(r repartitionWork) bool { return r.Topic == topic })
		if converter == nil || collector == nil || !hasTopic {
			continue
		}
		config, err := converter.Config()
		if err != nil {
			return fmt.Errorf("rollup %q: %w", merger.Name, err)
		}
		m.work.Rollups = append(m.work.Rollups, rollupWork{
			Format: merger.Value, Collector: m.rollupStore(collector), Merger: m.rollupStore(&merger),
			Topic: topic, Config: config,
		})
		paired = append(paired, merger.Name, collector.Name)
	}
	for _, s := range m.rollupStores {
		if !slices.Contains(paired, s.Name) {
			m.lose("the open intervals and the totals in store %q, because the program has no rollup with that store", s.Name)
		}
	}
	return nil
}

// rollupStore returns the work for an old store. The store keeps its partitions, so the next deploy sees if the program has others.
func (m *matching) rollupStore(was *manifest.Store) storeWork {
	now := m.converted.Store(was.Name)
	if was.Partitions != 0 {
		now.Partitions = was.Partitions
	}
	return storeWork{Name: was.Name, From: was.Changelog, Partitions: now.Partitions}
}

func (r *rollupWork) store(stage rollupinfo.Stage) storeWork {
	if stage == rollupinfo.Collector {
		return r.Collector
	}
	return r.Merger
}

// convert passes the new rows of each of the rollup's stores to write.
func (r *rollupWork) convert(ctx context.Context, c *client.Client, old *oldPosition, p *plan.Physical,
	write func(rollupinfo.Store, rollupinfo.Rows) error) (losses []string, err error) {
	converter := converterOf(p, r.Merger.Name)
	if converter == nil {
		return nil, errors.New("the program has no such rollup: first run the program that has begun the conversion")
	}
	read := func(s rollupinfo.Store) (rollupinfo.Rows, error) {
		live := rollupinfo.Rows{}
		return live, old.read(ctx, c, client.Partition{Topic: r.store(s.Stage).From, Partition: s.Partition}, 0, func(record *plan.Record) error {
			if record.Value == nil {
				delete(live, string(record.Key))
			} else {
				live[string(record.Key)] = slices.Clone(record.Value)
			}
			return nil
		})
	}
	inFlight := func(merger int32, each func([]byte) error) error {
		return r.eachInFlight(ctx, c, old, merger, func(record *plan.Record) error { return each(record.Value) })
	}
	state := rollupinfo.OldRollup{Format: r.Format, Collectors: r.Collector.Partitions, Mergers: r.Merger.Partitions, Read: read, InFlight: inFlight}
	return converter.Convert(r.Config, state, write)
}

// eachInFlight passes the records that a merger hasn't processed to each. The two releases stored a task's sorter differently.
func (r *rollupWork) eachInFlight(ctx context.Context, c *client.Client, old *oldPosition, merger int32, each func(*plan.Record) error) error {
	p := client.Partition{Topic: r.Topic, Partition: merger}
	commit := old.at(p)
	if r.Format == rollupinfo.FirstFormat || !checkpoint.IsCheckpoint(commit.Metadata) {
		return old.eachUnread(ctx, c, p, each)
	}
	saved, err := legacy.DecodeCheckpoint(commit.Offset, commit.Metadata)
	if err != nil {
		return fmt.Errorf("the position in %s: %w", p, err)
	}
	return old.eachUnprocessed(ctx, c, p, saved.Input, each)
}

// checkRollups tries each rollup's conversion, and takes those out of the work that can't be converted.
func (t trial) checkRollups(ctx context.Context) error {
	var convertible []rollupWork
	for _, r := range t.work.Rollups {
		losses, err := r.convert(ctx, t.client, t.position, t.plan, func(rollupinfo.Store, rollupinfo.Rows) error { return nil })
		switch {
		case errors.Is(err, rollupinfo.ErrUnconvertible):
			t.lose("the open intervals and the totals of rollup %q, because %v; the rollup would start empty", r.Merger.Name, err)
		case err != nil:
			return fmt.Errorf("rollup %q: %w", r.Merger.Name, err)
		default:
			convertible = append(convertible, r)
		}
		for _, loss := range losses {
			t.lose("in rollup %q, %s", r.Merger.Name, loss)
		}
	}
	t.work.Rollups = convertible
	return nil
}

func (c *conversion) convertRollups(ctx context.Context) error {
	for _, r := range c.Rollups {
		write := func(s rollupinfo.Store, converted rollupinfo.Rows) error {
			for _, key := range slices.Sorted(maps.Keys(converted)) {
				if err := c.writeRow(ctx, r.store(s.Stage).Name, s.Partition, rows.Row{Key: []byte(key), Value: converted[key]}); err != nil {
					return err
				}
			}
			return c.op.Out.Commit(ctx) // the next partition may take longer than a transaction can stay open
		}
		if _, err := r.convert(ctx, c.Client, c.Old, c.plan, write); err != nil {
			return fmt.Errorf("rollup %q: %w", r.Merger.Name, err)
		}
	}
	return nil
}
