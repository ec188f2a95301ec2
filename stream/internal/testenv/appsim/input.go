package appsim

import (
	"time"

	"github.com/leatlog/leat/broker/brokersim"
	"github.com/leatlog/leat/internal/kafka/record"
)

// inputProducer is an idempotent producer that writes the app's input, one batch at a time.
type inputProducer struct {
	c         *cluster
	client    *brokersim.Client
	id        int64
	sequences map[brokersim.TopicPartition]int32
}

func (c *cluster) newInputProducer() *inputProducer {
	return &inputProducer{c: c, client: c.NewClient(), sequences: map[brokersim.TopicPartition]int32{}}
}

// begin gets a producer ID. Call it before produce.
func (p *inputProducer) begin() { p.id = p.client.InitProducer() }

// produce writes the records in one batch, retrying until the batch is acknowledged.
func (p *inputProducer) produce(tp brokersim.TopicPartition, records ...record.Record) *brokersim.Batch {
	s := p.c.s
	b := record.NewBuilder(record.CodecNone)
	b.SetProducer(p.id, 0, p.sequences[tp])
	for _, r := range records {
		b.Append(r.Timestamp, r.Key, r.Value, r.Headers)
	}
	p.sequences[tp] += int32(len(records))
	batch := &brokersim.Batch{TopicPartition: tp, Data: b.Build(nil)}
	for left := []*brokersim.Batch{batch}; len(left) > 0; s.Sleep(s.Between(time.Millisecond, 50*time.Millisecond)) {
		left, _ = p.client.Deliver(nil, left)
	}
	return batch
}
