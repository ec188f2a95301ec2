// Package task runs one partition of a sub-topology. A task queues the records of its source partitions, runs them
// through the operators in the order of their event times, passes the results to outputs, and knows the offsets to
// commit. It gets records, time and outputs as arguments, so that tests and simulations can run it step by step.
//
// The owner of a task is a worker, see package worker. It calls:
//
//	Start            after all stores are restored
//	Add, Process     for new records, and Punctuate at least once a second
//	Prepare          before a commit, to flush the caches
//	Offsets          to learn which offsets to commit after all outputs are acknowledged
//	Committed        after the commit, which applies the changes to the stores
//	Close            at the end
//
// After an error of Process, Punctuate, Prepare or Start, the task must return to its last commit. If the outputs have
// discarded everything since then, Rewind does that. Otherwise the owner creates a new task. Isolate then separates the
// failed record from the others.
//
// Package watermark explains how tasks deal with event time.
package task

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/report"
)

// Output writes to one topic.
type Output interface {
	// Partitions returns the number of partitions of the topic.
	Partitions() int32
	// Append copies and writes a record. timestamp is in milliseconds since the epoch. After an error, the output cannot be used.
	Append(partition int32, timestamp int64, key, value []byte, headers []plan.Header) error
}

// Config configures a task.
type Config struct {
	// App is the id of the app, with which the names of internal topics begin.
	App string
	// Sub is the sub-topology, and ID the id of the task.
	Sub *plan.SubTopology
	ID  plan.TaskID
	// Partitions is the number of partitions of each source. The task reads the sources that have its partition.
	Partitions []int32
	// TopicIDs are the ids of the topics of the sources, or nil if they are not known.
	TopicIDs [][16]byte
	// Outputs has one output for each sink, in the order of Sub.Sinks.
	Outputs []Output
	// Stores has one store for each of Sub.Stores, in their order. The task closes them.
	Stores []Store
	// Deployment describes the deploys of the app. It can be nil.
	Deployment *plan.Deployment
	// Drain is set if the app drains. The task then processes its inputs only up to [plan.Progress.Horizon].
	Drain bool
	// Replay is set if the input is recorded, see [plan.AgentContext].
	Replay bool
	// Globals are the global tables by topic.
	Globals map[string]state.Reader
	// PartitionOf returns the partition of a key among n.
	PartitionOf func(key []byte, n int32) int32
	// WallTime returns the current time in milliseconds since the epoch.
	WallTime func() int64
	// Progress returns the progress of the sub-topology. If it is nil, no partition becomes idle and no proof ends a wait.
	Progress func() plan.Progress
	// Sparing limits what watermarks cost the cluster.
	Sparing Sparing
	// Hurry is called while records wait for a proof of order, see [plan.InputProgress]. The owner then reads a snapshot
	// more often. It can be nil.
	Hurry func()
	// SortBytes limits the records of one source that wait for their turn in memory, or is 0. Spill gets the others. If it is nil, the
	// task uses a [MemorySpill].
	SortBytes int
	Spill     Spill
	// OutOfOrder is called for each record of a topic that an ordered task gets after its turn. It can be nil.
	OutOfOrder func(topic string)
	// CacheBytes is the size of the write-back caches of all operators together.
	CacheBytes int
	// Dropped is called for each record that an operator drops.
	Dropped func(operator string, reason plan.DropReason, err error)
	// Warn is called for problems that do not stop an operator. It can be nil.
	Warn func(operator string, err error)
	// Tracer is nil unless the app continues traces.
	Tracer report.Tracer
	// Interrupt makes Process return after the current record. If it is nil, nothing interrupts Process.
	Interrupt *atomic.Bool
	// RowSize returns the size of a row in a changelog, see [plan.Context]. If it is nil, there is no limit.
	RowSize func(store string, row []byte) (size, limit int)
	// Call gets the calls of operators. The owner runs them and passes their results to Finish. It discards them before
	// Rewind and Close.
	Call func(plan.Call)
}

// Store is a store of a task.
type Store interface {
	state.Store
	// Commit applies the changes since the last Commit. The changelog must have them.
	Commit() error
	// Unlogged keeps the changes out of the changelog until the next Abort.
	Unlogged()
	// Abort discards the changes since the last Commit.
	Abort()
	// Close discards the changes since the last Commit and closes the store.
	Close() error
}

