//go:build linux

package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// stableEnds waits until the topics have no open transaction, and returns the ends of their partitions.
func (c *cluster) stableEnds(partitions map[string]int32) (map[topicPartition]int64, error) {
	ends := map[topicPartition]int64{}
	_, err := await(time.Minute, func(ctx context.Context) error {
		last, err := c.admin.ListEndOffsets(ctx, sortedKeys(partitions)...)
		if err != nil {
			return err
		}
		stable, err := c.admin.ListCommittedOffsets(ctx, sortedKeys(partitions)...)
		if err != nil {
			return err
		}
		for topic, count := range partitions {
			for p := range count {
				end, ok := last.Lookup(topic, p)
				committed, also := stable.Lookup(topic, p)
				if !ok || !also || end.Err != nil || committed.Err != nil || end.Offset != committed.Offset {
					return fmt.Errorf("%s-%d: the last stable offset is %v, the end %v", topic, p, committed, end)
				}
				ends[topicPartition{topic, p}] = end.Offset
			}
		}
		return nil
	})
	return ends, err
}

// read reads all partitions up to their ends.
func (c *cluster) read(ends map[topicPartition]int64, isolation kgo.IsolationLevel) (contents, error) {
	return c.readFrom(nil, ends, isolation)
}

// readFrom reads all partitions from their offsets in starts, or else from offset 0, up to their ends.
func (c *cluster) readFrom(starts, ends map[topicPartition]int64, isolation kgo.IsolationLevel) (contents, error) {
	from := map[string]map[int32]kgo.Offset{}
	missing := map[topicPartition]bool{}
	for p, end := range ends {
		if from[p.topic] == nil {
			from[p.topic] = map[int32]kgo.Offset{}
		}
		start := max(starts[p], 0) // a group without a commit has offset -1
		from[p.topic][p.partition] = kgo.NewOffset().At(start)
		missing[p] = end > start
	}
	client, err := kgo.NewClient(append(clientOptions(c.addresses()), kgo.ConsumePartitions(from), kgo.FetchIsolationLevel(isolation),
		kgo.KeepControlRecords(), kgo.FetchMaxWait(100*time.Millisecond))...)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), healing)
	defer cancel()
	log := contents{}
	for slices.Contains(slices.Collect(maps.Values(missing)), true) {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			return nil, fmt.Errorf("cannot read all partitions within %v: the ends of %v are missing", healing, missing)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			p := topicPartition{r.Topic, r.Partition}
			if r.Offset+1 >= ends[p] {
				missing[p] = false
			}
			if !r.Attrs.IsControl() && r.Offset < ends[p] {
				log[p] = append(log[p], entry{r.Offset, string(r.Key), string(r.Value), r.Timestamp.UnixMilli()})
			}
		})
	}
	return log, nil
}

// without returns the contents without some topics.
func (c contents) without(topics ...string) contents {
	rest := maps.Clone(c)
	maps.DeleteFunc(rest, func(p topicPartition, _ []entry) bool { return slices.Contains(topics, p.topic) })
	return rest
}

// withoutProbes filters out the probe records that the harness itself wrote.
func withoutProbes(log contents) contents {
	rest := contents{}
	for p, list := range log {
		rest[p] = slices.DeleteFunc(slices.Clone(list), func(e entry) bool { return e.value == probeValue })
	}
	return rest
}
