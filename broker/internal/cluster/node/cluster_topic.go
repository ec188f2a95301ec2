package node

import (
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/log/partition"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/record"
)

// clusterTopic serves the committed entries of the metadata log as partition 0 of
// __cluster_metadata. The topic is read-only. Reads do not check leader epochs, because the
// committed entries are the same on all nodes.
type clusterTopic struct {
	node *Node

	mu      sync.Mutex
	last    uint64
	waiters map[uint64]partition.Waiter
}

var _ partition.Partition = (*clusterTopic)(nil)

func newClusterTopic(node *Node) *clusterTopic {
	return &clusterTopic{node: node, waiters: map[uint64]partition.Waiter{}}
}

// grown wakes all waiters. It is called when new entries have been committed.
func (c *clusterTopic) grown() {
	c.mu.Lock()
	waiters := c.waiters
	c.waiters = map[uint64]partition.Waiter{}
	c.mu.Unlock()
	for _, w := range waiters {
		w.Readable(1 << 30) // the size is unknown, so report enough bytes to wake any fetch
	}
}

func (c *clusterTopic) Leader() (id, epoch int32) { return c.node.Log.Published().Controller() }

func (c *clusterTopic) Append(_ []byte, _ int16, _ time.Time, tag int, sink partition.AppendSink) {
	sink.Appended(tag, kerr.InvalidTopicException, -1, -1, -1)
}

// TransactionState implements [partition.Partition]. There are no producers.
func (c *clusterTopic) TransactionState(int64, int16) storage.TransactionState {
	return storage.TransactionState{}
}

// Validate implements partition.Partition. It checks nothing, because Append will reject the batch anyway.
func (c *clusterTopic) Validate(record.Batch, *sync.Mutex) *kerr.Error { return nil }

// LeadsNewLog implements partition.Partition.
func (c *clusterTopic) LeadsNewLog() bool { return false }

// AppendVerified implements partition.Partition.
func (c *clusterTopic) AppendVerified(_ []byte, _ partition.Verification, acks int16, deadline time.Time, tag int, sink partition.AppendSink) bool {
	c.Append(nil, acks, deadline, tag, sink)
	return true
}

// Producers implements partition.Partition.
func (c *clusterTopic) Producers() ([]storage.Producer, *kerr.Error) { return nil, nil }

func (c *clusterTopic) Read(r partition.ReadRequest) partition.ReadResult {
	start, end := c.node.Quorum.Offsets()
	result := partition.ReadResult{HighWatermark: end, LastStableOffset: end, LogStart: start, Position: end, DivergingEpoch: -1}
	_, result.LeaderEpoch = c.Leader()
	slice, err := c.node.Quorum.Slice(r.Offset, min(int(r.MaxBytes), redactBytes), r.AtLeastOne)
	if err == nil {
		slice, err = redact(slice)
	}
	switch {
	case errors.Is(err, storage.ErrOffsetOutOfRange):
		return partition.ReadResult{Err: kerr.OffsetOutOfRange, Position: end, DivergingEpoch: -1}
	case err != nil:
		return partition.ReadResult{Err: kerr.KafkaStorageError, Position: end, DivergingEpoch: -1}
	}
	result.Slice = slice
	return result
}

// ReadFollower returns an error, because the quorum replicates this topic.
func (c *clusterTopic) ReadFollower(partition.ReadRequest, int32, int64) partition.ReadResult {
	return partition.ReadResult{Err: kerr.NotLeaderForPartition, DivergingEpoch: -1}
}

// WaitEnd is never called, because ReadFollower fails.
func (c *clusterTopic) WaitEnd(w partition.Waiter, _ int64, _ int32) (token uint64) {
	w.Interrupted()
	return 0
}

func (c *clusterTopic) Wait(w partition.Waiter, position int64, _ int32) (token uint64) {
	c.mu.Lock()
	_, end := c.node.Quorum.Offsets()
	if end == position {
		c.last++
		token = c.last
		c.waiters[token] = w
	}
	c.mu.Unlock()
	if token == 0 {
		w.Readable(1 << 30)
	}
	return token
}

func (c *clusterTopic) Unwait(token uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.waiters, token)
}

func (c *clusterTopic) ListOffset(timestamp int64, _ bool, _ int32) (partition.Listed, *kerr.Error) {
	start, end := c.node.Quorum.Offsets()
	_, epoch := c.Leader()
	switch timestamp {
	case -1:
		return partition.Listed{Offset: end, Timestamp: -1, LeaderEpoch: epoch}, nil
	case -2, -4:
		return partition.Listed{Offset: start, Timestamp: -1, LeaderEpoch: -1}, nil
	}
	offset, at, epoch, err := c.node.Quorum.OffsetForTimestamp(timestamp)
	if err != nil {
		return partition.Listed{}, kerr.KafkaStorageError
	}
	return partition.Listed{Offset: offset, Timestamp: at, LeaderEpoch: epoch}, nil
}

func (c *clusterTopic) EpochEnd(_, epoch int32) (found int32, end int64, err *kerr.Error) {
	found, end = c.node.Quorum.EndOffsetForEpoch(epoch)
	return found, end, nil
}

func (c *clusterTopic) DeleteBefore(_ int64, _ time.Time, done partition.Deleted) (int64, bool) {
	done(-1, kerr.PolicyViolation)
	return 0, false
}