// Task runs one partition of a sub-topology. It is not safe for concurrent use.
type Task struct {
	cfg        Config
	processor  plan.Processor
	queues     []queue
	sinks      []sink
	stores     map[string]Store
	streamTime int64
	rewound    int64  // of the last commit
	running    *queue // the one that is being processed
	settled    int64  // streamTime at the last commit
	// latest is the greatest turn of an ordered record, and settledLatest that at the last commit.
	latest, settledLatest plan.Turn
	// marks are those of plan.Context.Marks, and settledMarks those at the last commit.
	marks, settledMarks []int64
	commits             int64  // number of commits over all runs of the task
	records             uint64 // number of processed records since the start
	emitted             uint64
	dirty               bool // there is something to commit
	isolating           bool
	isolated            isolated
	again               int         // number of failures since the last commit that belong to no record
	last                Record      // last processed record; its offset is -1 before the first one
	moved               plan.Record // see skipMoved
	// flushLimit is the maximum number of results that wait for a flush, or 0.
	flushLimit int
	wake       int64 // see WakesAt
	blocked    int   // number of operators that accept no input
	calls      calls
	calling    int64                   // checkpoint.Work.CallingSince at the last flush
	holding    checkpoint.StoreSet     // checkpoint.Work.Holding at the last flush
	streaks    map[string]*plan.Streak // by operator, see plan.StreakContext
	// promised is checkpoint.Task.Promises of the last commit, and committedAt the wall time of that.
	promised    checkpoint.Promises
	committedAt int64
	room        room
	// wants is checkpoint.Work.WantedHorizon.
	wants int64
	merge
	deploys
}

// maxRun is the maximum number of records between two punctuations.
const maxRun = 1024

// sink is an output. Records without a key go to the partition sticky, which changes with each commit unless
// they must keep their order.
type sink struct {
	out        Output
	partitions int32
	sticky     int32
	letters    bool // it is a dead-letter topic
	topic      string
	// promises is set if the task commits a watermark for the topic with this sink. Of several sinks with one topic, that is the first.
	promises bool
	// unmarked counts the records since the last watermark record.
	unmarked int
	output   output
}

// New returns a task that has not started.
func New(cfg Config) (*Task, error) {
	if cfg.Interrupt == nil {
		cfg.Interrupt = new(atomic.Bool)
	}
	t := &Task{cfg: cfg, streamTime: -1, settled: -1, last: Record{Offset: -1}, stores: make(map[string]Store, len(cfg.Stores))}
	t.latest.Time, t.settledLatest.Time = plan.NoTime, plan.NoTime
	t.streaks = map[string]*plan.Streak{}
	if t.room = (room{limit: cfg.SortBytes, spill: cfg.Spill}); cfg.Spill == nil {
		t.room.spill = &MemorySpill{}
	}
	if len(cfg.Partitions) != len(cfg.Sub.Sources) || len(cfg.Outputs) != len(cfg.Sub.Sinks) || len(cfg.Stores) != len(cfg.Sub.Stores) {
		return nil, fmt.Errorf("task %s: Partitions, Outputs and Stores must match the sub-topology", cfg.ID)
	}
	for i, s := range cfg.Sub.Stores {
		t.stores[s.Name] = cfg.Stores[i]
	}
	for i := range cfg.Sub.Sources {
		source := &cfg.Sub.Sources[i]
		t.queues = append(t.queues, queue{
			source: source, topic: source.FullName(cfg.App), partition: cfg.ID.Partition, rank: cfg.Deployment.Rank(source.Rank),
			reads: cfg.ID.Partition < cfg.Partitions[i], next: -1, room: &t.room,
		})
		t.queues[i].committedApplied.Time = plan.NoTime
		if source.Timed {
			t.queues[i].times.AheadMS = source.Guards.AheadMS
		}
		t.queues[i].restore()
	}
	for i, id := range cfg.TopicIDs {
		t.queues[i].topicID = id
	}
	t.WriteTo(cfg.Outputs)
	return t, nil
}

