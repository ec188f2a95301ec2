// Package streamtest runs a topology in a test, without a broker. Topics live in memory, and the test controls the
// clock. It uses the production engine, so tasks, stores, commits and error policies behave as they do in a real app.
//
//	d := streamtest.New(t, top, streamtest.Partitions(4))
//	requests := d.Input(httpRequests)
//	rollups := d.Output(httpRollups)
//	requests.Send("host", HTTPRequest{...}, at)
//	d.Advance(time.Minute)
//	for _, r := range rollups.Read() { ... }
//
// Send is synchronous. When it returns, the record has flowed through the whole topology, and every task has
// committed. Asynchronous calls, from MapValuesAsync or from entities, run one at a time inside Send. Retries run
// when you advance the clock.
//
// # Commits
//
// Output becomes visible when it is committed, as with exactly-once processing. Use [Driver.CrashInCommit] to test
// at-least-once behavior.
//
// With [ManualCommit], tasks still process records immediately, but only flush their caches and write output when you
// call [Driver.Commit]. This lets you see how caching combines updates. There are two exceptions, as in a real app: a
// task commits before and after a retried record, and an entity commits after each decision.
//
// # Finding subtle bugs
//
// Each commit encodes and decodes the changed state. If a serde drops part of a value, the test sees the same results
// that a real app would produce after a restart.
//
// An event-sourced entity compares the state of every key that the test uses with a fresh fold of its events. A
// difference fails the test.
//
// [Driver.CheckSchedules] reruns the test's input with random delays, crashes and commits, and checks that the
// results don't change.
package streamtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/memory"
	"github.com/leatlog/leat/stream/internal/engine/worker"
	"github.com/leatlog/leat/stream/internal/testenv/memcluster"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// appID is the ID of the app under test, so internal topic names begin with "test-".
const appID = "test"

// Option configures a [Driver].
type Option func(*Driver)

// Partitions sets the partition count of the named topics. Without names, it sets the default count, which is
// otherwise 1. Internal topics have as many partitions as their input.
func Partitions(n int32, topics ...string) Option {
	return func(d *Driver) {
		if len(topics) == 0 {
			d.partitions = n
		}
		for _, name := range topics {
			d.counts[name] = n
		}
	}
}

// StartAt sets the initial time of the clock. The default is 2000-01-01 00:00:00 UTC.
func StartAt(at time.Time) Option { return func(d *Driver) { d.now = at } }

// ManualCommit makes tasks commit when you call [Driver.Commit], instead of after each record. See the package
// overview for two exceptions.
func ManualCommit() Option { return func(d *Driver) { d.manual = true } }

// CacheBytes sets the size of each task's write-back cache. The default is 1 MiB. With 0, every update is written
// through.
func CacheBytes(n int) Option { return func(d *Driver) { d.cacheBytes = n } }

// SchemaRegistry connects the serdes from package schema to a registry, such as franz-go's srfake. Without this
// option, they need no registry, and encode topic records the same way as store rows.
func SchemaRegistry(registry *serde.Registry) Option {
	return func(d *Driver) { d.registry = registry }
}

// Driver runs a topology in memory. It isn't safe for concurrent use. Methods that don't return an error fail the
// test if something goes wrong.
type Driver struct {
	sealedControls

	t          testing.TB
	plan       *plan.Physical
	registry   *serde.Registry
	cluster    *memcluster.Cluster
	hosts      []*memcluster.Host // one for each task
	backend    state.Backend
	now, began time.Time
	sent       map[string][][]plan.Record // the test's input, by topic and partition
	partitions int32
	counts     map[string]int32
	manual     bool
	// atLeastOnce is set by CrashInCommit.
	atLeastOnce bool
	cacheBytes  int
	observer    observer
	err         error // the topology's failure; cleared on restart
	globals     *memcluster.Globals
}

// controls are a Driver's methods for our own tests, which call sealed.Open(driver).
type controls struct{ driver *Driver }

type sealedControls = sealed.Value[controls]

// Cluster returns the driver's topics and manifest. A deploy may replace them.
func (c controls) Cluster() *memcluster.Cluster { return c.driver.cluster }

// observer collects the dropped records and errors that workers report.
type observer struct {
	worker.Unobserved
	dropped    map[string]int
	late       map[string][]LateRecord // by operator
	outOfOrder map[string]int          // by topic
	reported   []error
}

func newObserver() observer {
	return observer{dropped: make(map[string]int), late: make(map[string][]LateRecord), outOfOrder: make(map[string]int)}
}

func (o *observer) Dropped(operator string, reason plan.DropReason, cause error) {
	o.dropped[operator+" "+string(reason)]++
	if e, ok := errors.AsType[*plan.LateError](cause); ok {
		o.late[operator] = append(o.late[operator], LateRecord{e.Stamp.Partition, e.Stamp.Offset, time.UnixMilli(e.Timestamp).UTC(), e.Missing})
	}
}

