package sim

import (
	"context"
	"hash/fnv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/changelog"
	"github.com/leatlog/leat/state/memory"
)

// streamTask runs the sub-topology that reads one partition. Its steps are those of the tasks of
// package stream: begin at the committed offset, restore the stores from their changelogs, process
// records, and apply committed writes to the stores.
type streamTask struct {
	process *streamProcess
	sub     *plan.SubTopology
	source  topicPartition
	at      int64 // the next offset, -1 for unknown
	dirty   bool  // something happened since the last commit

	restoring  []*storeRestore
	stores     map[string]*changelog.Logged
	streamTime int64
	processor  plan.Processor // nil before all stores are restored
}

// storeRestore restores a store up to the end that its changelog had when the task was opened.
type storeRestore struct {
	log      topicPartition
	engine   state.Engine
	restorer *changelog.Restorer
}

// turn executes the next step of the task.
func (t *streamTask) turn() {
	switch {
	case t.at < 0:
		t.begin()
	case t.processor == nil:
		t.restore()
	default:
		t.run()
	}
}

// begin gets the committed offset first and the ends of the changelogs second. Commits of the last
// owner after that are refused.
func (t *streamTask) begin() {
	x := t.process.client
	offsets := t.process.committedOffsets([]topicPartition{t.source})
	if offsets == nil {
		t.process.due = 0
		return
	}
	t.restoring, t.stores = nil, map[string]*changelog.Logged{}
	for _, spec := range t.sub.Stores {
		log := topicPartition{plan.ChangelogTopic(appName, spec.Name), t.source.partition}
		end, ok := x.end(log)
		if !ok {
			return
		}
		engine, err := memory.New().Open(context.Background(), "task", spec)
		if err != nil {
			x.c.fail("I7: %v", err)
			return
		}
		restorer, err := changelog.NewRestorer(spec, engine, changelog.Bounds{End: end})
		if err != nil {
			x.c.fail("I7: %v", err)
			return
		}
		t.restoring = append(t.restoring, &storeRestore{log, engine, restorer})
	}
	t.at = max(offsets[t.source], 0)
}

// end returns the end of what is committed by the replicas of a partition, in whatever transaction.
func (x *client) end(tp topicPartition) (int64, bool) {
	leader, ok := x.leader(tp)
	if !ok {
		return 0, false
	}
	r := kmsg.NewPtrListOffsetsRequest()
	r.SetVersion(7)
	q := kmsg.NewListOffsetsRequestTopicPartition()
	q.Partition, q.Timestamp, q.CurrentLeaderEpoch = tp.partition, -1, x.epochs[tp]
	r.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: tp.topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{q}}}
	response, err := x.ask(leader, r)
	if err != nil || response.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].ErrorCode != 0 {
		delete(x.leaders, tp)
		return 0, false
	}
	return response.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].Offset, true
}

// restore reads the changelogs. It waits for open transactions.
func (t *streamTask) restore() {
	x := t.process.client
	for i, store := range t.restoring {
		if !store.restorer.Done() {
			got := x.read(store.log, store.restorer.Next(), readCommitted)
			if got == nil || len(got.batches) == 0 {
				return
			}
			x.c.stats.ChangelogReads++
			t.must(store.restorer.Add(got.committed(), got.next(), -1))
			return
		}
		t.must(store.restorer.Finish())
		spec := t.sub.Stores[i]
		logged, err := changelog.New(changelog.Config{Spec: spec, Engine: store.engine, Append: func(key, value []byte, timestamp int64) error {
			t.process.outbox.append(store.log, timestamp, key, value)
			return nil
		}})
		t.must(err)
		t.stores[spec.Name] = logged
	}
	processor, err := t.sub.New(taskContext{t})
	t.must(err)
	t.processor = processor
	x.c.stats.TasksStarted++
	x.c.say("process %s runs the task of %v from %d", t.process.outbox.name, t.source, t.at)
}

// run processes the available records.
func (t *streamTask) run() {
	got := t.process.client.read(t.source, t.at, readCommitted)
	if got == nil || len(got.batches) == 0 {
		return
	}
	t.dirty = true
	if records := got.committed(); len(records) > 0 {
		_, err := t.processor.Process(0, records)
		t.must(err)
		t.must(t.processor.Punctuate())
		t.process.client.c.stats.RecordsProcessed += len(records)
	}
	t.at = got.next()
}

// committed applies committed writes to the stores.
func (t *streamTask) committed() {
	for _, spec := range t.sub.Stores {
		t.must(t.stores[spec.Name].Commit())
	}
	t.dirty = false
}

func (t *streamTask) must(err error) {
	if err != nil {
		t.process.client.c.fail("I7: task of %v: %v", t.source, err)
	}
}

// taskContext is the context of a task's operators.
type taskContext struct{ *streamTask }

var _ plan.Context = taskContext{}

// Task implements plan.Context.
func (t taskContext) Task() plan.TaskID {
	return plan.TaskID{SubTopology: t.sub.ID, Partition: t.source.partition}
}

// TopicName implements plan.Context.
func (t taskContext) TopicName(int) string { return t.source.topic }

// Store implements plan.Context.
func (t taskContext) Store(name string) state.Store { return t.stores[name] }

// Global implements plan.Context.
func (t taskContext) Global(topic string) state.Reader { panic("sim: no global table of " + topic) }

// Emit implements plan.Context.
func (t taskContext) Emit(sink int, r *plan.Record) error {
	t.process.outbox.append(topicPartition{t.sub.Sinks[sink].FullName(appName), keyPartition(r.Key)}, r.Timestamp, r.Key, r.Value)
	return nil
}

// Advance implements plan.Context.
func (t taskContext) Advance(_ int, timestamp int64) { t.streamTime = max(t.streamTime, timestamp) }

// StreamTime implements plan.Context.
func (t taskContext) StreamTime() int64 { return t.streamTime }

// Commits implements plan.Context. Only operators with a clock need it, and there are none here.
func (t taskContext) Commits() int64 { return 0 }

// Progress implements plan.Context. No operator here follows the clock.
func (taskContext) Progress() plan.Progress { return plan.Progress{} }

// WallTime implements plan.Context.
func (t taskContext) WallTime() int64 { return t.process.client.c.s.time().UnixMilli() }

// Dropped implements plan.Context.
func (t taskContext) Dropped(operator string, reason plan.DropReason, err error) {
	t.process.client.c.fail("I7: operator %s dropped a record: %s, %v", operator, reason, err)
}

// Changed implements plan.Context.
func (t taskContext) Changed() { t.dirty = true }

// CacheBytes implements plan.Context. The cache is small, so that it also overflows.
func (t taskContext) CacheBytes() int { return 256 }

// Interrupted implements plan.Context.
func (taskContext) Interrupted() bool { return false }

// Careful implements plan.Context.
func (taskContext) Careful() bool { return false }

// Attempts implements plan.Context.
func (taskContext) Attempts(bool) int { return 0 }

// RowSize implements plan.Context.
func (taskContext) RowSize(string, []byte) (size, limit int) { return 0, 0 }

// Warn implements plan.Context.
func (taskContext) Warn(string, error) {}

// Lost implements plan.Context.
func (taskContext) Lost(int, int64, int64, error) {}

// keyPartition distributes keys over the two partitions of each topic.
func keyPartition(key []byte) int32 {
	h := fnv.New32a()
	_, _ = h.Write(key)
	return int32(h.Sum32() % 2)
}
