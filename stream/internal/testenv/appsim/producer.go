package appsim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokersim"
	kafka "github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/worker"
)

const (
	// fullBatch is the number of records at which a batch is sent without waiting for the commit.
	fullBatch = 16
	// deliveryTimeout is how long a batch is retried.
	deliveryTimeout = 10 * time.Second
)

// appProducer implements [worker.Producer] using version 2 of the transaction protocol (KIP-890). It handles errors
// the same way as [kafka.Producer].
type appProducer struct {
	w     *appWorker
	id    int64
	epoch int16

	sequences map[brokersim.TopicPartition]int32
	open      map[brokersim.TopicPartition]*record.Builder
	next      map[brokersim.TopicPartition]int64 // the offsets after the acknowledged records
	refusal   error                              // the error that the open batches will be rejected with, or nil
	deferring bool
	sending   bool
	changed   *brokersim.Bell // rings when a delivery has ended
	err       error           // why the producer has failed

	// offsets holds the open transaction's offsets. promised holds the group's committed offsets from just before those
	// were sent, to check that offsets never move backward.
	offsets  map[kafka.Partition]kafka.Offset
	promised map[brokersim.TopicPartition]int64
}

// ReplaceProducer implements worker.Cluster.
func (w *appWorker) ReplaceProducer(ctx context.Context) (worker.Producer, error) {
	if w.producer != nil {
		w.producer.err = kafka.ErrClosed
		w.p.app.c.stats.ProducersReplaced++
	}
	p := &appProducer{
		w: w, changed: w.p.s.NewBell(),
		sequences: map[brokersim.TopicPartition]int32{}, open: map[brokersim.TopicPartition]*record.Builder{}, next: map[brokersim.TopicPartition]int64{},
	}
	w.producer = p
	r := kmsg.NewPtrInitProducerIDRequest()
	r.SetVersion(5)
	r.TransactionalID = &w.name
	r.TransactionTimeoutMillis = int32(brokersim.TransactionTimeout.Milliseconds())
	return p, w.p.client.AskTransactionCoordinator(ctx, w.name, r, func(response kmsg.Response) int16 {
		answer := response.(*kmsg.InitProducerIDResponse)
		p.id = answer.ProducerID
		p.epoch = answer.ProducerEpoch
		return answer.ErrorCode
	})
}

// fail makes the producer fail, and returns the first error.
func (p *appProducer) fail(err error) error {
	switch err {
	case kerr.InvalidProducerEpoch, kerr.ProducerFenced, kerr.InvalidTxnState, kerr.InvalidProducerIDMapping:
		err = fmt.Errorf("%w: %w", kafka.ErrTimedOut, err)
	}
	if p.err == nil {
		p.err = fmt.Errorf("%w: %w", kafka.ErrProducerFailed, err)
	}
	return p.err
}

func (p *appProducer) Output(topic string) worker.Output { return appOutput{p, topic} }
func (p *appProducer) Defer(on bool)                     { p.deferring = on }

// Send sends the open batches on only one call in ten, as if a request were usually still in flight. This greatly
// reduces the number of requests to simulate.
func (p *appProducer) Send() {
	if !p.deferring && len(p.open) > 0 && p.w.p.s.Chance(100) {
		p.send()
	}
}

// send delivers the open batches in the background, unless other batches are in flight.
func (p *appProducer) send() {
	if p.sending || p.err != nil {
		return
	}
	var batches []*brokersim.Batch
	for _, tp := range slices.SortedFunc(maps.Keys(p.open), brokersim.TopicPartition.Compare) {
		b := p.open[tp]
		b.SetProducer(p.id, p.epoch, p.sequences[tp])
		b.SetTransactional()
		p.sequences[tp] += int32(b.Count())
		batches = append(batches, &brokersim.Batch{TopicPartition: tp, Data: b.Build(nil)})
	}
	clear(p.open)
	refusal := p.refusal
	p.sending = true
	p.w.p.life.Go(func() {
		p.deliver(batches)
		if p.err == nil && refusal != nil {
			p.w.p.app.c.stats.BatchesRefused++
			p.err = refusal
		}
		p.sending = false
		p.changed.Ring()
	})
}

func (p *appProducer) deliver(batches []*brokersim.Batch) {
	x := p.w.p.client
	left := batches
	ctx, cancel := p.w.p.timeout(context.Background(), deliveryTimeout)
	defer cancel()
	err := x.Insist(ctx, func() (err error) {
		if p.err == nil {
			left, err = x.Deliver(&p.w.name, left)
		}
		return err
	})
	switch {
	case errors.Is(err, context.Canceled):
		_ = p.fail(fmt.Errorf("%w: a batch was not acknowledged within %v", kafka.ErrTimedOut, deliveryTimeout))
	case err != nil:
		_ = p.fail(err)
	default:
		for _, b := range batches {
			p.next[b.TopicPartition] = b.Offset + int64(b.Data.Count())
		}
	}
}

func (p *appProducer) Flush(ctx context.Context) error {
	for p.err == nil && (p.sending || len(p.open) > 0) {
		if err := ctx.Err(); err != nil {
			return err
		}
		p.send()
		stop := p.w.p.life.AfterFunc(500*time.Millisecond, p.changed.Ring) // wake up to check ctx
		p.changed.Wait()
		stop()
	}
	return p.err
}

