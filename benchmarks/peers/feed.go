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
// is measured. It needs a cluster with one broker.
type transaction struct {
	conn     *conn
	id       string
	producer int64
	epoch    int16
	sequence int32
}

func (t *topic) begin(ctx context.Context) (*transaction, error) {
	c, err := t.dial(ctx, 0)
	if err != nil {
		return nil, err
	}
	tx := &transaction{conn: c, id: t.name}
	return tx, retry(ctx, func() error {
		init := kmsg.InitProducerIDRequest{TransactionalID: &tx.id, TransactionTimeoutMillis: 600_000, ProducerID: -1, ProducerEpoch: -1}
		id, err := init.RequestWith(ctx, t.client)
		if err == nil {
			err = kerr.ErrorForCode(id.ErrorCode)
		}
		if err != nil {
			return err
		}
		tx.producer, tx.epoch = id.ProducerID, id.ProducerEpoch
		add := kmsg.AddPartitionsToTxnRequest{
			Version: 3, TransactionalID: tx.id, ProducerID: tx.producer, ProducerEpoch: tx.epoch,
			Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: t.name, Partitions: allPartitions}},
		}
		added, err := add.RequestWith(ctx, c)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(added.Topics[0].Partitions[0].ErrorCode)
	}, t.nodes...)
}

var allPartitions = []int32{0, 1, 2, 3}

func (tx *transaction) commit(ctx context.Context) error {
	end := kmsg.EndTxnRequest{Version: 3, TransactionalID: tx.id, ProducerID: tx.producer, ProducerEpoch: tx.epoch, Commit: true}
	response, err := end.RequestWith(ctx, tx.conn)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.ErrorCode)
}

// write appends blocks to the topic, each with the timestamp that clock returns for it. tx may be nil.
func (t *topic) write(ctx context.Context, tx *transaction, blocks []block, clock func(block) int64) error {
	group, ctx := errgroup.WithContext(ctx)
	c, err := t.dial(ctx, 0)
	if err != nil {
		return err
	}
	group.Go(func() (err error) {
		var batches [partitions][]byte
		var frame []byte
		for i := 0; i < len(blocks) && err == nil; i++ {
			timestamp := clock(blocks[i])
			for p, batch := range blocks[i].batches {
				batches[p] = append(batches[p][:0], batch...)
				stamp(batches[p], timestamp, tx)
			}
			request := produceRequest(t.name, 0, batches[:]...)
			if tx != nil {
				request.TransactionID = &tx.id
				tx.sequence += record.Batch(batches[0]).Count()
			}
			frame = formatter.AppendRequest(frame[:0], request, 0)
			err = c.send(frame)
		}
		return err
	})
	group.Go(func() (err error) {
		for i := 0; i < len(blocks) && err == nil; i++ {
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
