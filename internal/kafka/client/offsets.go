package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Special timestamps for [Client.ListOffsets].
const (
	// LatestOffset stands for the offset after the last record.
	LatestOffset int64 = -1
	// EarliestOffset stands for the offset of the oldest record.
	EarliestOffset int64 = -2
)

// ListOffsets returns, for each partition, the offset of the first record whose timestamp is >= at, or -1 if there is
// none. at is a time in Unix milliseconds, [LatestOffset] or [EarliestOffset]. If committed is true, the latest
// offset is the last stable offset. ListOffsets retries while leaders are unreachable. On error, it returns a partial
// result.
func (c *Client) ListOffsets(ctx context.Context, partitions []Partition, at int64, committed bool) (map[Partition]int64, error) {
	offsets := make(map[Partition]int64, len(partitions))
	todo := slices.Clone(partitions)
	for p := c.patience(); len(todo) > 0; {
		req := listRequest(todo, at, nil)
		if committed {
			req.IsolationLevel = 1
		}
		listed, err := c.listOffsetsOnce(ctx, c.kgo, req)
		maps.Copy(offsets, listed)
		todo = slices.DeleteFunc(todo, func(p Partition) bool { _, done := listed[p]; return done })
		if err == nil || len(todo) == 0 {
			break
		}
		if errors.Is(err, kerr.LeaderNotAvailable) { // find out whether the leader moved or the topic is gone
			if topics, metaErr := c.topics(ctx, false, []string{todo[0].Topic}); metaErr == nil && topics[todo[0].Topic] == nil {
				err = fmt.Errorf("partition %s: %w", todo[0], ErrUnknownTopic)
			}
		}
		if err := p.again(ctx, err); err != nil {
			return offsets, fmt.Errorf("client: list offsets: %w", err)
		}
	}
	return offsets, nil
}

// Bounds returns the partitions' start and end offsets. If committed is true, the end is the last stable offset.
func (c *Client) Bounds(ctx context.Context, partitions []Partition, committed bool) (starts, ends map[Partition]int64, err error) {
	if starts, err = c.ListOffsets(ctx, partitions, EarliestOffset, false); err == nil {
		ends, err = c.ListOffsets(ctx, partitions, LatestOffset, committed)
	}
	return starts, ends, err
}

// listRequest returns a request for the partitions' offsets at a time. If topics has a partition's metadata, only the
// leader with that epoch will answer.
func listRequest(partitions []Partition, at int64, topics map[string]*Topic) *kmsg.ListOffsetsRequest {
	req := kmsg.NewPtrListOffsetsRequest()
	for _, topic := range byTopic(slices.Values(partitions)) {
		t := kmsg.NewListOffsetsRequestTopic()
		t.Topic = topic.Topic
		for _, partition := range topic.Partitions {
			p := kmsg.NewListOffsetsRequestTopicPartition()
			p.Partition = partition
			p.Timestamp = at
			if metadata := topics[t.Topic]; metadata != nil {
				p.CurrentLeaderEpoch = metadata.Partitions[partition].LeaderEpoch
			}
			t.Partitions = append(t.Partitions, p)
		}
		req.Topics = append(req.Topics, t)
	}
	return req
}

// listOffsetsOnce sends one request. It returns the offsets that were listed, and the first error. If a leader has moved
// or a topic is gone, that error is kerr.LeaderNotAvailable.
func (c *Client) listOffsetsOnce(ctx context.Context, to kmsg.Requestor, req *kmsg.ListOffsetsRequest) (offsets map[Partition]int64, first error) {
	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return nil, known(c.closedOr(err))
	}
	offsets = map[Partition]int64{}
	for _, topic := range resp.Topics {
		for _, rp := range topic.Partitions {
			p := Partition{topic.Topic, rp.Partition}
			err := codeError(rp.ErrorCode)
			if staleMetadata(rp.ErrorCode) {
				err = kerr.LeaderNotAvailable
			}
			if err == nil {
				offsets[p] = rp.Offset
			} else if first == nil {
				first = fmt.Errorf("partition %s: %w", p, err)
			}
		}
	}
	return offsets, first
}

// ListOffset looks up one partition's offset by timestamp. See [Client.ListOffsets].
func (c *Client) ListOffset(ctx context.Context, p Partition, at int64) (int64, error) {
	offsets, err := c.ListOffsets(ctx, []Partition{p}, at, false)
	return offsets[p], err
}