// CommitOffsets adds offsets to the transaction. Each attempt uses the process's current generation, so a task that
// stays in the process can commit across a rebalance.
func (p *appProducer) CommitOffsets(ctx context.Context, offsets map[kafka.Partition]kafka.Offset) error {
	process := p.w.p
	m := p.w.p.member
	p.offsets = offsets
	p.promised = process.app.group.Promised()
	refusals := 0
	err := process.client.Insist(ctx, func() error {
		if m.ID() == "" {
			return kerr.UnknownMemberID
		}
		generation := m.Generation()
		err := p.sendOffsets()
		refusedOwnGeneration := err == kerr.IllegalGeneration && m.Generation() == generation
		if refusedOwnGeneration && (m.Joined() || process.applying) {
			refusals++ // no rebalance explains this error, so retry only a few times
		}
		if err == kerr.RebalanceInProgress || (err == kerr.IllegalGeneration && refusals <= 3) {
			return brokersim.ErrUnreachable
		}
		return err
	})
	switch err {
	case nil:
		return nil
	case kerr.UnknownMemberID, kerr.FencedInstanceID, kerr.IllegalGeneration:
		return fmt.Errorf("%w: %w", kafka.ErrFenced, err)
	}
	return p.fail(err)
}

func (p *appProducer) sendOffsets() error {
	r := kmsg.NewPtrTxnOffsetCommitRequest()
	r.SetVersion(5)
	r.TransactionalID = p.w.name
	r.ProducerID = p.id
	r.ProducerEpoch = p.epoch
	for _, at := range p.committing() {
		if n := len(r.Topics); n == 0 || r.Topics[n-1].Topic != at.Topic {
			r.Topics = append(r.Topics, kmsg.TxnOffsetCommitRequestTopic{Topic: at.Topic})
		}
		o := p.offsets[at]
		q := kmsg.NewTxnOffsetCommitRequestTopicPartition()
		t := &r.Topics[len(r.Topics)-1]
		q.Partition = at.Partition
		q.Offset = o.Offset
		q.LeaderEpoch = o.LeaderEpoch
		q.Metadata = &o.Metadata
		t.Partitions = append(t.Partitions, q)
	}
	return p.w.p.member.SendOffsets(r)
}

// committing returns the sorted list of partitions whose offsets are being committed.
func (p *appProducer) committing() []kafka.Partition {
	return slices.SortedFunc(maps.Keys(p.offsets), kafka.Partition.Compare)
}

func (p *appProducer) CommitTransaction(ctx context.Context) error {
	if p.err != nil {
		return p.err
	}
	r := kmsg.NewPtrEndTxnRequest()
	r.SetVersion(5)
	r.TransactionalID = p.w.name
	r.ProducerID = p.id
	r.ProducerEpoch = p.epoch
	r.Commit = true
	if err := p.w.p.client.AskTransactionCoordinator(ctx, p.w.name, r, func(response kmsg.Response) int16 {
		answer := response.(*kmsg.EndTxnResponse)
		p.id = answer.ProducerID
		p.epoch = answer.ProducerEpoch
		return answer.ErrorCode
	}); err != nil {
		return p.fail(err)
	}
	clear(p.sequences)
	c := p.w.p.app.c
	m := p.w.p.member
	c.stats.StreamCommits++
	for _, at := range p.committing() {
		c.Say("worker %s has committed offset %d of %v", p.w.name, p.offsets[at].Offset, at)
		m.Acknowledged(fromKafka(at), p.offsets[at].Offset, p.promised)
	}
	return nil
}

// appOutput implements [worker.Output]. It also simulates the cluster rejecting certain records (see program.refused).
type appOutput struct {
	*appProducer
	topic string
}

func (o appOutput) Partitions() int32                      { return brokersim.AppPartitions }
func (o appOutput) RowSize(value []byte) (size, limit int) { return len(value), 0 }

func (o appOutput) NextOffset(partition int32) int64 {
	if next, ok := o.next[brokersim.TopicPartition{Topic: o.topic, Partition: partition}]; ok {
		return next
	}
	return -1
}

func (o appOutput) Append(partition int32, timestamp int64, key, value []byte, headers []plan.Header) error {
	if o.err != nil {
		return o.err
	}
	if o.refuses(value) {
		o.refusal = &kafka.RefusedError{Topic: o.topic, Partition: partition, Err: kerr.PolicyViolation}
	}
	tp := brokersim.TopicPartition{Topic: o.topic, Partition: partition}
	if o.open[tp] == nil {
		o.open[tp] = record.NewBuilder(record.CodecNone)
	}
	o.open[tp].Append(timestamp, key, value, headers)
	if o.open[tp].Count() >= fullBatch && !o.deferring {
		o.send()
	}
	return nil
}

func (o appOutput) AppendAlone(ctx context.Context, partition int32, timestamp int64, key, value []byte, headers []plan.Header) error {
	if o.refuses(value) {
		return cmp.Or(o.Flush(ctx), fmt.Errorf("%w: topic %q: %w", record.ErrRejected, o.topic, kerr.PolicyViolation))
	}
	return cmp.Or(o.Append(partition, timestamp, key, value, headers), o.Flush(ctx))
}

func (o appOutput) refuses(value []byte) bool {
	return o.w.p.app.program.refused(o.topic, string(value))
}
