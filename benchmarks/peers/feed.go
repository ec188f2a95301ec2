package peers

import (
	"context"
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/internal/kafka/record"
)

// transaction hides input from a job until all of it is written, so that the load generator is idle while the job
// is measured.
type transaction struct {
	conn     *conn
	id       string
	producer int64
	epoch    int16
	sequence int32 // of the next batch, which is the same in all partitions
}

func (j *job) begin(ctx context.Context) (*transaction, error) {
	c, err := dial(ctx, j.broker.address)
	if err != nil {
		return nil, err
	}
	tx := &transaction{conn: c, id: "input"}
	return tx, retry(ctx, func() error {
		init := kmsg.InitProducerIDRequest{TransactionalID: &tx.id, TransactionTimeoutMillis: 900_000, ProducerID: -1, ProducerEpoch: -1}
		id, err := init.RequestWith(ctx, j.broker.client)
		if err == nil {
			err = kerr.ErrorForCode(id.ErrorCode)
		}
		if err != nil {
			return err
		}
		tx.producer, tx.epoch = id.ProducerID, id.ProducerEpoch
		add := kmsg.AddPartitionsToTxnRequest{Version: 3, TransactionalID: tx.id, ProducerID: tx.producer, ProducerEpoch: tx.epoch}
		for _, in := range j.in {
			add.Topics = append(add.Topics, kmsg.AddPartitionsToTxnRequestTopic{Topic: in.name, Partitions: in.partitions})
		}
		added, err := add.RequestWith(ctx, c)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(added.Topics[0].Partitions[0].ErrorCode)
	}, j.broker.process)
}

func (tx *transaction) commit(ctx context.Context) error {
	end := kmsg.EndTxnRequest{Version: 3, TransactionalID: tx.id, ProducerID: tx.producer, ProducerEpoch: tx.epoch, Commit: true}
	response, err := end.RequestWith(ctx, tx.conn)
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

// feed appends to the input topics. tx may be nil.
func (j *job) feed(ctx context.Context, tx *transaction, inputs []input) error {
	if err := j.broker.write(ctx, tx, j.in, inputs); err != nil {
		return err
	}
	j.fed, j.records = 0, j.records+int64(len(inputs)*j.data.records)
	for _, to := range j.in {
		ends, err := to.ends(ctx, written)
		if err != nil {
			return err
		}
		j.ends[to.name], j.fed = ends, j.fed+sum(ends)
	}
	return nil
}

// write does not wait for one response before it sends the next request.
func (b *broker) write(ctx context.Context, tx *transaction, topics []*topic, inputs []input) error {
	group, ctx := errgroup.WithContext(ctx)
	c, err := dial(ctx, b.address)
	if err != nil {
		return err
	}
	group.Go(func() error {
		var batches [partitions][]byte
		var frame []byte
		for _, in := range inputs {
			for i, to := range topics {
				for p, batch := range in.batches[i] {
					batches[p] = append(batches[p][:0], batch...)
					stamp(batches[p], in.timestamp, tx)
				}
				request := produceRequest(to.name, 0, batches[:]...)
				if tx != nil {
					request.TransactionID = &tx.id
				}
				frame = formatter.AppendRequest(frame[:0], request, 0)
				if err := c.send(frame); err != nil {
					return err
				}
			}
			if tx != nil {
				tx.sequence += record.Batch(batches[0]).Count()
			}
		}
		return nil
	})
	group.Go(func() (err error) {
		for i := 0; i < len(inputs)*len(topics) && err == nil; i++ {
			err = c.readAck()
		}
		return err
	})
	return group.Wait()
}

// stamp changes the header of a batch, whose layout package record describes.
func stamp(batch record.Batch, timestamp int64, tx *transaction) {
	binary.BigEndian.PutUint64(batch[27:], uint64(timestamp))
	binary.BigEndian.PutUint64(batch[35:], uint64(timestamp))
	if tx != nil {
		batch[22] |= 1 << 4
		binary.BigEndian.PutUint64(batch[43:], uint64(tx.producer))
		binary.BigEndian.PutUint16(batch[51:], uint16(tx.epoch))
		binary.BigEndian.PutUint32(batch[53:], uint32(tx.sequence))
	}
	batch.SetCRC()
}
