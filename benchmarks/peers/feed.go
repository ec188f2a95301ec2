package peers

import (
	"context"
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
)

// transaction hides input from a job until all of it is written, so that the load generator is idle while the job
// is measured.
type transaction struct {
	client   *client.Client
	id       string
	producer int64
	epoch    int16
}

func (j *job) begin(ctx context.Context) (*transaction, error) {
	tx := &transaction{client: j.broker.client, id: "input"}
	return tx, retry(ctx, func() error {
		init := kmsg.InitProducerIDRequest{TransactionalID: &tx.id, TransactionTimeoutMillis: 900_000, ProducerID: -1, ProducerEpoch: -1}
		id, err := init.RequestWith(ctx, j.broker.client)
		if err == nil {
			err = kerr.ErrorForCode(id.ErrorCode)
		}
		if err != nil {
			return err
		}
		tx.producer = id.ProducerID
		tx.epoch = id.ProducerEpoch
		add := kmsg.AddPartitionsToTxnRequest{TransactionalID: tx.id, ProducerID: tx.producer, ProducerEpoch: tx.epoch}
		for _, in := range j.in {
			add.Topics = append(add.Topics, kmsg.AddPartitionsToTxnRequestTopic{Topic: in.name, Partitions: in.partitions})
		}
		added, err := add.RequestWith(ctx, tx.client)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(added.Topics[0].Partitions[0].ErrorCode)
	}, j.broker.process)
}

func (tx *transaction) commit(ctx context.Context) error {
	end := kmsg.EndTxnRequest{TransactionalID: tx.id, ProducerID: tx.producer, ProducerEpoch: tx.epoch, Commit: true}
	response, err := end.RequestWith(ctx, tx.client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.ErrorCode)
}

// input is a block with the time of its records in Unix milliseconds.
type input struct {
	*block
	timestamp int64
}

func countRecords(inputs []input) (n int64) {
	for _, in := range inputs {
		for batch := range in.all {
			n += int64(batch.Count())
		}
	}
	return n
}

// feed appends to the input topics. tx may be nil.
func (j *job) feed(ctx context.Context, tx *transaction, inputs []input) error {
	if err := j.broker.write(ctx, tx, j.in, inputs); err != nil {
		return err
	}
	j.fed = 0
	j.records += countRecords(inputs)
	for _, to := range j.in {
		ends, err := to.ends(ctx, written)
		if err != nil {
			return err
		}
		j.ends[to.name] = ends
		j.fed += sum(ends)
	}
	return nil
}

// write appends inputs to topics. tx may be nil, and must not be reused for another call.
func (b *broker) write(ctx context.Context, tx *transaction, topics []*topic, inputs []input) error {
	group, ctx := errgroup.WithContext(ctx)
	for i, to := range topics {
		leaders, err := b.leaders(ctx, to.name)
		if err != nil {
			return err
		}
		for address, led := range leaders {
			var frame []byte
			var sequences [partitions]int32
			batches := make([][]byte, len(led))
			group.Go(func() error {
				return pipeline(ctx, address, len(inputs), func(n int) []byte {
					request := produceRequest(to.name, 0)
					sent := &request.Topics[0]
					for k, p := range led {
						batches[k] = append(batches[k][:0], inputs[n].batches[i][p]...)
						if len(batches[k]) == 0 {
							continue
						}
						stamp(batches[k], inputs[n].timestamp, tx, sequences[p])
						sequences[p] += record.Batch(batches[k]).Count()
						sent.Partitions = append(sent.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p, Records: batches[k]})
					}
					if tx != nil {
						request.TransactionID = &tx.id
					}
					frame = formatter.AppendRequest(frame[:0], request, 0)
					return frame
				})
			})
		}
	}
	return group.Wait()
}

// pipeline sends n produce requests over a new connection. It does not wait for one response before it sends the next request.
func pipeline(ctx context.Context, address string, n int, request func(i int) []byte) error {
	group, ctx := errgroup.WithContext(ctx)
	c, err := dial(ctx, address)
	if err != nil {
		return err
	}
	group.Go(func() (err error) {
		for i := 0; i < n && err == nil; i++ {
			err = c.send(request(i))
		}
		return err
	})
	group.Go(func() (err error) {
		for i := 0; i < n && err == nil; i++ {
			err = c.readAck()
		}
		return err
	})
	return group.Wait()
}

// stamp rewrites a batch's header in place, adding timestamp to the records' times. See package record for the layout.
func stamp(batch record.Batch, timestamp int64, tx *transaction, sequence int32) {
	binary.BigEndian.PutUint64(batch[27:], binary.BigEndian.Uint64(batch[27:])+uint64(timestamp))
	binary.BigEndian.PutUint64(batch[35:], binary.BigEndian.Uint64(batch[35:])+uint64(timestamp))
	if tx != nil {
		batch[22] |= 1 << 4
		binary.BigEndian.PutUint64(batch[43:], uint64(tx.producer))
		binary.BigEndian.PutUint16(batch[51:], uint16(tx.epoch))
		binary.BigEndian.PutUint32(batch[53:], uint32(sequence))
	}
	batch.SetCRC()
}
