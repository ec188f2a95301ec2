package brokersim

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/record"
)

// transactedPartitions is the number of partitions of transactedTopic.
const transactedPartitions = 3

// outcome is the outcome of a transaction as far as its producer knows.
type outcome int

const (
	aborted   outcome = iota // aborted, or never ended
	committed                // the commit was acknowledged
	doubtful                 // the commit was sent, but not acknowledged
)

// transaction is a producer's own record of a transaction.
type transaction struct {
	id      string
	number  int
	outcome outcome
	values  map[TopicPartition][]string
	// commit is nil unless the producer has asked to commit.
	commit *write
}

// value returns the value of the next record of a batch.
func (t *transaction) value(tp TopicPartition, inBatch int) string {
	return fmt.Sprintf("%s/%d/%d/%d", t.id, t.number, tp.Partition, len(t.values[tp])+inBatch)
}

// transactions checks I4: read-committed consumers see every committed transaction in full and exactly once, and
// never see aborted records.
type transactions struct {
	c    *Cluster
	all  []*transaction
	read map[TopicPartition]map[int64]bool // by offset: whether readers were told that the record is committed
}

func (k *transactions) begin(id string, number int) *transaction {
	t := &transaction{id: id, number: number, values: map[TopicPartition][]string{}}
	k.all = append(k.all, t)
	return t
}

// seen notes whether a reader of committed records was told that the record at an offset is
// committed.
func (k *transactions) seen(tp TopicPartition, offset int64, isCommitted bool) {
	told := k.read[tp]
	if told == nil {
		told = map[int64]bool{}
		k.read[tp] = told
	}
	if was, ok := told[offset]; ok && was != isCommitted {
		k.c.Fail("I4: readers disagree about the record at %v %d: committed %v, then %v", tp, offset, was, isCommitted)
	}
	told[offset] = isCommitted
}

// check compares the logs and their markers with what producers and readers were told.
func (k *transactions) check() {
	found := map[string][]int64{} // the offsets of committed values
	for partition := range int32(transactedPartitions) {
		k.replay(TopicPartition{transactedTopic, partition}, found)
	}
	checkOutcomes(k.all, found, func(format string, args ...any) { k.c.Fail("I4: "+format, args...) })
}

// asOf returns the transactions with the outcomes that they have in a cut. A commit that wasn't acknowledged by then may
// go either way. That holds even if the transaction was aborted later, because the cut may have an uncommitted decision.
func (k *transactions) asOf(cut time.Duration) (list []*transaction) {
	for _, t := range k.all {
		then := *t
		switch {
		case t.commit == nil:
			then.outcome = aborted
		case t.commit.ackedBefore(cut):
			then.outcome = committed
		default:
			then.outcome = doubtful
			then.commit = &write{sent: t.commit.sent}
		}
		list = append(list, &then)
	}
	return list
}

// checkOutcomes compares transactions with the offsets at which their values were found committed.
func checkOutcomes(all []*transaction, found map[string][]int64, fail func(format string, args ...any)) {
	for _, t := range all {
		there, missing := 0, 0
		for _, values := range t.values {
			for _, value := range values {
				switch n := len(found[value]); {
				case n == 0:
					missing++
				case n > 1:
					fail("%q was committed %d times", value, n)
				default:
					there++
				}
			}
		}
		switch {
		case t.outcome == aborted && there > 0:
			fail("transaction %d of %s was not committed, but %d of its records can be read", t.number, t.id, there)
		case t.outcome == committed && missing > 0:
			fail("the commit of transaction %d of %s was acknowledged, but %d of its %d records are missing", t.number, t.id, missing, there+missing)
		case there > 0 && missing > 0:
			fail("transaction %d of %s is incomplete: %d of its %d records are committed", t.number, t.id, there, there+missing)
		}
	}
}

// replay finds the committed records of a partition by its markers, and compares them with what
// readers were told.
func (k *transactions) replay(tp TopicPartition, found map[string][]int64) {
	isCommitted := map[int64]bool{}
	for _, r := range k.c.checks.committedRecords(tp) {
		isCommitted[r.Offset] = true
		found[string(r.Value)] = append(found[string(r.Value)], r.Offset)
	}
	for offset, was := range k.read[tp] {
		if was != isCommitted[offset] {
			k.c.Fail("I4: a reader got the wrong state of the record at %v %d: committed %v", tp, offset, was)
		}
	}
}

// committedRecords returns a partition's committed records at the end of a run. Any transaction that is still open is
// a violation.
func (k *checks) committedRecords(tp TopicPartition) []record.Record {
	all, open := k.committedSoFar(tp)
	if open > 0 {
		k.c.Fail("I5: %d transactions are open in %v at the end", open, tp)
	}
	return all
}

// committedSoFar returns the records committed to a partition so far, and the number of transactions still open.
func (k *checks) committedSoFar(tp TopicPartition) ([]record.Record, int) {
	p := k.partition(tp)
	var all []record.Record
	open := map[int64][]record.Record{} // by producer
	for offset := int64(0); offset < p.end; {
		batch := p.committed[offset].Batch
		if batch == nil {
			k.c.Fail("I2: no committed batch of %v is known at %d", tp, offset)
			return nil, 0
		}
		var records []record.Record
		_ = batch.Iterate(func(r *record.Record) error {
			records = append(records, *r)
			return nil
		})
		producer := batch.ProducerID()
		switch {
		case batch.IsControl():
			if key := records[0].Key; binary.BigEndian.Uint16(key[2:]) == 1 { // 0 is an abort
				all = append(all, open[producer]...)
			}
			delete(open, producer)
		case batch.IsTransactional():
			open[producer] = append(open[producer], records...)
		default:
			all = append(all, records...)
		}
		offset = batch.NextOffset()
	}
	slices.SortFunc(all, func(a, b record.Record) int { return cmp.Compare(a.Offset, b.Offset) })
	return all, len(open)
}
