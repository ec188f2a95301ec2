// Package streamtest runs a topology in a test, without a broker. Topics are in memory, and the test moves the clock. The engine is
// that of a real app, so tasks, stores, commits and error policies work in the same way.
//
//	d := streamtest.New(t, top, streamtest.Partitions(4))
//	requests := d.Input(httpRequests)
//	rollups := d.Output(httpRollups)
//	requests.Send("host", HTTPRequest{...}, at)
//	d.Advance(time.Minute)
//	for _, r := range rollups.Read() { ... }
//
// When Send returns, the record and everything that follows from it has passed all sub-topologies and repartition topics, and every
// task has committed. Output and changelogs become visible with the commit, as with exactly-once. [Driver.CrashInCommit] tests
// at-least-once.
//
// With [ManualCommit], tasks process records at once, but flush their caches and write to topics only when the test calls
// [Driver.Commit]. That shows how a cache combines updates. As in an app, a task also commits before and after a record
// that it retries, and an entity commits as soon as it has decided.
//
// At each commit, the state that has changed is encoded and decoded again. So if a serde loses a part of a value, the test
// gets the results that an app would get after a restart.
//
// [Driver.CheckSchedules] repeats a test with slow tasks, crashes and commits at random points, and compares the results.
//
// The calls of topology.MapValuesAsync and of entities run one after the other within Send. A retry runs when the test has moved the clock.
package streamtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/engine/memcluster"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/worker"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/memory"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// appID is the id of the app. The names of its internal topics begin with "test-".
const appID = "test"

// Option is an option of [New].
type Option func(*Driver)

// Partitions sets the number of partitions of the named topics, or of all other topics if none is named. The default is 1. Internal
// topics have as many partitions as their input.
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

// ManualCommit makes tasks commit when the test calls [Driver.Commit], and not after each record. The package comment has the exceptions.
func ManualCommit() Option { return func(d *Driver) { d.manual = true } }

// CacheBytes sets the size of the write-back cache of each task. The default is 1 MiB. With 0, the task writes every update.
func CacheBytes(n int) Option { return func(d *Driver) { d.cacheBytes = n } }

// SchemaRegistry makes the serdes of package schema use a registry, such as package srfake of franz-go. By default they need none,
// and the topics of the test have the encoding that these serdes use for stores.
func SchemaRegistry(registry *serde.Registry) Option {
	return func(d *Driver) { d.registry = registry }
}

// Driver runs a topology. Only one goroutine may use it. Errors end the test, except in methods that return them.
type Driver struct {
	t          testing.TB
	plan       *plan.Physical
	registry   *serde.Registry
	cluster    *memcluster.Cluster
	hosts      []*memcluster.Host // one for each task
	backend    state.Backend
	now, began time.Time
	sent       map[string][][]plan.Record // by the test, by topic and partition
	partitions int32
	counts     map[string]int32
	manual     bool
	// atLeastOnce is set by CrashInCommit.
	atLeastOnce bool
	cacheBytes  int
	observer    observer
	err         error // of the topology, until the next start
	globals     *memcluster.Globals
}

// observer notes what the workers report.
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

// New starts a topology. The test fails if the topology has mistakes.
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
	for _, o := range options {
		o(d)
	}
	d.plan = d.plan.Using(d.registry)
	d.began = d.now
	d.sent = map[string][][]plan.Record{}
	readBack(d.plan)
	d.createTopics()
	d.cluster.Poll(d.now) // the idle time of empty partitions begins
	d.start()
	t.Cleanup(d.close)
	t.Cleanup(d.logParked)
	return d
}

// readBack makes the tasks of a plan pass their state through its serdes at each commit.
func readBack(p *plan.Physical) {
	for i, s := range p.SubTopologies {
		p.SubTopologies[i].New = func(ctx plan.Context) (plan.Processor, error) {
			processor, err := s.New(ctx)
			if err == nil {
				processor.(plan.Cached).ReadBack()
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

// never is the duration of intervals and timeouts that the driver does not use.
const never = 200 * 365 * 24 * time.Hour

func (d *Driver) close() {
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

// Advance moves the clock, runs the timers that are due and commits. After 30 seconds, partitions without new records are
// idle, so windows close without them. Otherwise only records move event time, and Advance closes windows only with
// [topology.OnWindowCloseOrIdle] and removes rows only with [topology.WallTTL]. Both compare timestamps with the clock (see
// [StartAt]), and wait while any input is not committed.
//
// The clock jumps, as if the app had been stopped. If an entity's timeout takes steps and sets another timeout, the
// steps run at the new time, so the second timeout needs another Advance.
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

// CrashInCommit is [Driver.Crash] during a commit, after the tasks have written their output but before they commit their
// offsets. The tasks then process the records since the last commit again, as can happen with stream.AtLeastOnce. The driver
// runs without transactions from then on. Like that guarantee, CrashInCommit is only for topologies without state.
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

// Dropped returns the number of records that an operator has dropped for a reason. The reasons are "late", "window-closed", "error", "dead-letter",
// "null-key", "null-value", "duplicate", "unmatched" and "provisional", and those of package rollup, as in the metric leat_stream_dropped_records_total.
func (d *Driver) Dropped(operator, reason string) int { return d.observer.dropped[operator+" "+reason] }

// Parked returns the number of messages that an entity of package eventsource has parked, and the error of one of them.
func (d *Driver) Parked(entity string) (messages int, reason string) {
	for _, f := range d.agents() {
		if f.Operator == entity && f.Parked > 0 {
			messages, reason = messages+f.Parked, f.WhyParked
		}
	}
	return messages, reason
}

// logParked explains why a test has not got the results of some keys.
func (d *Driver) logParked() {
	for _, f := range d.agents() {
		if f.Parked > 0 {
			d.t.Logf("streamtest: %s has parked messages: %s", f.Operator, f.WhyParked)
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

// settle processes all records, and commits unless the test does that.
func (d *Driver) settle(punctuate bool) error {
	if d.err != nil {
		return fmt.Errorf("the topology has failed before: call Crash to start it again: %w", d.err)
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

// punctuate lets the tasks do what is due by the clock.
func (d *Driver) punctuate() error {
	d.cluster.Poll(d.now)
	for _, h := range d.hosts {
		if err := h.Punctuate(context.Background()); err != nil {
			return err
		}
	}
	return nil
}

// runAll processes the records of all topics once. Results reach other tasks only with a commit.
func (d *Driver) runAll() error {
	if err := d.globals.Follow(); err != nil {
		return err
	}
	// A task remembers its watermarks at one snapshot, and lets them pass idle partitions two snapshots later. That can happen
	// twice in a row, for the writers of a topic and for the inputs of an operator.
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
		again = d.cluster.Commits != commits // a worker commits by itself around a record that has failed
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