func (o *observer) OutOfOrder(topic string) { o.outOfOrder[topic]++ }

func (o *observer) Report(err error) { o.reported = append(o.reported, err) }

// New builds and starts a topology, and stops it when the test ends. It fails the test if the topology is invalid.
func New(t testing.TB, top *topology.Topology, options ...Option) *Driver {
	t.Helper()
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	d := &Driver{
		t: t, plan: plan.Open(p).For(appID), registry: plan.Offline, counts: make(map[string]int32),
		observer: newObserver(),
		now:      time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC), partitions: 1, cacheBytes: 1 << 20,
	}
	d.sealedControls = sealed.New(controls{d})
	for _, o := range options {
		o(d)
	}
	d.plan = d.plan.Using(d.registry)
	d.began = d.now
	d.sent = map[string][][]plan.Record{}
	readBack(d.plan)
	d.createTopics()
	d.cluster.Poll(d.now) // starts the idle timeout for empty partitions
	d.start()
	t.Cleanup(d.close)
	t.Cleanup(d.logEntities)
	return d
}

// readBack makes p's tasks encode and decode their state at each commit, to expose lossy serdes.
func readBack(p *plan.Physical) {
	for i, s := range p.SubTopologies {
		p.SubTopologies[i].New = func(ctx plan.Context) (plan.Processor, error) {
			processor, err := s.New(ctx)
			if err == nil {
				processor.ReadBack()
			}
			return processor, err
		}
	}
}

// createTopics creates all topics of the plan.
func (d *Driver) createTopics() {
	d.t.Helper()
	external := map[string]bool{}
	var err error
	d.cluster, err = memcluster.Launch(d.plan, appID, memcluster.Topics{}, func(topic string) int32 {
		external[topic] = true
		if n, ok := d.counts[topic]; ok {
			return n
		}
		return d.partitions
	})
	for name := range d.counts {
		if !external[name] {
			d.t.Fatalf("streamtest: Partitions names topic %q, but the topology neither reads nor writes it", name)
		}
	}
	d.must(err)
}

// start opens all tasks at their last commit and restores their stores. Each task has its own worker, so that a
// failure does not make other tasks process records again.
func (d *Driver) start() {
	d.t.Helper()
	d.backend = memory.New()
	var err error
	d.globals, err = d.cluster.OpenGlobals(d.plan, d.backend)
	d.must(err)
	cfg := d.cluster.Configure(&worker.Config{
		ExactlyOnce: !d.atLeastOnce, Now: d.Now, Topics: d.cluster, Observer: &d.observer, Globals: d.globals.Readers,
		CommitInterval: never, TransactionTimeout: never, CheckpointInterval: never, SortBytes: func() int { return max(d.cacheBytes, 16<<10) },
		Testing:     true,
		RestartTask: func(report.TaskFailure) bool { return false },
		Backend:     func(state.Spec) state.Backend { return d.backend },
		CacheBytes:  func() int { return d.cacheBytes },
	})
	for _, id := range d.cluster.Layout().Tasks {
		h := d.cluster.NewHost(cfg)
		d.hosts = append(d.hosts, h)
		h.Open([]plan.TaskID{id})
		for worked := true; worked && !h.Tasks()[0].Running(); {
			worked, err = h.Step(context.Background())
			d.must(err)
		}
	}
}

// never is long enough to disable an interval or timeout.
const never = 200 * 365 * 24 * time.Hour

func (d *Driver) close() {
	d.checkDrift()
	d.observer.reported = nil
	for _, h := range d.hosts {
		h.Lose()
	}
	d.hosts = nil
	if err := errors.Join(append(d.observer.reported, d.globals.Close(), d.backend.Close())...); err != nil {
		d.t.Errorf("streamtest: %v", err)
	}
}

// Now returns the time of the driver's clock.
func (d *Driver) Now() time.Time { return d.now }

// Advance moves the wall clock forward, fires any timers that are due, and commits.
//
// It doesn't advance event time, which only records can do. But a partition with no new records for 30 seconds
// becomes idle, and stops holding windows open. The clock also drives the operators with [topology.WallClock].
// They compare record timestamps with the clock (see [StartAt]), and wait until the earlier input is processed.
//
// The clock jumps, as if the app had been stopped. If an entity's timeout triggers further steps that set a second
// timeout, those steps run at the new time, so the second timeout needs another Advance.
func (d *Driver) Advance(by time.Duration) {
	d.t.Helper()
	d.now = d.now.Add(by)
	d.must(d.settle(true))
}

// Commit processes and commits until no task has anything left to do.
func (d *Driver) Commit() {
	d.t.Helper()
	d.must(d.commitAll())
}

