package query

import (
	"context"
	"fmt"

	"github.com/leatlog/leat/internal/kafka/client"
)

// Route says which partitions a request reads. During a rescale, the version that answers has a different number of
// partitions than the asking process, so the service chooses the partitions as late as it can.
type Route int

// The routes.
const (
	// ToPartition reads Task.Partition, which only has a meaning with this process's partition count.
	ToPartition Route = iota
	// ByKey reads the partition that Kafka's default partitioner chooses for Key.
	ByKey
	// ToAll reads every partition.
	ToAll
)

// errRescaled means that a request's partitions must be chosen again.
var errRescaled = fmt.Errorf("%w: the store has been rescaled", errStartOver)

// choosePartitions returns the partitions that a request reads in the version that answers now, and sets req.partitionCount.
func (q *Service) choosePartitions(ctx context.Context, req *Request) (partitions []int32, err error) {
	req.partitionCount = q.counts[req.Task.SubTopology]
	if q.IsSuperseded() || q.cfg.Deployer.IsRescaling() {
		serving, err := Retry(ctx, func() (*generation, error) { return q.servingGeneration(ctx) })
		if err != nil {
			return nil, err
		}
		if store, isReadable := serving.readable[req.Store]; isReadable {
			req.partitionCount = store.Partitions
		}
	}
	switch req.Route {
	case ToPartition:
		return []int32{req.Task.Partition}, nil
	case ByKey:
		return []int32{client.PartitionOf(req.Key, req.partitionCount)}, nil
	}
	for p := range req.partitionCount {
		partitions = append(partitions, p)
	}
	return partitions, nil
}

// addressTo fixes the partition of one attempt, given the store's partition count in the version that will answer.
func (req *Request) addressTo(count int32) error {
	switch {
	case req.partitionCount != 0 && req.partitionCount != count:
		return errRescaled
	case req.Route == ByKey:
		req.Task.Partition = client.PartitionOf(req.Key, count)
	case req.Task.Partition >= count:
		return fmt.Errorf("%w: store %q has %d partitions and no partition %d", ErrNoStore, req.Store, count, req.Task.Partition)
	}
	return nil
}
