package sim

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/record"
)

// quiet reports whether no transaction is open in the topics that the app writes.
func (a *streamApp) quiet() bool {
	if a == nil {
		return true
	}
	image := a.checks.c.nodes[1].Log.Published()
	for _, name := range a.written() {
		t, ok := image.Topic(name)
		if !ok {
			return false
		}
		for i := range t.Partitions {
			r, err := a.checks.c.nodes[1].Replicas.Replica(t.ID, t.Partitions[i].ID)
			if err != nil {
				return false
			}
			if _, open := r.Log().FirstUnstableOffset(r.HighWatermark()); open {
				return false
			}
		}
	}
	return true
}

// committedRecords returns the committed records of a partition, from the batches that were
// committed and the markers of their transactions.
func (k *checks) committedRecords(tp topicPartition) []record.Record {
	p := k.partition(tp)
	var all []record.Record
	open := map[int64][]record.Record{} // by producer
	for offset := int64(0); offset < p.end; {
		batch := p.committed[offset].Batch
		if batch == nil {
			k.c.fail("I2: no committed batch of %v is known at %d", tp, offset)
			return nil
		}
		var records []record.Record
		_ = batch.Iterate(func(r *record.Record) error {
			records = append(records, *r)
			return nil
		})
		switch producer := batch.ProducerID(); {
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
	if len(open) > 0 {
		k.c.fail("I5: %d transactions are open in %v at the end", len(open), tp)
	}
	slices.SortFunc(all, func(a, b record.Record) int { return cmp.Compare(a.Offset, b.Offset) })
	return all
}

// check checks that the output of the app is what its topology makes of its input, exactly once
// (I7).
func (a *streamApp) check() {
	if a == nil {
		return
	}
	k := a.checks.c.checks
	truth := map[string]int64{}
	for partition := range int32(2) {
		orders := k.committedRecords(topicPartition{orderTopic, partition})
		for _, r := range orders {
			truth[colourOf(string(r.Value))]++
		}
		a.checkCopies(topicPartition{copyTopic, partition}, orders)
	}
	counted, logged := map[string]int64{}, map[string]int64{}
	for partition := range int32(2) {
		a.checkCounts(topicPartition{countTopic, partition}, counted, func(r *record.Record) (string, int64, error) {
			return string(r.Key), int64(binary.BigEndian.Uint64(r.Value)), nil
		})
		a.checkCounts(topicPartition{plan.ChangelogTopic(appName, a.rows.Store()), partition}, logged, func(r *record.Record) (string, int64, error) {
			key, count, _, _, err := a.rows.Decode(r.Key, r.Value)
			return key, count, err
		})
	}
	if !maps.Equal(counted, truth) {
		k.c.fail("I7: the app counted %v, expected %v", counted, truth)
	}
	if !maps.Equal(logged, truth) {
		k.c.fail("I7: the changelog contains the counts %v, expected %v", logged, truth)
	}
}

// checkCopies checks that a partition of the copy contains each order of its partition once and in
// order.
func (a *streamApp) checkCopies(tp topicPartition, orders []record.Record) {
	k := a.checks.c.checks
	copies := k.committedRecords(tp)
	k.c.stats.ResultsCompared += len(copies)
	for i := range max(len(orders), len(copies)) {
		switch {
		case i >= len(copies):
			k.c.fail("I7: %q at %d is not in %v", orders[i].Value, orders[i].Offset, tp)
		case i >= len(orders):
			k.c.fail("I7: %v has %q at %d after the last order", tp, copies[i].Value, copies[i].Offset)
		case string(copies[i].Key) != string(orders[i].Key) || string(copies[i].Value) != string(orders[i].Value):
			k.c.fail("I7: %v has %q at %d, expected %q", tp, copies[i].Value, copies[i].Offset, orders[i].Value)
		default:
			continue
		}
		return
	}
}

// checkCounts adds the last count of each colour to counts, and checks that counts only grow.
func (a *streamApp) checkCounts(tp topicPartition, counts map[string]int64, decode func(*record.Record) (string, int64, error)) {
	k := a.checks.c.checks
	records := k.committedRecords(tp)
	k.c.stats.ResultsCompared += len(records)
	for i := range records {
		colour, count, err := decode(&records[i])
		if err != nil || count <= counts[colour] {
			k.c.fail("I7: %v has %d for %s at %d, after %d (%v)", tp, count, colour, records[i].Offset, counts[colour], err)
			return
		}
		counts[colour] = count
	}
}