// Restart commits, stops the topology and starts it again. The stores are then restored from their changelogs.
func (d *Driver) Restart() {
	d.t.Helper()
	d.Commit()
	d.Crash()
}

// Crash discards everything that was not committed and starts the topology again.
func (d *Driver) Crash() {
	d.t.Helper()
	d.close()
	d.err = nil
	d.start()
	if !d.manual {
		d.must(d.settle(false))
	}
}

// CrashInCommit simulates a crash after the tasks have written their output, but before they have committed their
// offsets. The tasks then reprocess everything since the previous commit, as can happen with stream.AtLeastOnce. From
// then on, the driver runs without transactions. Like AtLeastOnce, it only works for stateless topologies.
func (d *Driver) CrashInCommit() {
	d.t.Helper()
	if d.plan.CheckAtLeastOnce() != nil {
		d.t.Fatal("streamtest: the topology has state, so its commits are transactions and can't be half done: use Crash instead of CrashInCommit")
	}
	d.atLeastOnce = true
	for _, h := range d.hosts {
		d.must(h.CrashInCommit())
	}
	d.Crash()
}

// Dropped returns how many records an operator has dropped for the given reason. The reasons are the same as in the
// metric leat_stream_dropped_records_total: "late", "window-closed", "error", "dead-letter", "null-key",
// "null-value", "duplicate", "unmatched" and "provisional". Package rollup adds its own.
func (d *Driver) Dropped(operator, reason string) int { return d.observer.dropped[operator+" "+reason] }

// Parked returns how many messages an event-sourced entity has set aside because it couldn't handle them, and a
// sample error.
func (d *Driver) Parked(entity string) (messages int, reason string) {
	for _, f := range d.agents() {
		if f.Operator == entity && f.Parked > 0 {
			messages, reason = messages+f.Parked, f.WhyParked
		}
	}
	return messages, reason
}

// logEntities logs parked messages, which may explain why a test is missing results, and hints about slow states.
func (d *Driver) logEntities() {
	for _, f := range d.agents() {
		if f.Parked > 0 {
			d.t.Logf("streamtest: %s has parked messages: %s", f.Operator, f.WhyParked)
		}
		if f.WhyRefolds != "" {
			d.t.Logf("streamtest: %s has to fold events again, which is slow for long histories: %s", f.Operator, f.WhyRefolds)
		}
	}
}

// checkDrift fails the test if an entity has used a state that differs from its events.
func (d *Driver) checkDrift() {
	for _, f := range d.agents() {
		if f.Drift != "" {
			d.t.Errorf("streamtest: entity %s, %s: keep its event handlers pure, and raise its Version when you change them", f.Operator, f.Drift)
		}
	}
}

func (d *Driver) agents() (all []plan.AgentFigures) {
	for _, h := range d.hosts {
		for _, t := range h.Tasks() {
			if t.Running() {
				all = append(all, t.Operators.Agents()...)
			}
		}
	}
	return all
}

func (d *Driver) must(err error) {
	if err != nil {
		d.t.Helper()
		d.t.Fatalf("streamtest: %v", err)
	}
}

// settle processes all pending records, and commits unless ManualCommit is set.
func (d *Driver) settle(punctuate bool) error {
	if d.err != nil {
		return fmt.Errorf("the topology has already failed: call Crash to start it again: %w", d.err)
	}
	if punctuate {
		d.err = d.punctuate()
		if d.err != nil {
			return d.err
		}
	}
	if d.manual {
		d.err = d.runAll()
	} else {
		d.err = d.commitAll()
	}
	return d.err
}

// punctuate runs the tasks' wall-clock work that is due.
func (d *Driver) punctuate() error {
	d.cluster.Poll(d.now)
	for _, h := range d.hosts {
		if err := h.Punctuate(context.Background()); err != nil {
			return err
		}
	}
	return nil
}

// runAll processes the records currently in the topics. Results don't reach downstream tasks until they are committed.
func (d *Driver) runAll() error {
	if err := d.globals.Follow(); err != nil {
		return err
	}
	// A watermark needs two offset snapshots to move past an idle partition. That delay can apply twice in a row, first
	// to a topic's writers and then to an operator's inputs, so take up to four snapshots.
	for snapshots, more := 0, true; snapshots < 4 && more; snapshots++ {
		more = d.cluster.Poll(d.now)
		for _, h := range d.hosts {
			if err := h.Run(); err != nil {
				return err
			}
		}
	}
	return nil
}

// commitAll processes and commits until no task has anything left to do.
func (d *Driver) commitAll() error {
	for again := true; again; {
		commits := d.cluster.Commits
		if err := d.runAll(); err != nil {
			return err
		}
		again = d.cluster.Commits != commits // workers commit on their own before and after a failed record
		for _, h := range d.hosts {
			if slices.ContainsFunc(h.Tasks(), (*worker.Task).Dirty) {
				again = true
				if err := h.Commit(context.Background()); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
