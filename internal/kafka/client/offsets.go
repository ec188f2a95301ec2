package client

import (
	"context"
	"fmt"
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
	todo := partitions
	for p := c.patience(); len(todo) > 0; {
		failed, err := c.listOffsetsOnce(ctx, todo, at, committed, offsets)
		if err == nil {
			break
		}
		if err := p.again(ctx, err); err != nil {
			return offsets, fmt.Errorf("client: list offsets of %s: %w", failed[0], err)
		}
		todo = failed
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

// listOffsetsOnce sends one request and stores the results in offsets. It returns the partitions that failed and the
// first error.
func (c *Client) listOffsetsOnce(ctx context.Context, partitions []Partition, at int64, committed bool, offsets map[Partition]int64) ([]Partition, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	if committed {
		req.IsolationLevel = 1
	}
	for _, topic := range byTopic(slices.Values(partitions)) {
		t := kmsg.NewListOffsetsRequestTopic()
		t.Topic = topic.Topic
		for _, partition := range topic.Partitions {
			p := kmsg.NewListOffsetsRequestTopicPartition()
			p.Partition = partition
			p.Timestamp = at
			t.Partitions = append(t.Partitions, p)
		}
		req.Topics = append(req.Topics, t)
	}
	resp, err := req.RequestWith(ctx, c.kgo)
	if err != nil {
		return partitions, known(c.closedOr(err))
	}
	var failed []Partition
	var first error
	for i := range resp.Topics {
		for j := range resp.Topics[i].Partitions {
			rp := &resp.Topics[i].Partitions[j]
			p := Partition{resp.Topics[i].Topic, rp.Partition}
			err := codeError(rp.ErrorCode)
			if err == nil {
				offsets[p] = rp.Offset
				continue
			}
			if first == nil && staleMetadata(rp.ErrorCode) { // find out whether the leader moved or the topic is gone
				err = kerr.LeaderNotAvailable
				if topics, metaErr := c.topics(ctx, false, []string{p.Topic}); metaErr == nil && topics[p.Topic] == nil {
					err = ErrUnknownTopic
				}
			}
			if first == nil {
				first = err
			}
			failed = append(failed, p)
		}
	}
	return failed, first
}

// ListOffset looks up one partition's offset by timestamp. See [Client.ListOffsets].
func (c *Client) ListOffset(ctx context.Context, p Partition, at int64) (int64, error) {
	offsets, err := c.ListOffsets(ctx, []Partition{p}, at, false)
	if err != nil {
		return 0, err
	}
	return offsets[p], nil
}
