// Package streamtest runs a topology in a test, without a broker. Topics are in memory, and the test moves the clock. Tasks and stores
// are those of a real app.
//
//	d := streamtest.New(t, top, streamtest.Partitions(4))
//	requests := streamtest.NewInput(d, httpRequests)
//	rollups := streamtest.NewOutput(d, httpRollups)
//	requests.Send("host", HTTPRequest{...}, at)
//	d.Advance(time.Minute)
//	for _, r := range rollups.Read() { ... }
//
// When Send returns, the record and everything that follows from it has passed all sub-topologies and repartition topics, and every
// task has committed. Output and changelogs become visible with the commit, as with exactly-once. [Driver.CrashInCommit] tests
// at-least-once.
//
// With [ManualCommit], tasks process records at once, but flush their caches and write to topics only when the test calls
// [Driver.Commit]. That shows how a cache combines updates.
//
// The calls of topology.MapValuesAsync run one after the other within Send. A retry runs when the test has moved the clock.
package streamtest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/app/assign"
	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/changelog"
	"github.com/leatlog/leat/state/memory"
	"github.com/leatlog/leat/stream/internal/task"
	"github.com/leatlog/leat/topology"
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

// ManualCommit makes tasks commit only when the test calls [Driver.Commit].
func ManualCommit() Option { return func(d *Driver) { d.manual = true } }

// CacheBytes sets the size of the write-back cache of each task. The default is 1 MiB. With 0, the task writes every update.
func CacheBytes(n int) Option { return func(d *Driver) { d.cacheBytes = n } }

// Driver runs a topology. Only one goroutine may use it. Errors end the test, except in methods that return them.
type Driver struct {
	t          testing.TB
	plan       *plan.Physical
	layout     *assign.Layout
	log        cluster
	committed  map[topicPartition]task.Offset
	tasks      []*driven
	backend    state.Backend
	now        time.Time
	progress   plan.Progress
	partitions int32
	counts     map[string]int32
	manual     bool
	cacheBytes int
	dropped    map[string]int
	err        error              // of the topology, until the next start
	globals    map[string]*global // by topic
}

// driven is a task with its files and positions.
type driven struct {
	*task.Task
	sub     *plan.SubTopology
	stores  []*task.LoggedStore
	pending *pending
	next    []int64 // by source, the offset of the next record to read
	outputs []task.Output
	calls   []dueCall
	recovery
}

// New starts a topology. The test fails if the topology has mistakes.
func New(t testing.TB, top *topology.Topology, options ...Option) *Driver {
	t.Helper()
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	d := &Driver{
		t: t, plan: plan.Open(p), log: cluster{}, committed: make(map[topicPartition]task.Offset), counts: make(map[string]int32),
		now: time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC), partitions: 1, cacheBytes: 1 << 20, dropped: make(map[string]int),
	}
	for _, o := range options {
		o(d)
	}
	d.createTopics()
	d.start()
	t.Cleanup(d.close)
	return d
}

// createTopics creates all topics of the plan.
func (d *Driver) createTopics() {
	d.t.Helper()
	external := make(map[string]int32)
	add := func(t plan.Topic) {
		if t.Internal {
			return
		}
		external[t.Name] = d.partitions
		if n, ok := d.counts[t.Name]; ok {
			external[t.Name] = n
		}
		d.log[t.Name] = make([][]plan.Record, external[t.Name])
	}
	for _, s := range d.plan.SubTopologies {
		for _, source := range s.Sources {
			add(source.Topic)
		}
		for _, sink := range s.Sinks {
			add(sink.Topic)
		}
	}
	for _, topic := range d.plan.Globals {
		add(plan.Topic{Name: topic})
	}
	for name := range d.counts {
		if _, ok := external[name]; !ok {
			d.t.Fatalf("streamtest: Partitions names topic %q, but the topology neither reads nor writes it", name)
		}
	}
	layout, err := assign.NewLayout(d.plan, appID, external)
	d.must(err)
	d.layout = layout
	for name, n := range layout.Partitions {
		d.log[name] = make([][]plan.Record, n)
	}
	for _, id := range layout.Tasks { // in the order of their partitions
		for _, spec := range d.plan.SubTopologies[id.SubTopology].Stores {
			topic := plan.ChangelogTopic(appID, spec.Name)
			d.log[topic] = append(d.log[topic], nil)
		}
	}
}

// start opens all tasks at their last commit and restores their stores.
func (d *Driver) start() {
	d.t.Helper()
	d.backend = memory.New()
	d.must(d.openGlobals())
	for _, id := range d.layout.Tasks {
		r, err := d.open(id)
		if err != nil {
			d.t.Fatalf("streamtest: task %s: %v", id, err)
		}
		d.tasks = append(d.tasks, r)
	}
}

