package brokersim

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/record"
)

// consumer reads partitions and checks that records do not change.
type consumer struct {
	client    *Client
	committed bool // it reads committed records only
	at        map[TopicPartition]int64
}

func (x *consumer) run() {
	c := x.client.c
	x.at = map[TopicPartition]int64{}
	for {
		c.s.Sleep(c.s.Between(time.Millisecond, 300*time.Millisecond))
		tp := TopicPartition{movedTopic, c.s.Random.Int32N(2)}
		if n := c.s.Random.IntN(len(c.topics) + 2); n < len(c.topics) {
			tp.Topic = c.topics[n]
		} else if n == len(c.topics) {
			tp = TopicPartition{transactedTopic, c.s.Random.Int32N(transactedPartitions)}
		}
		leader, ok := x.client.leader(tp)
		if !ok {
			continue
		}
		if c.s.Chance(200) {
			leader = x.client.anyNode() // followers serve consumers, too (KIP-392)
		}
		x.fetch(leader, tp)
	}
}

func (x *consumer) fetch(leader int32, tp TopicPartition) {
	r := kmsg.NewPtrFetchRequest()
	r.SetVersion(12)
	r.MaxWaitMillis = 300
	r.MinBytes = 1
	r.MaxBytes = 1 << 16
	if x.committed {
		r.IsolationLevel = 1
	}
	q := kmsg.NewFetchRequestTopicPartition()
	q.Partition = tp.Partition
	q.FetchOffset = x.at[tp]
	q.PartitionMaxBytes = 1 << 14
	q.CurrentLeaderEpoch = -1
	t := kmsg.NewFetchRequestTopic()
	t.Topic = tp.Topic
	t.Partitions = append(t.Partitions, q)
	r.Topics = append(r.Topics, t)
	response, err := x.client.ask(leader, r)
	if err != nil {
		delete(x.client.leaders, tp)
		return
	}
	if x.client.c.suspect(leader, tp) {
		return // don't check records from a replica that may be damaged
	}
	for _, t := range response.(*kmsg.FetchResponse).Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if p.ErrorCode == kerr.OffsetOutOfRange.Code {
				x.at[tp] = max(x.at[tp], x.client.c.checks.partition(tp).deletable)
			}
			if p.ErrorCode != 0 {
				delete(x.client.leaders, tp)
				continue
			}
			x.take(leader, tp, p)
		}
	}
}

// take checks the batches of a response.
func (x *consumer) take(leader int32, tp TopicPartition, p *kmsg.FetchResponseTopicPartition) {
	c := x.client.c
	filter := newCommittedFilter(p.AbortedTransactions)
	for data := p.RecordBatches; len(data) > 0; {
		batch, rest, err := record.Parse(data)
		if err != nil {
			break // a response may end with a partial batch
		}
		isCommitted := filter.passes(batch)
		if batch.NextOffset() > x.at[tp] {
			c.checks.committedBatch(leader, tp, batch)
			c.stats.Consumed += int(batch.Count())
			if x.committed && batch.IsTransactional() && !batch.IsControl() {
				for offset := batch.BaseOffset(); offset < batch.NextOffset(); offset++ {
					c.checks.transactions.seen(tp, offset, isCommitted)
				}
			}
			x.at[tp] = batch.NextOffset()
		}
		data = rest
	}
}

// committedFilter drops aborted records the way a read-committed consumer does, using the Fetch response's list of
// aborted transactions (KIP-98).
type committedFilter struct {
	aborted []kmsg.FetchResponseTopicPartitionAbortedTransaction // in the order of their first offsets
	open    map[int64]bool                                       // producers with an aborted transaction at the current offset
}

func newCommittedFilter(aborted []kmsg.FetchResponseTopicPartitionAbortedTransaction) *committedFilter {
	slices.SortFunc(aborted, func(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
		return cmp.Compare(a.FirstOffset, b.FirstOffset) // the broker lists them by end offset
	})
	return &committedFilter{aborted: aborted, open: map[int64]bool{}}
}

// passes reports whether the records of the next batch are committed.
func (f *committedFilter) passes(batch record.Batch) bool {
	for len(f.aborted) > 0 && f.aborted[0].FirstOffset <= batch.LastOffset() {
		f.open[f.aborted[0].ProducerID] = true
		f.aborted = f.aborted[1:]
	}
	if batch.IsControl() {
		if commit, ok, _ := storage.ParseMarker(batch); ok && !commit {
			delete(f.open, batch.ProducerID())
		}
		return false
	}
	return !batch.IsTransactional() || !f.open[batch.ProducerID()]
}
