package streamtest

import (
	"bytes"
	"slices"

	"github.com/leatlog/leat/internal/app/plan"
)

// cluster has the records of topics by partition. The offset of a record is its index.
type cluster map[string][][]plan.Record

// topicPartition names a partition.
type topicPartition struct {
	topic     string
	partition int32
}

// append adds a record, which the cluster keeps.
func (c cluster) append(to topicPartition, r plan.Record) {
	p := &c[to.topic][to.partition]
	r.Offset = int64(len(*p))
	*p = append(*p, r)
}

// pending has what a task has written since its last commit.
type pending struct {
	log     cluster
	records []pendingRecord
}

type pendingRecord struct {
	to     topicPartition
	record plan.Record
}

// write writes the records to their topics.
func (p *pending) write() {
	for _, r := range p.records {
		p.log.append(r.to, r.record)
	}
	p.records = nil
}

// output implements task.Output.
type output struct {
	pending *pending
	topic   string
}

// Partitions implements task.Output.
func (o output) Partitions() int32 { return int32(len(o.pending.log[o.topic])) }

// Append implements task.Output.
func (o output) Append(partition int32, timestamp int64, key, value []byte, headers []plan.Header) error {
	headers = slices.Clone(headers)
	for i := range headers {
		headers[i].Value = bytes.Clone(headers[i].Value)
	}
	o.pending.records = append(o.pending.records, pendingRecord{topicPartition{o.topic, partition}, plan.Record{
		Timestamp: timestamp, Key: bytes.Clone(key), Value: bytes.Clone(value), Headers: headers,
	}})
	return nil
}

// changelogWriter implements task.Changelog.
type changelogWriter struct {
	output
	partition int32
}

// Append implements task.Changelog.
func (w changelogWriter) Append(timestamp int64, key, value []byte) error {
	return w.output.Append(w.partition, timestamp, key, value, nil)
}

// NextOffset implements task.Changelog.
func (w changelogWriter) NextOffset() int64 { return int64(len(w.pending.log[w.topic][w.partition])) }
