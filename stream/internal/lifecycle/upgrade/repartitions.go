package upgrade

import (
	"context"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// Today's tasks can't read the old records in a repartition topic as they are. 5b39a483 wrote markers among them, which would be
// taken for data. The earlier releases wrote no stamps, so an ordered task would sort their records by timestamp, and could swap
// two changes to one row. The unread records are therefore appended again, with stamps, and the app continues at those copies.

// repartitionWork describes an old repartition topic.
type repartitionWork struct {
	Topic string `json:"topic"`
	// Skip is set if the records serve only stores that aren't converted.
	Skip bool `json:"skip,omitempty"`
	// Upstream lists the topics whose records lead to those in Topic.
	Upstream []string `json:"upstream,omitempty"`
}

// The first bytes of the header [plan.HeaderTime] in the markers of 5b39a483. The watermark records of 656e61fb have the second.
const markerKind, busyMarkerKind = 2, 3

// timeHeader returns the value of a record's [plan.HeaderTime], or nil.
func timeHeader(r *plan.Record) []byte {
	if rest := plan.WithoutStamp(r.Headers); len(rest) < len(r.Headers) {
		return r.Headers[len(rest)].Value
	}
	return nil
}

// eachUnread passes the records in a partition that the old release hasn't processed to each.
func (old *oldPosition) eachUnread(ctx context.Context, c *client.Client, p client.Partition, each func(*plan.Record) error) error {
	note, err := old.at(p).note()
	if err != nil {
		return err
	}
	return old.eachUnprocessed(ctx, c, p, checkpoint.Input{Sorter: note.RepartitionSorter()}, each)
}

// eachUnprocessed passes the records from a partition's committed offset on to each, except for markers and for those that the
// task's sorter had released.
func (old *oldPosition) eachUnprocessed(ctx context.Context, c *client.Client, p client.Partition, input checkpoint.Input, each func(*plan.Record) error) error {
	return old.read(ctx, c, p, old.at(p).Offset, func(r *plan.Record) error {
		header := timeHeader(r)
		isMarker := len(header) > 0 && (header[0] == markerKind || header[0] == busyMarkerKind)
		if isMarker || input.Processed(checkpoint.SortKey{Turn: plan.StampOf(r).Turn, Offset: r.Offset}) {
			return nil
		}
		return each(r)
	})
}

// partitions returns the partitions that a topic had.
func (old *oldPosition) partitions(topic string) (all []client.Partition) {
	for number := range old.Ends[topic] {
		all = append(all, client.Partition{Topic: topic, Partition: int32(number)})
	}
	return all
}

func (c *conversion) copyRepartitions(ctx context.Context) error {
	timestamps := map[client.Partition][]int64{}
	var all []client.Partition
	for _, t := range c.Repartitions {
		all = append(all, c.Old.partitions(t.Topic)...)
	}
	for _, p := range all {
		err := c.Old.eachUnread(ctx, c.Client, p, func(r *plan.Record) error {
			timestamps[p] = append(timestamps[p], r.Timestamp)
			return nil
		})
		if err != nil {
			return err
		}
	}
	var err error
	c.resumeAt, err = c.Client.ListOffsets(ctx, all, client.LatestOffset, false) // which skips the copies of earlier attempts
	if err != nil {
		return err
	}
	for _, t := range slices.DeleteFunc(slices.Clone(c.Repartitions), func(t repartitionWork) bool { return t.Skip }) {
		limit, err := c.Old.timeLimit(t, timestamps)
		if err != nil {
			return err
		}
		for _, p := range c.Old.partitions(t.Topic) {
			if err := c.copyUnread(ctx, p, turnTimes(timestamps[p], limit)); err != nil {
				return err
			}
		}
	}
	return nil
}

// timeLimit returns a time before the turns of all records that today's tasks will write to a topic. Those come from unread
// input, whose partition times begin at the old stream times, or from the unread records in an earlier repartition topic.
func (old *oldPosition) timeLimit(t repartitionWork, unread map[client.Partition][]int64) (int64, error) {
	limit := int64(math.MaxInt64)
	for _, o := range old.Commits {
		note, err := o.note()
		if err != nil {
			return 0, err
		}
		if time := note.Common.Task.StreamTime; time >= 0 && slices.Contains(t.Upstream, o.Topic) {
			limit = min(limit, time)
		}
	}
	for p, timestamps := range unread {
		if slices.Contains(t.Upstream, p.Topic) {
			limit = min(limit, slices.Min(timestamps))
		}
	}
	// Suppose that a leads to b, and that both limits come from the stream time 100. The results of a's copies must still follow b's copies.
	// b has more topics upstream, so its copies get 98 where those of a get 99.
	return limit - int64(len(t.Upstream)), nil
}

// turnTimes returns the latest times that keep records in their order, and exceed neither their timestamps nor a limit. For the
// timestamps 10, 50, 30, 90 and the limit 60, they are 10, 30, 30, 60.
func turnTimes(timestamps []int64, limit int64) []int64 {
	times := make([]int64, len(timestamps))
	for i, timestamp := range slices.Backward(timestamps) {
		limit = min(limit, timestamp)
		times[i] = max(0, limit)
	}
	return times
}

// copyUnread appends a partition's unread records to it. times has a turn time for each, in case it lacks a stamp.
func (c *conversion) copyUnread(ctx context.Context, p client.Partition, times []int64) error {
	return c.Old.eachUnread(ctx, c.Client, p, func(r *plan.Record) error {
		copied := *r
		if timeHeader(r) == nil {
			stamp := plan.Stamp{Turn: plan.Turn{Time: times[0], Offset: r.Offset}, Origin: plan.Exempt}
			copied.Headers = append(slices.Clip(r.Headers), plan.Header{Key: plan.HeaderTime, Value: plan.AppendStamp(nil, &stamp, r.Timestamp)})
		}
		times = times[1:]
		return c.op.Out.Copy(ctx, p, &copied)
	})
}
