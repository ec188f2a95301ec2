package replay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/memory"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/engine/task"
	"github.com/leatlog/leat/stream/internal/engine/worker"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/process/callslots"
	"github.com/leatlog/leat/stream/internal/process/intake"
	"github.com/leatlog/leat/stream/internal/process/outage"
	"github.com/leatlog/leat/stream/internal/process/spill"
	"github.com/leatlog/leat/stream/report"
)

const (
	// never disables the intervals and timeouts that a replay doesn't use.
	never = 100 * 365 * 24 * time.Hour
	// commitInterval is how often the worker commits, which bounds the memory used by uncommitted writes.
	commitInterval = 100 * time.Millisecond
	// quietPolls is how many consecutive polls must find no work before the tasks count as finished. A task needs two
	// polls to advance its watermarks past idle partitions, and may have to do so twice in a row.
	quietPolls = 6
)

// phase says which records the tasks still wait for. The engine moves on to the next phase when they have nothing left to do.
type phase int

const (
	// In the catchingUp phase, the tasks read only as far as the deployed app has, and commit there. Suppose that a row exists
	// in the deployed app's output, and that an unread record deletes it. Without this commit, the replay could create and delete
	// the row in one transaction. It would then write no tombstone, whose time shows that the deployed app merely lags.
	catchingUp phase = iota
	// In the reading phase, an input partition becomes idle once its cut is processed, because no more records can
	// arrive. Topics that the replay itself writes don't become idle yet.
	reading
	// In the ending phase, the topics that the replay writes become idle too.
	ending
	// In the draining phase, ordered tasks stop waiting for windows that only wall time would close. See
	// plan.Progress.ReplayEnded.
	draining
	// In the provisional phase, the tasks emit results for the windows that are still open.
	provisional
)

// engine runs all tasks in one worker, on the goroutine of [Run].
type engine struct {
	*replay
	worker.Unobserved
	worker *worker.Worker
	intake *intake.Intake
	feeds  []*inputFeed

	phase     phase
	committed plantopic.Offsets
	commits   int
	// trackers computes each sub-topology's progress, and proven holds the latest results.
	trackers map[int]*progress.Tracker
	proven   map[int]plan.Progress

	opened   map[plan.TaskID]bool
	warned   map[string]bool
	returned chan func() // each function finishes a call
	slots    callslots.Pool
	// moved is when any task last made progress. retryAt is when the last failed task will retry, or zero.
	moved, retryAt time.Time
	// problem is the worker's last recoverable error. broken is a scratch topic failure, which ends the replay.
	problem, broken error
}

// process runs the selected input through the topology, and leaves the results in the scratch topics.
func (r *replay) process(ctx context.Context) error {
	if err := r.createTopics(ctx); err != nil {
		return err
	}
	inMemory := memory.New() // needs no Close
	globals, err := r.loadGlobals(ctx, inMemory)
	if err != nil {
		return err
	}
	fetcher := r.Client.NewFetcher(client.FetcherConfig{ReadCommitted: true, TotalBytes: r.budget.Fetch(), MaxWait: 10 * time.Millisecond})
	defer fetcher.Close()
	e := &engine{
		replay: r, committed: plantopic.Offsets{},
		trackers: newTrackers(r.Plan, r.App), proven: map[int]plan.Progress{}, opened: map[plan.TaskID]bool{}, warned: map[string]bool{},
		returned: make(chan func(), 1024), moved: time.Now(),
	}
	e.intake = intake.New(fetcher, r)
	defer e.intake.Close()
	e.worker = worker.New(&worker.Config{
		App: r.App, Plan: r.Plan, ExactlyOnce: true, Now: time.Now, Topics: e, Observer: e, Globals: globals, Replay: true,
		Present:   func() int64 { return time.Now().UnixMilli() },
		FirstRead: func() int64 { return time.Now().UnixMilli() }, Replayed: e.firstRead,
		CommitInterval: commitInterval, TransactionTimeout: never, CheckpointInterval: never,
		RestartTask: func(report.TaskFailure) bool { return false }, // operators' own error policies can still retry
		CacheBytes:  func() int { return r.budget.Cache(r.Plan, r.layout.Tasks) },
		SortBytes:   func() int { return r.budget.Sorter(r.Plan, r.layout.Tasks) },
		Spill:       func() task.Spill { return &spill.Files{Dir: r.Dir} },
		Backend: func(spec state.Spec) state.Backend {
			if spec.InMemory {
				return inMemory
			}
			return r.scratch.backend
		},
	}, e, e, r.Log)
	defer e.worker.Lose()
	defer context.AfterFunc(ctx, e.worker.Yield)()
	e.worker.Open(r.layout.Tasks)
	return e.run(ctx)
}

