package program

import (
	"context"
	"errors"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
)

// finish waits until the app has processed all input, and the provisional results of its open windows.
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

// awaitProcessed waits until the app has processed all records of its topics and written the results.
//
// One look is enough if it takes the committed offsets first: the results of everything before them are in the topics, and a
// record that is not processed yet lies between a committed offset and an end.
func (r *Running) awaitProcessed(ctx context.Context) error {
	look := time.NewTicker(20 * time.Millisecond)
	defer look.Stop()
	for {
		if done, err := r.isProcessed(ctx); done || err != nil {
			return err
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (r *Running) isProcessed(ctx context.Context) (bool, error) {
	var names []string
	for _, s := range r.plan.SubTopologies {
		for _, source := range s.Sources {
			names = append(names, source.FullName(r.Config.AppID))
		}
		for _, sink := range s.Sinks {
			if sink.Target != nil {
				names = append(names, sink.FullName(r.Config.AppID))
			}
		}
	}
	partitions, err := r.partitions(ctx, names...)
	if err != nil || partitions == nil {
		return false, err
	}
	committed, err := r.client.CommittedOffsets(ctx, r.Config.AppID, partitions)
	if err != nil {
		return false, err
	}
	starts, err := r.client.ListOffsets(ctx, partitions, client.EarliestOffset, false)
	if err != nil {
		return false, err
	}
	ends, err := r.client.ListOffsets(ctx, partitions, client.LatestOffset, false)
	if err != nil {
		return false, err
	}
	for _, p := range partitions {
		from := starts[p]
		if offset, ok := committed[p]; ok {
			if plan.ParseNote(offset.Metadata).Calling != 0 {
				return false, nil
			}
			from = max(from, offset.Offset)
		}
		// The offsets between can belong to transactions without records for the app.
		err := r.client.ReadRange(ctx, p, from, ends[p], true, func(*record.Record) error { return errUnprocessed })
		if errors.Is(err, errUnprocessed) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
	}
	return true, nil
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
