// Package replay runs a topology over input that a cluster has recorded, and changes nothing there. It prints the results, or
// compares them with those that the deployed app has written. docs/guides/replay.md describes it for users.
//
// # The steps
//
//	survey    reads the input once to find the offsets of a range of event time, and how far the deployed app has got
//	engine    runs all tasks in one worker; it fetches the input from the cluster and writes to scratch logs on disk
//	compare   sorts the results of both sides in stores on disk, and merges them
//
// The worker is the one that apps run. This package gives it a [worker.Cluster] whose producer has no connection, so no mistake
// in an operator can write to a topic. It starts no sink and joins no group. Package memcluster does the same for tests, but
// keeps every record in memory.
//
// # What can be compared
//
// The deployed app has seen input before the range and after it, and may not have seen all of it yet. So many results differ
// although the program is the same. The replay keeps one invariant:
//
//	It processes every recorded input record whose event time is in the range, with the stamp that the deployed app gave it.
//
// Records are not sorted by event time, so that takes some records outside of the range, too. A result can then be compared if
// all input that it depends on lies in the range, and the deployed app has processed that input. The operators say on which
// event times a result depends, see [node.trace]. All other results are counted with their reason, even if they are equal.
//
// The deployed app may be running, so the survey asks in this order: its committed offsets, the ends of its outputs, the ends of
// its inputs. The outputs then have all results of the input before the committed offsets, and none of the input after the ends.
// The records in between are under way, and the earliest of their event times is the horizon of the comparison.
//
// # Rejected designs
//
// The range could be one of Kafka timestamps, which the cluster can look up. But results have event times, so nothing would tell
// which results of the deployed app belong to the range.
//
// The stores could begin with the state that the deployed app had at the start of the range. But compaction has removed that
// state from the changelogs, and the new program would not have computed the same.
//
// A topic that the app writes and reads could always get the results of the replay. But the records of other producers would be
// missing, and the order in which tasks fill the topic decides which records are late. So its readers get the recorded topic. If
// the results for that topic are equal, nothing is lost by that, and otherwise the difference is reported there.
package replay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/engine/assign"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/state/badger"
	"github.com/leatlog/leat/stream/internal/budget"
	"github.com/leatlog/leat/topology"
)

// Config configures a replay.
type Config struct {
	// App is the id of the deployed app.
	App    string
	Plan   *plan.Physical
	Client *client.Client
	Range  Range
	// Topics are the outputs to print or compare, with the names of their operators for sinks. The default is all.
	Topics []string
	// Diff compares the results. Otherwise they are written to Results.
	Diff    bool
	Results io.Writer
	// Tolerance is that of floating-point numbers, see [tolerance]. Examples is the number of differences of each kind and output
	// in the report.
	Tolerance float64
	Examples  int
	// Dir is the directory in which the replay creates its own, and removes it at the end.
	Dir string
	// MemoryBytes is that of stream.Config.
	MemoryBytes int64
	// Timeout is how long the tasks wait for calls, retries and fetches while none of them makes progress.
	Timeout time.Duration
	Log     zerolog.Logger
}

// replay is the state of [Run].
type replay struct {
	Config
	budget  budget.Budget
	graph   *graph
	report  *Report
	scratch *scratch
	// topics has the metadata of the topics that exist, and own the topics that get the results of the replay instead of recorded ones.
	topics map[string]*client.Topic
	own    map[string]bool
	layout *assign.Layout
	// divided has the first positions in the events of rescaled entities.
	divided plantopic.Offsets
	// cuts are the offsets to process.
	cuts     map[client.Partition]cut
	deployed deployed
	// skips are the batches that the app may skip, unless skipsUnknown is the error of their look-up.
	skips        plantopic.Skips
	skipsUnknown error
	// unavailable is the first temporary error of a serde outside of the tasks.
	unavailable error
	logged      time.Time
}

// Run runs a replay. It sends the cluster only requests that read.
func Run(ctx context.Context, cfg Config) (_ *Report, err error) {
	r := &replay{
		Config: cfg, budget: budget.Budget(cmp.Or(cfg.MemoryBytes, budget.Default())), graph: newGraph(cfg.Plan, cfg.App),
		report: &Report{app: cfg.App, times: cfg.Range, diff: cfg.Diff}, logged: time.Now(),
	}
	defer r.budget.Enforce(cfg.Log)()
	entities, outputs := r.chooseEntities()
	if err := r.graph.keep(outputs); err != nil {
		return nil, err
	}
	for _, e := range entities {
		if err := r.compareStates(ctx, e); err != nil {
			return nil, fmt.Errorf("entity %q: %w", e.Name, err)
		}
	}
	if len(entities) > 0 && len(r.graph.outputs) == 0 {
		return r.report, nil
	}
	if err := r.survey(ctx); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(cfg.Dir, "replay-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	disk, err := badger.New(badger.Config{Dir: dir, MemoryBytes: r.budget.Stores(), Logger: cfg.Log})
	if err != nil {
		return nil, err
	}
	r.scratch = &scratch{backend: disk, logs: map[string][]*log{}}
	defer func() { err = errors.Join(err, r.scratch.close(), disk.Close()) }()
	if err := r.process(ctx); err != nil {
		return nil, err
	}
	for _, o := range r.graph.outputs {
		if err := r.examine(ctx, o); err != nil {
			return nil, fmt.Errorf("output %q: %w", o.name, err)
		}
	}
	return r.report, r.unavailable
}

// failed reports whether a serde has failed. A record that cannot be decoded just now would falsify the report, so such an error
// ends the replay later.
func (r *replay) failed(err error) bool {
	if r.unavailable == nil && errors.Is(err, plan.ErrOutdated) {
		r.unavailable = err
	}
	if r.unavailable == nil && errors.Is(err, topology.ErrTemporary) {
		r.unavailable = fmt.Errorf("a serde has failed: %w: try again later", err)
	}
	return err != nil
}

// note adds a sentence to the report, unless it has that one already.
func (r *replay) note(format string, arguments ...any) {
	if text := fmt.Sprintf(format, arguments...); !slices.Contains(r.report.notes, text) {
		r.report.notes = append(r.report.notes, text)
	}
}

// progress returns an event for a log line about the progress, or nil if the last one is recent.
func (r *replay) progress() *zerolog.Event {
	if time.Since(r.logged) < 5*time.Second {
		return nil
	}
	r.logged = time.Now()
	return r.Log.Info()
}

// partitions returns the partitions of a topic on the cluster, or none if it does not exist.
func (r *replay) partitions(topic string) []client.Partition {
	if t := r.topics[topic]; t != nil {
		return t.All()
	}
	return nil
}

// read passes the committed records between two offsets to a function.
func (r *replay) read(ctx context.Context, p client.Partition, from, to int64, each func(*plan.Record) error) error {
	records := 0
	return explainAccess(p.Topic, r.readRange(ctx, p, from, to, true, func(record *plan.Record) error {
		records++
		if records%4096 == 0 {
			r.progress().Stringer("partition", p).Int64("offset", record.Offset).Int64("end", to).Msg("the replay reads a topic")
		}
		return cmp.Or(each(record), r.unavailable)
	}))
}

func explainAccess(topic string, err error) error {
	if errors.Is(err, client.ErrNotAuthorized) {
		return fmt.Errorf("%w: the replay needs the permission Read on topic %q", err, topic)
	}
	return err
}