func (d *Driver) open(id plan.TaskID) (*driven, error) {
	sub := &d.plan.SubTopologies[id.SubTopology]
	r := &driven{sub: sub, pending: &pending{log: d.log}, next: make([]int64, len(sub.Sources))}
	cfg := task.Config{
		App: appID, Sub: sub, ID: id, PartitionOf: client.PartitionOf, CacheBytes: d.cacheBytes,
		WallTime: func() int64 { return d.now.UnixMilli() }, Globals: make(map[string]state.Reader),
		Progress: func() plan.Progress { return d.progress },
		Dropped: func(operator string, reason plan.DropReason, _ error) {
			d.dropped[operator+" "+string(reason)]++
		},
		Call: func(c plan.Call) { r.calls = append(r.calls, dueCall{c, d.now.Add(c.Delay)}) },
	}
	for topic, g := range d.globals {
		cfg.Globals[topic] = g.Reader()
	}
	for _, s := range sub.Sources {
		cfg.Partitions = append(cfg.Partitions, d.layout.Partitions[s.FullName(appID)])
	}
	for _, s := range sub.Sinks {
		cfg.Outputs = append(cfg.Outputs, output{r.pending, s.FullName(appID)})
	}
	r.outputs = cfg.Outputs
	for _, spec := range sub.Stores {
		s, err := d.restore(id, spec, r.pending)
		if err != nil {
			return nil, fmt.Errorf("store %q: %w", spec.Name, err)
		}
		r.stores = append(r.stores, s)
		cfg.Stores = append(cfg.Stores, s)
	}
	t, err := task.New(cfg)
	if err != nil {
		return nil, err
	}
	r.Task = t
	for i, s := range sub.Sources {
		if !t.Reads(i) {
			continue
		}
		c, ok := d.committed[topicPartition{s.FullName(appID), id.Partition}]
		t.Begin(i, c.Offset, ok, c.Note)
		r.next[i] = c.Offset
	}
	return r, t.Start()
}

// restore opens a store and restores it from its changelog.
func (d *Driver) restore(id plan.TaskID, spec state.Spec, p *pending) (*task.LoggedStore, error) {
	if spec.NoChangelog {
		return task.OpenStore(context.Background(), d.backend, id, spec, nil, changelog.Bounds{}, time.Hour)
	}
	topic := plan.ChangelogTopic(appID, spec.Name)
	records := d.log[topic][id.Partition]
	end := int64(len(records))
	w := changelogWriter{output{p, topic}, id.Partition}
	s, err := task.OpenStore(context.Background(), d.backend, id, spec, w, changelog.Bounds{End: end}, time.Hour)
	if err != nil {
		return nil, err
	}
	if err := s.Restore(records, end, -1); err != nil {
		return nil, err
	}
	return s, s.Restored()
}

func (d *Driver) close() {
	var failed []error
	for _, r := range d.tasks {
		failed = append(failed, r.Close())
	}
	for _, g := range d.globals {
		failed = append(failed, g.Close())
	}
	d.tasks, d.globals = nil, nil
	if err := errors.Join(append(failed, d.backend.Close())...); err != nil {
		d.t.Errorf("streamtest: %v", err)
	}
}

// Now returns the time of the driver's clock.
func (d *Driver) Now() time.Time { return d.now }

// Advance moves the clock, runs the timers that are due and commits. Only records move event time, so Advance closes
// windows only with [topology.OnWindowCloseOrIdle] and removes rows only with [topology.WallTTL]. Both compare timestamps with
// the clock (see [StartAt]), and wait while any input is not committed.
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

// CrashInCommit is [Driver.Crash] during a commit, after the tasks have written their output and changelogs but before they commit
// their offsets. The tasks then process the records since the last commit again, as can happen with at-least-once.
func (d *Driver) CrashInCommit() {
	d.t.Helper()
	for _, r := range d.tasks {
		d.must(r.Prepare())
		r.pending.write()
	}
	d.Crash()
}

// Dropped returns the number of records that an operator has dropped for a reason. The reasons are "late", "error", "dead-letter",
// "null-key", "null-value", "duplicate" and "unmatched", as in the metric leat_stream_dropped_records_total.
func (d *Driver) Dropped(operator, reason string) int { return d.dropped[operator+" "+reason] }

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
		if d.err = d.punctuate(); d.err != nil {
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

// runAll processes the records of all topics once. Results reach other tasks only with a commit.
func (d *Driver) runAll() error {
	if err := d.followGlobals(); err != nil {
		return err
	}
	for _, r := range d.tasks {
		for err := d.run(r); err != nil; err = d.run(r) {
			if err := d.retry(r, err); err != nil {
				return err
			}
		}
	}
	return nil
}

// commitAll processes and commits until no task has anything left to do.
func (d *Driver) commitAll() error {
	for dirty := true; dirty; {
		if err := d.runAll(); err != nil {
			return err
		}
		dirty = false
		for _, r := range d.tasks {
			if !r.Dirty() {
				continue
			}
			dirty = true
			if err := d.commitTask(r); err != nil {
				if err := d.retry(r, err); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// run processes the records of one task.
func (d *Driver) run(r *driven) error {
	if r.waits(d.now) {
		return nil
	}
	for {
		for i, s := range r.sub.Sources {
			if !r.Needs(i) {
				continue
			}
			records := d.log[s.FullName(appID)][r.ID().Partition]
			if end := int64(len(records)); r.next[i] < end {
				r.Add(i, records[r.next[i]:], end, -1)
				r.next[i] = end
			}
			r.CaughtUp(i)
		}
		if err := d.runCalls(r); err != nil {
			return err
		}
		n, err := r.Process(1 << 20)
		if err != nil {
			return err
		}
		if n == 0 && (!r.AtApart() || d.now.Before(r.resume)) {
			return nil
		}
		if n == 0 {
			if err := r.ProcessApart(); err != nil {
				return err
			}
			r.attempts = 0
		}
	}
}

// commitTask commits the output and changelogs of a task, then its offsets and then its stores.
func (d *Driver) commitTask(r *driven) error {
	if err := r.Prepare(); err != nil {
		return err
	}
	r.pending.write()
	for _, o := range r.Offsets(nil) {
		d.committed[topicPartition{o.Topic, r.ID().Partition}] = o
	}
	return r.Committed()
}
