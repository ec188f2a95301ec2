package program

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/stream/internal/pause"
)

// finish waits until the app has processed the present input, and the provisional results of its open windows.
func (r *Running) finish(ctx context.Context) error {
	if err := r.AwaitReady(ctx); err != nil {
		return err
	}
	if err := r.awaitProcessed(ctx); err != nil {
		return err
	}
	if err := r.App.EmitOpenWindows(); err != nil {
		return err
	}
	return r.awaitProcessed(ctx)
}

// awaitProcessed waits until the app has processed the records that its input topics have now, and has written the results.
//
// It works in rounds. Each one looks up the ends of all topics that the app reads, and waits until it has committed them.
// Then the results of these records are before the ends of the next round. If the ends have not moved, nothing is left.
// If other programs keep writing to the input, they always move. Then the wait ends after enough rounds for a record to
// pass each sub-topology twice, as in a foreign-key join, and a sink.
func (r *Running) awaitProcessed(ctx context.Context) error {
	topics, inputs := r.readTopics()
	partitions, err := r.partitions(ctx, topics...)
	for err == nil && partitions == nil { // a broker does not know a new topic yet
		if err = sleep(ctx); err == nil {
			partitions, err = r.partitions(ctx, topics...)
		}
	}
	if err != nil {
		return err
	}
	var last map[client.Partition]int64
	for roundsWithInput := 0; roundsWithInput <= 2*len(r.plan.SubTopologies)+1; {
		ends, err := r.client.ListOffsets(ctx, partitions, client.LatestOffset, false)
		if err != nil || maps.Equal(ends, last) {
			return err
		}
		for p, end := range ends {
			if inputs[p.Topic] && end != last[p] {
				roundsWithInput++
				break
			}
		}
		if err := r.awaitCommitted(ctx, partitions, ends); err != nil {
			return err
		}
		last = ends
	}
	return nil
}

// readTopics returns the topics that tasks and sinks read, and those of them that only other programs write.
func (r *Running) readTopics() (topics []string, inputs map[string]bool) {
	inputs = make(map[string]bool)
	for _, s := range r.plan.SubTopologies {
		for _, source := range s.Sources {
			name := source.FullName(r.Config.AppID)
			topics, inputs[name] = append(topics, name), true
		}
	}
	for _, s := range r.plan.SubTopologies {
		for _, sink := range s.Sinks {
			delete(inputs, sink.FullName(r.Config.AppID))
			if sink.Target != nil {
				topics = append(topics, sink.FullName(r.Config.AppID))
			}
		}
	}
	return topics, inputs
}

// awaitCommitted waits until the app has committed the records before the ends, and the results of their asynchronous calls.
func (r *Running) awaitCommitted(ctx context.Context, partitions []client.Partition, ends map[client.Partition]int64) error {
	var reached int64 // the wall time at which the records had arrived in their tasks
	for {
		left, oldestCall, err := r.unprocessed(ctx, partitions, ends)
		if err != nil {
			return err
		}
		if left == 0 && reached == 0 {
			reached = time.Now().UnixMilli()
		}
		if left == 0 && (oldestCall == 0 || oldestCall > reached) {
			return nil
		}
		if err := sleep(ctx); err != nil {
			return err
		}
	}
}

// unprocessed returns the number of offsets before the ends that the app has to process, and the wall time since which the
// oldest record waits for a call, or 0.
func (r *Running) unprocessed(ctx context.Context, partitions []client.Partition, ends map[client.Partition]int64) (left, oldestCall int64, err error) {
	committed, err := r.client.CommittedSoFar(ctx, r.Config.AppID, partitions)
	if err != nil {
		return 0, 0, err
	}
	starts, err := r.client.ListOffsets(ctx, partitions, client.EarliestOffset, false)
	if err != nil {
		return 0, 0, err
	}
	from := func(p client.Partition) int64 { return max(starts[p], committed[p].Offset) }
	for _, p := range partitions {
		left += max(0, ends[p]-from(p))
		if calling := plan.ParseCommitMetadata(committed[p].Metadata).UnfinishedSince(p.Partition); calling != 0 && (oldestCall == 0 || calling < oldestCall) {
			oldestCall = calling
		}
	}
	// The offsets can belong to transactions without records for the app.
	for _, p := range partitions {
		err := r.client.ReadRange(ctx, p, from(p), ends[p], true, func(*record.Record) error { return errUnprocessed })
		if damage, ok := errors.AsType[*client.UnreadableError](err); ok {
			err = r.judge(ctx, damage)
		}
		if errors.Is(err, errUnprocessed) {
			return left, oldestCall, nil
		}
		if err != nil {
			return 0, 0, err
		}
	}
	return 0, oldestCall, nil
}

// judge returns errUnprocessed for a batch that the app is going to skip. At any other, the app would never reach the end.
func (r *Running) judge(ctx context.Context, damage *client.UnreadableError) error {
	skips, err := plantopic.ReadSkips(ctx, r.client, r.Config.AppID)
	if skips.Allow(damage) {
		return errUnprocessed
	}
	return errors.Join(plantopic.ExplainDamage(r.Config.AppID, damage), err)
}

// sleep waits between two looks at the cluster.
func sleep(ctx context.Context) error {
	pause.For(ctx, 50*time.Millisecond)
	return ctx.Err()
}

// errUnprocessed means that there is a record that the app has not processed.
var errUnprocessed = errors.New("there are more records")

// partitions returns the partitions of topics in order, or nil if a topic does not exist yet.
func (r *Running) partitions(ctx context.Context, names ...string) ([]client.Partition, error) {
	topics, err := r.client.Topics(ctx, names...)
	if err != nil {
		return nil, err
	}
	var partitions []client.Partition
	for _, name := range names {
		t := topics[name]
		if t == nil {
			return nil, nil
		}
		for i := range t.Partitions {
			partitions = append(partitions, client.Partition{Topic: name, Partition: int32(i)})
		}
	}
	return partitions, nil
}
