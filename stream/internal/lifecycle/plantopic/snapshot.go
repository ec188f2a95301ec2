package plantopic

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/progress"
)

// Query says which offsets a snapshot needs besides the committed ones. Each kind costs a request to each leader.
type Query struct {
	// Ends lists the topics whose end offsets are needed. Lag lists the topics whose lag is needed.
	Ends, Lag []string
	// Appended lists those of Ends for which [progress.Snapshot.Appended] is needed.
	Appended []string
	// SkipOffline leaves the offsets of partitions without a leader unknown, instead of waiting for one.
	SkipOffline bool
	// SkipUnreadable treats unreadable checkpoints as empty instead of failing. Only the offsets are then reliable.
	SkipUnreadable bool
}

func (q Query) topics() []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(q.Ends, q.Lag))))
}

func (q Query) standing(ctx context.Context, c *client.Client, app string) (client.Standing, error) {
	return c.Standing(ctx, app, q.topics(), func(topic string, p client.PartitionState) bool {
		return slices.Contains(q.Ends, topic) && (p.Leader >= 0 || !q.SkipOffline)
	}, q.Appended...)
}

// ReadSnapshot reads all of an app's committed offsets, followed by the offsets that q asks for.
func ReadSnapshot(ctx context.Context, c *client.Client, app string, q Query, now func() time.Time) (*progress.Snapshot, error) {
	began := now()
	if len(q.topics()) == 0 {
		return progress.NewSnapshot(began.UnixMilli()), nil
	}
	standing, err := q.standing(ctx, c, app)
	if err != nil {
		return nil, err
	}
	return reading{standing, began, SalvageOffsets(standing.Committed)}.snapshot(ctx, c, app, q, now)
}

// reading has the offsets for a snapshot. committed is the decoded form of Committed.
type reading struct {
	client.Standing
	began     time.Time
	committed Offsets
}

// snapshot reads the further offsets that the lag needs, and builds the snapshot.
func (r reading) snapshot(ctx context.Context, c *client.Client, app string, q Query, now func() time.Time) (*progress.Snapshot, error) {
	s := progress.NewSnapshot(r.began.UnixMilli())
	s.Metadata = r.Topics
	s.Appended = r.Appended
	committed := r.committed
	if err := committed.Refusal(app); err != nil && !q.SkipUnreadable {
		return nil, err
	}
	partitionsOf := func(wanted []string) (partitions []client.Partition) {
		for name, t := range r.Topics {
			if slices.Contains(wanted, name) {
				partitions = append(partitions, t.All()...)
			}
		}
		return slices.DeleteFunc(partitions, func(p client.Partition) bool {
			return q.SkipOffline && r.Topics[p.Topic].Partitions[p.Partition].Leader < 0
		})
	}
	starts, err := BeginsAt(ctx, c, app, slices.DeleteFunc(partitionsOf(q.Lag), func(p client.Partition) bool {
		_, known := committed[p]
		return known
	}))
	if err != nil {
		return nil, err
	}
	stable, err := r.stableOffsets(ctx, c, partitionsOf(q.Lag))
	if err != nil {
		return nil, err
	}
	counts := map[string]int32{}
	for p := range committed { // include topics outside the query, because their checkpoints show which stores hold records
		counts[p.Topic] = max(counts[p.Topic], p.Partition+1)
	}
	for name, t := range r.Topics {
		s.IDs[name] = t.ID
		counts[name] = int32(len(t.Partitions))
	}
	for name, count := range counts {
		s.Topics[name] = make([]progress.Partition, 0, count)
		for n := range count {
			p := client.Partition{Topic: name, Partition: n}
			added := s.Add(name, committed[p].Offset, committed.Checkpoint(p), offsetOrUnknown(r.Ends, p))
			_, claimed := committed[p]
			added.Start = starts[p]
			added.Stable = offsetOrUnknown(stable, p)
			added.Unclaimed = !claimed
		}
	}
	s.Ended = now().UnixMilli()
	return s, nil
}

// stableOffsets returns the last stable offsets of some partitions. A task can't read past an open transaction, so a partition
// that is committed up to its end needs no request.
func (r reading) stableOffsets(ctx context.Context, c *client.Client, partitions []client.Partition) (map[client.Partition]int64, error) {
	stable := make(map[client.Partition]int64, len(partitions))
	var behind []client.Partition
	for _, p := range partitions {
		if end, known := r.Ends[p]; known && r.committed[p].Offset == end {
			stable[p] = end
		} else {
			behind = append(behind, p)
		}
	}
	listed, err := c.ListOffsets(ctx, behind, client.LatestOffset, true)
	maps.Copy(stable, listed)
	return stable, err
}

// Probe reads only the ends of the leaders' logs, which also show records that aren't replicated yet. If neither they nor
// their leaders have changed since the earlier snapshot, it returns a copy of that snapshot with the current time. Otherwise
// it returns nil.
func Probe(ctx context.Context, c *client.Client, earlier *progress.Snapshot, topics []string, now func() time.Time) (*progress.Snapshot, error) {
	s := *earlier
	s.Began = now().UnixMilli()
	ends, err := c.EndOffsets(ctx, client.LogEnd, s.Metadata, func(topic string, _ client.PartitionState) bool { return slices.Contains(topics, topic) })
	moved := func(p client.Partition) bool { return ends[p] != s.Topics[p.Topic][p.Partition].End }
	if err != nil || slices.ContainsFunc(slices.Collect(maps.Keys(ends)), moved) {
		return nil, err
	}
	s.Ended = now().UnixMilli()
	return &s, nil
}

func offsetOrUnknown(offsets map[client.Partition]int64, p client.Partition) int64 {
	if offset, known := offsets[p]; known {
		return offset
	}
	return progress.Unknown
}

var errFound = errors.New("there is a record")

// Inspect reads the topics beyond their committed offsets to see whether only transaction markers remain. It returns
// a copy of the snapshot with the findings. It stops at the first record or error. The copy is still valid in that
// case, because uninspected offsets count as records.
func Inspect(ctx context.Context, c *client.Client, s *progress.Snapshot, topics ...string) (*progress.Snapshot, error) {
	var unread []client.Partition
	for _, topic := range topics {
		for i, p := range s.Topics[topic] {
			if p.Behind(p.End) {
				unread = append(unread, client.Partition{Topic: topic, Partition: int32(i)})
			}
		}
	}
	starts, err := c.ListOffsets(ctx, unread, client.EarliestOffset, false)
	inspected := s.Edit(topics, func(topic string, i int, p *progress.Partition) {
		if err != nil || !p.Behind(p.End) {
			return
		}
		at := client.Partition{Topic: topic, Partition: int32(i)}
		p.Start = starts[at]
		if err = c.ReadRange(ctx, at, max(p.Start, p.Committed), p.End, true, func(*plan.Record) error { return errFound }); err == nil {
			p.Unread = progress.OnlyMarkers
		}
	})
	if errors.Is(err, errFound) {
		err = nil
	}
	return inspected, err
}
