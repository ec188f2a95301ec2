package memcluster

import (
	"bytes"
	"context"
	"maps"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/engine/worker"
)

// producer implements [worker.Producer]. A transaction is aborted by dropping its producer.
type producer struct {
	host    *Host
	records []pendingRecord
	offsets map[client.Partition]checkpoint.Commit
}

type pendingRecord struct {
	to     client.Partition
	record plan.Record
}

func (p *producer) Output(topic string) worker.Output { return output{p, topic} }
func (p *producer) Defer(bool)                        {}

// Send makes the records visible, unless they belong to a transaction.
func (p *producer) Send() {
	if !p.host.transactions {
		p.write()
	}
}

func (p *producer) Flush(context.Context) error {
	if err := p.host.fault("flush"); err != nil {
		return err
	}
	p.Send()
	return nil
}

func (p *producer) CommitOffsets(ctx context.Context, offsets map[client.Partition]client.Offset) error {
	p.offsets = make(map[client.Partition]checkpoint.Commit, len(offsets))
	for partition, o := range offsets {
		saved, err := checkpoint.Decode(o.Metadata)
		if err != nil {
			return err
		}
		p.offsets[partition] = checkpoint.Commit{Offset: o.Offset, LeaderEpoch: o.LeaderEpoch, Checkpoint: saved}
	}
	if err := p.host.fault("offsets"); err != nil || p.host.transactions {
		return err
	}
	return p.CommitTransaction(ctx)
}

func (p *producer) CommitTransaction(context.Context) error {
	if err := p.host.fault("before end"); err != nil {
		return err
	}
	p.write()
	maps.Copy(p.host.cluster.committed, p.offsets)
	p.host.cluster.Commits++
	return p.host.fault("after end")
}

// write writes the records to their topics.
func (p *producer) write() {
	for _, r := range p.records {
		if p.host.cluster.plan.Declared[r.to.Topic].AppendTime {
			r.record.Timestamp = p.host.now().UnixMilli()
		}
		p.host.cluster.Append(r.to, r.record)
	}
	if rebuild := p.host.cluster.Rebuild; rebuild != nil {
		rebuild.Written += len(p.records)
	}
	p.records = nil
}

// output implements [worker.Output].
type output struct {
	*producer
	topic string
}

func (o output) Partitions() int32                      { return int32(len(o.host.cluster.Log[o.topic])) }
func (o output) RowSize(value []byte) (size, limit int) { return len(value), 0 }

// NextOffset counts the records of the open transaction, which a broker would have acknowledged after a flush.
func (o output) NextOffset(partition int32) int64 {
	p := client.Partition{Topic: o.topic, Partition: partition}
	next := o.host.cluster.end(p)
	for i := range o.records {
		if o.records[i].to == p {
			next++
		}
	}
	return next
}

func (o output) Append(partition int32, timestamp int64, key, value []byte, headers []plan.Header) error {
	if o.host.Appended != nil {
		o.host.Appended()
	}
	o.records = append(o.records, pendingRecord{client.Partition{Topic: o.topic, Partition: partition}, plan.Record{
		Timestamp: timestamp, Key: bytes.Clone(key), Value: bytes.Clone(value), Headers: plan.CloneHeaders(headers),
	}})
	return nil
}

func (o output) AppendAlone(_ context.Context, partition int32, timestamp int64, key, value []byte, headers []plan.Header) error {
	if err := o.host.fault("alone"); err != nil {
		return err
	}
	return o.Append(partition, timestamp, key, value, headers)
}