// WriteTo replaces the outputs of a task that has not started.
func (t *Task) WriteTo(outputs []Output) {
	t.sinks = t.sinks[:0]
	for i, out := range outputs {
		n, spec := out.Partitions(), &t.cfg.Sub.Sinks[i]
		s := sink{out: out, partitions: n, sticky: t.cfg.ID.Partition % n, letters: spec.DeadLetter, topic: spec.FullName(t.cfg.App)}
		s.promises = t.isWriter(i) && !slices.ContainsFunc(t.sinks, func(other sink) bool { return other.promises && other.topic == s.topic })
		s.output.Watermark = plan.NoTime
		t.sinks = append(t.sinks, s)
	}
}

// ID returns the id of the task.
func (t *Task) ID() plan.TaskID { return t.cfg.ID }

// Tasks returns the number of tasks of the sub-topology.
func (t *Task) Tasks() int32 { return slices.Max(t.cfg.Partitions) }

// Reads reports whether the topic of a source has the partition of the task.
func (t *Task) Reads(source int) bool { return t.queues[source].reads }

// Begin sets the offset at which a source begins. If committed is true, the offset comes from a commit, and metadata is
// that of the commit (see [Offset]). Otherwise the next commit includes the offset even without new records, so that the source does
// not begin elsewhere later.
func (t *Task) Begin(source int, offset int64, committed bool, n checkpoint.Checkpoint) {
	q := &t.queues[source]
	q.next, q.committed, q.begin, q.epoch = offset, offset, offset, -1
	if !committed {
		q.committed, t.dirty = -1, true
	}
	if n.Task.Graces != t.cfg.Sub.Graces && (n.Task.Promises != nil || n.Input.Writers != nil) {
		n.Task.Promises, n.Input.Writers, t.dirty = nil, nil, true
	}
	q.calling, t.dirty = n.Work.CallingSince, t.dirty || n.Work.CallingSince != 0 // a changed topology may have no calls that clear Calling
	q.committedInput = checkpoint.Input{Clock: n.Input.Clock, Unsorted: n.Input.Unsorted, Sorter: n.Input.Sorter}
	q.holding = n.Work.Holding
	if t.holding == nil {
		t.holding = n.Work.Holding
	}
	q.committedSplit, q.committedReached, q.committedSeen = n.Input.Split, n.Input.Reached, n.Input.Seen
	q.shift, t.rewound = n.Input.Shift, max(t.rewound, n.Task.Rewound)
	q.committedApplied, q.committedDue = n.Input.Applied(), n.Input.Due()
	q.committedPostponed, q.committedWants = n.Input.Postponed, n.Work.WantedHorizon
	if t.cfg.Drain {
		q.postponed, t.wants = n.Input.Postponed, max(t.wants, n.Work.WantedHorizon)
	}
	q.restore()
	t.beginDeployed(q, &n)
	if n.Task.Commits > t.commits {
		t.promised = n.Task.Promises
	}
	t.dirty = t.dirty || q.reached() != n.Input.Reached || q.greatestSeen() != n.Input.Seen
	t.streamTime, t.commits = max(t.streamTime, n.Task.StreamTime), max(t.commits, n.Task.Commits)
	t.reach(&n.Task.LatestTurn)
	t.settled, t.settledLatest = t.streamTime, t.latest
	for i, mark := range n.Task.Marks {
		if i == len(t.settledMarks) {
			t.settledMarks = append(t.settledMarks, mark)
		}
		t.settledMarks[i] = max(t.settledMarks[i], mark)
	}
}

// Start creates the operators. The stores must be restored. isolating is the result of [plan.Context] Isolating.
func (t *Task) Start(isolating bool) (err error) {
	defer t.recoverTo(&err)
	t.isolating, t.wake, t.marks = isolating, math.MaxInt64, nil
	for i := range t.queues {
		if q := &t.queues[i]; q.reads && q.committed < 0 && !q.source.Redrive {
			t.promised = nil // it was made without this partition
		}
	}
	t.startMerge()
	if err := t.startDeployed(); err != nil {
		return t.wrap(err)
	}
	p, err := t.cfg.Sub.New(taskContext{t})
	if err != nil {
		return t.wrap(err)
	}
	t.processor = p
	return nil
}

// StreamTime returns the highest event time so far in milliseconds since the epoch, or -1.
func (t *Task) StreamTime() int64 { return t.streamTime }