// createTopics creates scratch topics for the tasks' internal inputs and for the selected outputs. Records for any
// other topic, such as a changelog or a dead-letter topic, are discarded.
func (r *replay) createTopics(ctx context.Context) error {
	topics, _, _ := r.Plan.Topics(r.App)
	topics = slices.DeleteFunc(topics, func(topic string) bool {
		_, recorded := r.cuts[client.Partition{Topic: topic}]
		return recorded
	})
	for _, o := range r.graph.outputs {
		topics = append(topics, o.topic)
	}
	for _, topic := range topics {
		if err := r.scratch.create(ctx, topic, r.layout.Partitions[topic]); err != nil {
			return err
		}
	}
	return nil
}

// loadGlobals reads the global tables as they are now.
func (r *replay) loadGlobals(ctx context.Context, backend state.Backend) (map[string]state.Reader, error) {
	readers := map[string]state.Reader{}
	for _, topic := range r.Plan.Globals {
		if r.topics[topic] == nil {
			return nil, fmt.Errorf("topic %q of a global table does not exist: create and fill it first", topic)
		}
		g, err := task.NewGlobal(ctx, backend, topic)
		if err != nil {
			return nil, err
		}
		ends, err := r.offsets(ctx, topic, client.LatestOffset, true)
		if err != nil {
			return nil, err
		}
		recode := r.Plan.Recoder(topic)
		for p, end := range ends {
			if err := r.read(ctx, p, 0, end, func(row *plan.Record) error {
				rows := []plan.Record{*row}
				invalid := func(error) { r.note("Rows of the global table %q with invalid keys are ignored.", topic) }
				if err := outage.Recode(ctx, recode, rows, outage.Log(r.Log), invalid); err != nil {
					return err
				}
				return g.Apply(p.Partition, rows)
			}); err != nil {
				return nil, err
			}
		}
		readers[topic] = g.Reader()
	}
	return readers, nil
}

// newTrackers returns progress trackers with no order delay and no idle timeout.
func newTrackers(p *plan.Physical, app string) map[int]*progress.Tracker {
	bounded := &plan.Physical{SubTopologies: slices.Clone(p.SubTopologies)}
	for i := range bounded.SubTopologies {
		s := &bounded.SubTopologies[i]
		s.Sources = slices.Clone(s.Sources)
		for j := range s.Sources {
			s.Sources[j].IdleTimeout = 0
		}
	}
	trackers := map[int]*progress.Tracker{}
	for _, s := range bounded.SubTopologies {
		if s.NeedsProgress() {
			trackers[s.ID] = progress.NewTracker(bounded, app, s.ID, progress.Limits{})
		}
	}
	return trackers
}

// run processes all records, and then emits the windows that are still open.
func (e *engine) run(ctx context.Context) error {
	for _, e.phase = range []phase{catchingUp, reading, ending, draining} {
		if err := e.settle(ctx); err != nil {
			return err
		}
	}
	for _, p := range slices.SortedFunc(maps.Keys(e.committed), client.Partition.Compare) {
		if at := e.committed.Processed(p); at < e.end(p) {
			return fmt.Errorf("the task that reads %s waits at offset %d for records that never come: please report this with the topology", p, at)
		}
	}
	for _, logs := range e.scratch.logs {
		for _, l := range logs {
			l.final = l.committed
		}
	}
	e.phase = provisional
	var results task.Provisional
	for _, sub := range e.Plan.FlowOrder() {
		if err := e.worker.EmitOpen(ctx, sub, &results); err != nil {
			return fmt.Errorf("emit the windows that are still open: %w", err)
		}
	}
	results.Finish(e.Warn)
	return e.settle(ctx)
}

