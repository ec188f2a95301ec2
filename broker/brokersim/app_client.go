package brokersim

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Address returns a number that identifies the client within the run.
func (x *Client) Address() int32 { return x.address }

// Insist repeats a request while its errors are temporary, until ctx ends.
func (x *Client) Insist(ctx context.Context, try func() error) error {
	s := x.c.s
	for pause := 10 * time.Millisecond; ctx.Err() == nil; pause = min(2*pause, 500*time.Millisecond) {
		if err := try(); err == nil || !again(err) {
			return err
		}
		s.Sleep(s.Between(pause/2, pause))
	}
	return ctx.Err()
}

// Fetch reads a partition with the isolation level read_committed. The leader waits up to the given time for records.
// Fetch returns nil if the request fails.
func (x *Client) Fetch(tp TopicPartition, offset int64, wait time.Duration) *Portion {
	return x.read(tp, offset, readCommitted, wait)
}

// HighWatermark asks a partition's leader for its high watermark.
func (x *Client) HighWatermark(tp TopicPartition) (int64, error) {
	leader, ok := x.leader(tp)
	if !ok {
		return 0, ErrUnreachable
	}
	q := kmsg.NewListOffsetsRequestTopicPartition()
	q.Partition = tp.Partition
	q.Timestamp = -1
	q.CurrentLeaderEpoch = x.epochs[tp]
	r := kmsg.NewPtrListOffsetsRequest()
	r.SetVersion(7)
	r.IsolationLevel = readAll
	r.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: tp.Topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{q}}}
	response, err := x.ask(leader, r)
	if err == nil {
		answer := &response.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
		if err = kerr.ErrorForCode(answer.ErrorCode); err == nil {
			return answer.Offset, nil
		}
	}
	delete(x.leaders, tp)
	return 0, errors.Join(ErrUnreachable, err)
}

// InitTransactions returns the producer ID and the next epoch of a transactional ID. It retries until it succeeds.
func (x *Client) InitTransactions(id string) (producerID int64, epoch int16) {
	return x.initTransactions(id, func(string) {})
}

// AskTransactionCoordinator sends a request to the coordinator of a transactional ID, and retries temporary errors
// until ctx ends. read extracts the error code from each response.
func (x *Client) AskTransactionCoordinator(ctx context.Context, id string, r kmsg.Request, read func(kmsg.Response) int16) error {
	key := coordinated{transactionKey, id}
	return x.Insist(ctx, func() error {
		response, err := x.askCoordinator(key, r)
		if err != nil {
			return err
		}
		return x.coordinatorError(key, read(response))
	})
}