// Watermark returns the watermark of a source in milliseconds since the epoch, or -1.
func (t *Task) Watermark(source int) int64 { return t.queues[source].watermark().Time }

// Observable returns the operators, or nil if the task has none that can be observed. Rewind replaces them.
func (t *Task) Observable() plan.Observable {
	o, _ := t.processor.(plan.Observable)
	return o
}

// Records returns the number of processed records since the start.
func (t *Task) Records() uint64 { return t.records }

// Emitted returns the number of records written to outputs since the start.
func (t *Task) Emitted() uint64 { return t.emitted }

// Caches calls tell for each cache of the operators.
func (t *Task) Caches(tell func(plan.CacheFigures)) {
	if c, ok := t.processor.(plan.Cached); ok {
		c.Caches(tell)
	}
}

// Streaks returns the consecutive failures of the operators that have any, as of the last flush.
func (t *Task) Streaks() (streaks []plan.Streak) {
	for _, s := range t.streaks {
		if s.Length > 0 {
			streaks = append(streaks, *s)
		}
	}
	return streaks
}

// Dirty reports whether there is something to commit.
func (t *Task) Dirty() bool { return t.dirty }

// Process processes up to budget records and returns their number. That includes records that it only sorts, and watermark records,
// so 0 means that the task waits. It returns early if a queue is empty and the owner has to fill it, if Config.Interrupt is
// set, if an operator blocks the input, and before the record of Isolate.
func (t *Task) Process(budget int) (int, error) {
	if len(t.backfills) > 0 {
		return t.backfill(budget)
	}
	t.taken, t.emptied = 0, false
	if err := t.followProgress(); err != nil {
		return 0, err
	}
	for t.taken < budget && t.blocked == 0 {
		q := t.choose()
		if q < 0 {
			break
		}
		if err := t.run(q, min(max(1, budget-t.taken), maxRun)); err != nil {
			return t.taken, err
		}
		if t.emptied || (taskContext{t}).Interrupted() {
			break
		}
	}
	if err := cmp.Or(t.refusal, t.room.err); err != nil {
		return t.taken, t.wrap(err)
	}
	return t.taken, nil
}

// run processes up to limit records of a source, as long as it has the turn.
func (t *Task) run(source, limit int) (err error) {
	defer t.recoverTo(&err)
	q := &t.queues[source]
	t.dirty, t.running = true, q
	for more := true; more; more = limit > 0 && !t.emptied && !(taskContext{t}).Interrupted() && t.choose() == source {
		records := t.nextRecords(source, limit)
		if q.split.From > 0 {
			if records = t.ownRecords(source, records); len(records) == 0 {
				limit--
				continue
			}
		}
		n, err := t.processor.Process(source, records)
		if n > 0 {
			t.last = Record{Source: source, Offset: records[n-1].Offset}
			t.consume(q, n)
		} else {
			t.taken++ // timers have fired, so the task does not wait
		}
		if err != nil {
			return t.wrap(err)
		}
		limit -= n
	}
	if t.room.err != nil {
		return t.wrap(t.room.err)
	}
	if err := t.punctuate(); err != nil {
		return t.wrap(err)
	}
	return nil
}

// recoverTo turns a panic into an error. Defer it.
func (t *Task) recoverTo(err *error) {
	value := recover()
	if value == nil {
		return
	}
	*err = t.wrap(plan.Recovered(value))
	if !t.isolating {
		*err = fmt.Errorf("%w (%w)", *err, plan.ErrUnattributed)
	}
}

// Punctuate runs the timers that are due.
func (t *Task) Punctuate() (err error) {
	defer t.recoverTo(&err)
	before := t.emitted
	if err := t.punctuate(); err != nil {
		return t.wrap(err)
	}
	t.dirty = t.dirty || t.emitted != before || t.owesWatermarks()
	return nil
}

// Prepare writes the caches to stores, changelogs and outputs. Then these contain all results of the records up to the offsets.
func (t *Task) Prepare() (err error) {
	if t.processor == nil {
		return nil
	}
	defer t.recoverTo(&err)
	t.calling = 0
	if err := t.processor.Flush(); err != nil {
		return t.wrap(err)
	}
	if holder, ok := t.processor.(plan.Holder); ok {
		stores, err := holder.Holding()
		if err != nil {
			return t.wrap(err)
		}
		t.holding = checkpoint.StoresNamed(stores)
	}
	return nil
}