// settle runs the worker until it has no work left and isn't waiting for a fetch, a call or a retry.
func (e *engine) settle(ctx context.Context) error {
	for quiet := 0; ; {
		worked, err := e.step(ctx)
		if err = cmp.Or(e.broken, err, ctx.Err()); err != nil {
			return err
		}
		waits := e.waitsFor()
		if waits != "" && !worked && time.Since(e.moved) > e.Timeout {
			return errors.Join(fmt.Errorf("the tasks have waited for %s for %v without progress: remove the cause, or raise --replay-timeout", waits, e.Timeout), e.problem)
		}
		quiet++
		switch {
		case worked:
			quiet = 0
		case quiet < quietPolls:
		case waits == "":
			return nil
		default:
			e.sleep(ctx)
			quiet = 0
		}
	}
}

// step reports whether the worker has processed or committed something.
func (e *engine) step(ctx context.Context) (worked bool, err error) {
	e.intake.Take()
	for len(e.returned) > 0 {
		finish := <-e.returned
		finish()
	}
	if !time.Now().Before(e.retryAt) { // the failed task's backoff is over
		e.retryAt = time.Time{}
	}
	commits := e.commits
	if worked, err = e.worker.Step(ctx); !worked && err == nil {
		err = cmp.Or(e.worker.Punctuate(ctx), e.worker.Commit(ctx))
	}
	if !worked || e.commits != commits {
		e.poll()
	}
	if event := e.progress(); event != nil {
		var left int64
		for p := range e.committed {
			left += e.end(p) - e.committed[p].Offset
		}
		event.Int64("offsets_left", left).Msg("replay: processing records")
	}
	return worked || e.commits != commits, err
}

// waitsFor returns what the tasks wait for outside of the engine, or "".
func (e *engine) waitsFor() string {
	for _, f := range e.feeds {
		if f.waits {
			return "the cluster"
		}
	}
	if slices.ContainsFunc(e.worker.Tasks(), func(t *worker.Task) bool { return t.Running() && t.Operators.PendingCalls() > 0 }) {
		return "a call"
	}
	if !e.retryAt.IsZero() {
		return "a retry"
	}
	return ""
}

func (e *engine) sleep(ctx context.Context) {
	select {
	case <-e.intake.Ready():
	case finish := <-e.returned:
		finish()
	case <-time.After(time.Until(e.worker.Idle())):
	case <-ctx.Done():
	}
}

// end returns the offset after the records of a partition that tasks read.
func (e *engine) end(p client.Partition) int64 {
	if c, recorded := e.cuts[p]; recorded {
		return c.end
	}
	return e.scratch.log(p).committed
}

// poll updates each sub-topology's progress from the committed offsets.
func (e *engine) poll() {
	now := time.Now().UnixMilli()
	for sub, tracker := range e.trackers {
		snapshot := progress.NewSnapshot(now)
		var newest int64
		for _, topic := range tracker.Topics() {
			for i := range e.layout.Partitions[topic] {
				p := client.Partition{Topic: topic, Partition: i}
				end := e.end(p)
				if e.own[topic] && e.phase <= reading {
					end++ // pretend that another record is coming, so that the partition doesn't go idle
				}
				saved := e.committed.Checkpoint(p)
				snapshot.Add(topic, e.committed[p].Offset, saved, end)
				newest = max(newest, saved.Task.StreamTime)
			}
		}
		proven := tracker.Observe(snapshot)
		// The end of a replay isn't the end of the real input, so the clock stops at the newest record's time.
		proven.Clock = plan.Clock{}
		if e.phase >= ending {
			proven.Clock.Proven = newest
		}
		proven.ReplayEnded = e.phase >= draining
		e.proven[sub] = proven
	}
}
