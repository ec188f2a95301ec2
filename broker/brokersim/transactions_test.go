package brokersim

import (
	"testing"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/record"
)

// transactionHistory writes one transaction with a record in each of two partitions, of which
// each ends as told.
type transactionHistory struct {
	c *Cluster
	t *transaction
}

func newTransactionHistory() transactionHistory {
	c := &Cluster{}
	c.s = newScheduler(1, c.Fail)
	c.checks = newChecks(c)
	return transactionHistory{c, c.checks.transactions.begin("id", 1)}
}

// write appends a record in the transaction.
func (h transactionHistory) write(partition int32, offset int64) {
	tp := TopicPartition{transactedTopic, partition}
	b := record.NewBuilder(record.CodecNone)
	b.SetProducer(7, 0, int32(offset))
	b.SetTransactional()
	value := h.t.value(tp, 0)
	h.t.values[tp] = append(h.t.values[tp], value)
	b.Append(1, nil, []byte(value), nil)
	h.put(tp, offset, b.Build(nil))
}

// end appends a marker.
func (h transactionHistory) end(partition int32, offset int64, commit bool) {
	h.put(TopicPartition{transactedTopic, partition}, offset, storage.AppendMarker(nil, 7, 0, commit, 0, 1))
}

func (h transactionHistory) put(tp TopicPartition, offset int64, data []byte) {
	batch := record.Batch(data)
	batch.SetBaseOffset(offset)
	h.c.checks.committedBatch(1, tp, batch)
}

func TestCheckerNoticesBrokenTransactions(t *testing.T) {
	for name, broken := range map[string]func(h transactionHistory){
		"": func(h transactionHistory) { // nothing is wrong
			h.end(0, 1, true)
			h.end(1, 1, true)
			h.t.outcome = committed
		},
		"aborted, and there": func(h transactionHistory) {
			h.end(0, 1, true)
			h.end(1, 1, true)
		},
		"committed, and not there": func(h transactionHistory) {
			h.end(0, 1, false)
			h.end(1, 1, false)
			h.t.outcome = committed
		},
		"torn, by a client in doubt": func(h transactionHistory) {
			h.end(0, 1, true)
			h.end(1, 1, false)
			h.t.outcome = doubtful
		},
		"open": func(h transactionHistory) {
			h.end(0, 1, false)
		},
		"a reader was told otherwise": func(h transactionHistory) {
			h.end(0, 1, false)
			h.end(1, 1, false)
			h.c.checks.transactions.seen(TopicPartition{transactedTopic, 1}, 0, true)
		},
	} {
		h := newTransactionHistory()
		h.write(0, 0)
		h.write(1, 0)
		broken(h)
		h.c.checks.transactions.check()
		if noticed := len(h.c.errs) > 0; noticed != (name != "") {
			t.Errorf("%q: noticed: %v", name, h.c.errs)
		}
	}
}
