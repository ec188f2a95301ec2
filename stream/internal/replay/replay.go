// Package replay runs a topology over input recorded in a cluster, without changing the cluster. It prints the
// results, or compares them with the deployed app's. See docs/guides/replay.md for the user's view.
//
// # The steps
//
//	survey    reads the input once, to map the time range to offsets and find the deployed app's progress
//	engine    runs all tasks in one worker, reading from the cluster and writing to scratch logs on disk
//	compare   sorts both sides' results in stores on disk, and merges them
//
// The worker is the same one that apps run. This package gives it a [worker.Cluster] whose producer has no
// connection, so even a faulty operator can't write to a topic. A replay starts no sinks and joins no group. Package
// memcluster does the same for tests, but keeps every record in memory.
//
// # What can be compared
//
// The deployed app has seen input from before and after the range, and may not have finished the range itself. Many
// results would therefore differ even if the program were unchanged. The replay maintains one invariant: it processes
// every recorded input record whose event time is in the range, with the same stamp that the deployed app gave it.
// Records aren't sorted by event time, so it must also process some records outside the range.
//
// A result is comparable if all the input it depends on lies within the range and has been processed by the deployed
// app. Operators declare which event times their results depend on (see [node.trace]). Every other result is counted
// as not comparable, with a reason, even if both sides agree.
//
// The deployed app may be running, so the survey reads its committed offsets first, then its outputs' end offsets,
// and finally its inputs' end offsets. The outputs then contain every result for input before the committed offsets,
// and none for input after the end offsets. The records in between are in flight. Their earliest event time is the
// comparison's horizon.
//
// # Rejected designs
//
// The range could use Kafka timestamps, which the cluster can look up. But results carry event times, so there would
// be no way to tell which of the deployed app's results belong to the range.
//
// The stores could start with the deployed app's state at the beginning of the range. But compaction has removed that
// state from the changelogs, and the new program might have computed a different state.
//
// If the app both writes and reads a topic, its readers could always receive the replay's results. But other
// producers' records would be missing, and the order in which tasks write the topic determines which records are
// late. So the readers receive the recorded topic. If the replay's results for that topic are equal, this makes no
// difference. Otherwise, the report shows the differences for that topic.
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

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state/badger"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/process/budget"
	"github.com/leatlog/leat/topology"
)

// Config configures a replay.
type Config struct {
	// App is the id of the deployed app.
	App    string
	Plan   *plan.Physical
	Client *client.Client
	Range  Range
	// Topics lists the outputs to print or compare. Sinks are identified by operator name. The default is all outputs.
	Topics []string
	// Diff compares the results. Otherwise they are written to Results.
	Diff    bool
	Results io.Writer
	// Tolerance is the relative difference allowed between floating-point numbers. Examples is how many differences the
	// report shows for each kind and output.
	Tolerance float64
	Examples  int
	// Dir is where the replay creates its temporary directory.
	Dir string
	// MemoryBytes is the memory budget, or 0 for the default.
	MemoryBytes int64
	// TuneGC makes the garbage collector keep the whole process within the budget.
	TuneGC bool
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
	// topics holds the metadata of existing topics. own marks the inputs that read the replay's results instead of
	// recorded records.
	topics map[string]*client.Topic
	own    map[string]bool
	layout *assign.Layout
	// divided holds the starting positions in the event topics of rescaled entities.
	divided plantopic.Offsets
	// cuts holds the range of offsets to replay in each input partition.
	cuts     map[client.Partition]cut
	deployed deployed
	// skips lists the batches that the app may skip. skipsUnknown is set if the list couldn't be read.
	skips        plantopic.Skips
	skipsUnknown error
	// strays are the misplaced records that the app has skipped.
	strays plantopic.SkippedStrays
	// unavailable is the first temporary decoding error outside the tasks. It ends the replay; see [replay.failed].
	unavailable error
	logged      time.Time
}

// Run runs a replay. It never writes to the cluster.
func Run(ctx context.Context, cfg Config) (_ *Report, err error) {
	r := &replay{
		Config: cfg, budget: budget.Budget(cmp.Or(cfg.MemoryBytes, budget.Default())), graph: newGraph(cfg.Plan, cfg.App),
		report: &Report{app: cfg.App, times: cfg.Range, diff: cfg.Diff}, logged: time.Now(),
	}
	if cfg.TuneGC {
		defer r.budget.Enforce(r.budget, cfg.Log, false)()
	}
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

// failed reports whether the serde error err is non-nil. A temporary decoding failure would make the report wrong, so
// failed saves such an error, and the replay will end with it.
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
			r.progress().Stringer("partition", p).Int64("offset", record.Offset).Int64("end", to).Msg("replay: reading a topic")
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
