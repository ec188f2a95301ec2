package client

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
)

// Standing is a snapshot of a group's committed offsets and its topics' end offsets.
type Standing struct {
	// Committed holds all of the group's committed offsets, read without waiting for open transactions.
	Committed map[Partition]Offset
	// Topics holds the requested topics that exist. Ends holds the high watermarks of the selected partitions.
	Topics map[string]*Topic
	Ends   map[Partition]int64
}

// Standing reads a group's committed offsets, and then the end offsets of the wanted partitions. Every record written
// together with the committed offsets is guaranteed to be below those end offsets.
//
// Ordering the two requests isn't enough. A broker that was suspended or cut off may still believe it is the leader,
// and report an end offset from before the commit. The caller would wrongly conclude that it has read everything. So
// the leaders and their epochs are taken from the broker that just returned the offsets, which must be part of the
// working cluster. A deposed leader rejects requests with a newer epoch.
func (c *Client) Standing(ctx context.Context, group string, topics []string, wanted func(topic string, p PartitionState) bool) (s Standing, err error) {
	if err := c.patience().retry(ctx, func() error {
		s, err = c.standingOnce(ctx, group, topics, wanted)
		return known(c.closedOr(err))
	}); err != nil {
		return Standing{}, fmt.Errorf("client: offsets of group %q and the ends of its topics: %w", group, err)
	}
	return s, nil
}

func (c *Client) standingOnce(ctx context.Context, group string, names []string, wanted func(string, PartitionState) bool) (s Standing, err error) {
	req := kmsg.NewPtrOffsetFetchRequest()
	asked := kmsg.NewOffsetFetchRequestGroup()
	asked.Group = group
	req.Groups = append(req.Groups, asked)
	answer := kgoOf(c.kgo).RequestSharded(ctx, req)[0] // one group, so exactly one shard
	if answer.Err != nil {
		return s, answer.Err
	}
	s.Topics, err = c.topicsFrom(ctx, c.Broker(answer.Meta.NodeID), false, names)
	if err != nil {
		return s, err
	}
	s.Committed, err = c.committed(answer.Resp.(*kmsg.OffsetFetchResponse))
	if err != nil {
		return s, err
	}
	requests := map[int32]*kmsg.ListOffsetsRequest{} // by leader
	for _, name := range slices.Sorted(maps.Keys(s.Topics)) {
		for i, p := range s.Topics[name].Partitions {
			if !wanted(name, p) {
				continue
			} else if p.Leader < 0 {
				return s, fmt.Errorf("partition %s-%d: %w", name, i, kerr.LeaderNotAvailable)
			}
			if requests[p.Leader] == nil {
				requests[p.Leader] = kmsg.NewPtrListOffsetsRequest()
			}
			r := requests[p.Leader]
			partition := kmsg.NewListOffsetsRequestTopicPartition()
			if len(r.Topics) == 0 || r.Topics[len(r.Topics)-1].Topic != name {
				r.Topics = append(r.Topics, kmsg.ListOffsetsRequestTopic{Topic: name})
			}
			partition.Partition = int32(i)
			partition.Timestamp = LatestOffset
			partition.CurrentLeaderEpoch = p.LeaderEpoch
			r.Topics[len(r.Topics)-1].Partitions = append(r.Topics[len(r.Topics)-1].Partitions, partition)
		}
	}
	s.Ends, err = c.askLeaders(ctx, requests)
	return s, err
}

// askLeaders sends each request to its broker, all at once.
func (c *Client) askLeaders(ctx context.Context, requests map[int32]*kmsg.ListOffsetsRequest) (map[Partition]int64, error) {
	var (
		offsets = map[Partition]int64{}
		mu      sync.Mutex
		asking  errgroup.Group
	)
	for leader, req := range requests {
		asking.Go(func() error {
			resp, err := req.RequestWith(ctx, c.Broker(leader))
			if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			for _, topic := range resp.Topics {
				for _, p := range topic.Partitions {
					at := Partition{topic.Topic, p.Partition}
					err := codeError(p.ErrorCode)
					if staleMetadata(p.ErrorCode) { // make it retriable; if the topic is gone, the retry omits it
						err = kerr.LeaderNotAvailable
					}
					offsets[at] = p.Offset
					if err != nil {
						return fmt.Errorf("partition %s: %w", at, err)
					}
				}
			}
			return nil
		})
	}
	return offsets, asking.Wait()
}
