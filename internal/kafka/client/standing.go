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
	// Appended holds the [LogEnd] of the partitions for which it was requested.
	Appended map[Partition]int64
}

// EndKind selects one of a partition's end offsets. Its value is the replica ID in a ListOffsets request.
type EndKind int32

const (
	// HighWatermark is the end of the records that all in-sync replicas have.
	HighWatermark EndKind = -1
	// LogEnd also includes the records that followers have yet to copy. Nobody can read those, and they are lost if the leader
	// fails. Kafka returns it for any other ID than -1, but gives -2 and -3 further meanings. Servers that ignore the ID, like
	// Leat 0.2, return the high watermark.
	LogEnd EndKind = -4
)

// Standing reads a group's committed offsets, and then the end offsets of the wanted partitions. Every record written
// together with the committed offsets is guaranteed to be below those end offsets.
//
// Ordering the two requests isn't enough. A broker that was suspended or cut off may still believe it is the leader,
// and report an end offset from before the commit. The caller would wrongly conclude that it has read everything. So
// the leaders and their epochs are taken from the broker that just returned the offsets, which must be part of the
// working cluster. A deposed leader rejects requests with a newer epoch.
//
// appendedOf selects the topics for [Standing.Appended], which cost another request to each leader.
func (c *Client) Standing(ctx context.Context, group string, topics []string, wanted func(topic string, p PartitionState) bool, appendedOf ...string) (s Standing, err error) {
	if err := c.patience().retry(ctx, func() error {
		s, err = c.standingOnce(ctx, group, topics, wanted, appendedOf...)
		return known(c.closedOr(err))
	}); err != nil {
		return Standing{}, fmt.Errorf("client: offsets of group %q and the ends of its topics: %w", group, err)
	}
	return s, nil
}

func (c *Client) standingOnce(ctx context.Context, group string, names []string, wanted func(string, PartitionState) bool, appendedOf ...string) (s Standing, err error) {
	answer := kgoOf(c.kgo).RequestSharded(ctx, offsetsRequest(group, nil, nil))[0] // one group, so exactly one shard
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
	// Read the log ends first, so that healthy followers have time to copy those records before the high watermarks are read.
	s.Appended, err = c.EndOffsets(ctx, LogEnd, s.Topics, func(topic string, p PartitionState) bool {
		return slices.Contains(appendedOf, topic) && wanted(topic, p)
	})
	if err == nil {
		s.Ends, err = c.EndOffsets(ctx, HighWatermark, s.Topics, wanted)
	}
	return s, err
}

// EndOffsets returns the end offsets of the wanted partitions. It asks the leaders that topics names, all at once, and
// doesn't retry, so it fails if a leader has changed. On error, it returns a partial result.
func (c *Client) EndOffsets(ctx context.Context, kind EndKind, topics map[string]*Topic, wanted func(string, PartitionState) bool) (map[Partition]int64, error) {
	byLeader := map[int32][]Partition{}
	for name, topic := range topics {
		for i, p := range topic.Partitions {
			if !wanted(name, p) {
				continue
			} else if p.Leader < 0 {
				return nil, fmt.Errorf("partition %s-%d: %w", name, i, kerr.LeaderNotAvailable)
			}
			byLeader[p.Leader] = append(byLeader[p.Leader], Partition{name, int32(i)})
		}
	}
	var (
		ends   = map[Partition]int64{}
		mu     sync.Mutex
		asking errgroup.Group
	)
	for leader, partitions := range byLeader {
		asking.Go(func() error {
			req := listRequest(partitions, LatestOffset, topics)
			req.ReplicaID = int32(kind)
			listed, err := c.listOffsetsOnce(ctx, c.Broker(leader), req)
			mu.Lock()
			defer mu.Unlock()
			maps.Copy(ends, listed)
			return err
		})
	}
	return ends, asking.Wait()
}