// Committed applies the changes to the stores. Outputs, changelogs and offsets must be committed.
func (t *Task) Committed() error {
	var failed []error
	for i, s := range t.cfg.Stores {
		if err := s.Commit(); err != nil {
			failed = append(failed, fmt.Errorf("task %s: commit of store %q: %w", t.cfg.ID, t.cfg.Sub.Stores[i].Name, err))
		}
	}
	for i := range t.queues {
		q := &t.queues[i]
		q.committed, q.committedSplit, q.committedReached, q.committedSeen = q.ownPosition(), q.presentSplit(), q.reached(), q.greatestSeen()
		q.begin, q.calling, q.holding, q.committedInput = q.committed, t.calling, t.holding, q.saveInput()
		q.committedApplied, q.committedDue = q.applied(), t.due()
		q.committedDeployed, q.committedPostponed, q.committedWants = t.deployed, q.postponed, t.wants
		if q.hasInherited() {
			q.inherits, q.seeks, q.split, q.next, q.caughtUp = false, true, q.committedSplit, q.begin, false
			t.wake = 0 // the owner has to fetch the other partition now
		}
	}
	t.settled, t.settledLatest, t.settledMarks = t.streamTime, t.orderTurn(), append(t.settledMarks[:0], t.marks...)
	t.rewound = t.stillRewound()
	t.again, t.promised, t.committedAt, t.settledDeployed = 0, t.promises(), t.cfg.WallTime(), t.deployed
	for i := range t.sinks {
		s := &t.sinks[i]
		s.partitions = s.out.Partitions() // the topic may have new partitions
		if !t.cfg.Sub.Sinks[i].OrdersKeyless {
			s.sticky = (s.sticky + 1) % s.partitions
		}
	}
	t.dirty = false
	t.commits++
	return errors.Join(failed...)
}

// Rewind returns the task to its last commit. It discards the changes of the stores and creates new operators. The owner
// must have discarded the output since that commit, and adds the records from Position on again. outputs replace the
// former ones, and isolating is as for Start. After an error, the task must be closed.
func (t *Task) Rewind(outputs []Output, isolating bool) error {
	if t.processor != nil {
		err := t.processor.Close()
		t.processor = nil
		if err != nil {
			return t.wrap(err)
		}
	}
	for _, s := range t.cfg.Stores {
		s.Abort()
	}
	t.room.spill.Clear()
	t.room.err = nil
	t.dirty, t.streamTime, t.isolated, t.again = false, t.settled, isolated{}, 0
	t.latest, t.last.Offset, t.blocked, t.calls.pending = t.settledLatest, -1, 0, nil
	for i := range t.queues {
		q := &t.queues[i]
		q.empty(t.cfg.WallTime())
		q.next, q.epoch, q.caughtUp = q.begin, -1, false
		q.restore()
		t.dirty = t.dirty || q.reads && (q.committed < 0 || t.cfg.Drain)
		q.postponed = 0
	}
	t.WriteTo(outputs)
	return t.Start(isolating)
}

// Pending returns the approximate number of results that wait for the next flush.
func (t *Task) Pending() int { return t.processor.Pending() }

// LimitFlush makes Process return when this many results wait for a flush, because the operators behind the stores are
// slow. 0 means no limit.
func (t *Task) LimitFlush(results int) { t.flushLimit = results }

// Full reports whether the number of waiting results has reached the limit of LimitFlush.
func (t *Task) Full() bool { return t.flushLimit > 0 && t.processor.Pending() >= t.flushLimit }

// Close closes the operators and stores. It discards uncommitted changes.
func (t *Task) Close() error {
	t.room.spill.Clear()
	var failed []error
	if t.processor != nil {
		failed = append(failed, t.processor.Close())
		t.processor = nil
	}
	for _, s := range t.cfg.Stores {
		failed = append(failed, s.Close())
	}
	if err := errors.Join(failed...); err != nil {
		return fmt.Errorf("task %s: close: %w", t.cfg.ID, err)
	}
	return nil
}

// wrap adds the name of the task to an error.
func (t *Task) wrap(err error) error {
	return fmt.Errorf("task %s: %w", t.cfg.ID, err)
}
