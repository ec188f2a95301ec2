package longevity

import (
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/testenv/generate"
)

// inputRecord is a record with its destination.
type inputRecord struct {
	plan.Record
	to client.Partition
	// awaitsNext is [generate.Write.AwaitsNext].
	awaitsNext bool
}

// flow is input that keeps arriving while a life waits for something.
type flow struct {
	producer *client.Producer
	topics   map[string]bool
	left     []inputRecord
	lastSent time.Time
	// release ends the transaction that holds up a partition, or is nil. It is called when releaseAt records are left.
	release   func()
	releaseAt int
}

// A deploy takes ten times as long on a busy machine, so a fixed rate would use up the records before the cutover. Instead,
// each attempt to join a group lets a record through, because each phase of a handover begins with a rebalance. The time
// between two records stays within these limits.
const (
	shortestPause = 15 * time.Millisecond
	longestPause  = 700 * time.Millisecond
)

// recordsOf prepares generated input. For editable programs, it adds malformed records.
func (l *life) recordsOf(writes []generate.Write) (records []inputRecord) {
	for i, w := range writes {
		topic := l.topic(w.Step)
		if l.whole.Editable && !w.AtStart && i%8 == 5 && !writes[i-1].AwaitsNext {
			records = append(records, keyedRecord(topic, l.feed.Partitions(w.Step), generate.Malformed, w.Reached))
		}
		records = append(records, inputRecord{w.Record, client.Partition{Topic: topic, Partition: w.Partition}, w.AwaitsNext})
	}
	return records
}

// keyedRecord returns a record whose key and value are the same text.
func keyedRecord(topic string, partitions int32, text string, timestamp int64) inputRecord {
	r := plan.Record{Key: []byte(text), Value: []byte(text), Timestamp: timestamp}
	return inputRecord{Record: r, to: client.Partition{Topic: topic, Partition: client.PartitionOf(r.Key, partitions)}}
}

func (l *life) newProducer() *client.Producer {
	producer, err := l.client.NewProducer(l.t.Context(), client.ProducerConfig{})
	l.must(err)
	return producer
}

// send writes a record, and waits until it is acknowledged. A wrong date goes into one batch with the next record.
func (l *life) send(producer *client.Producer, r inputRecord) {
	to, err := producer.Topic(l.t.Context(), r.to.Topic)
	l.must(err)
	l.must(to.Append(r.to.Partition, r.Timestamp, r.Key, r.Value, nil))
	if !r.awaitsNext {
		l.must(producer.Flush(l.t.Context()))
	}
}

// whileFlowing writes records while it runs an operation, and the remaining ones afterward. If isHeldUp is set, another
// producer's open transaction hides one partition's records for a while, so that the other partitions get ahead.
func (l *life) whileFlowing(records []inputRecord, isHeldUp bool, operation func()) {
	l.say("%d records begin to flow, and a partition is held up: %t", len(records), isHeldUp)
	l.flow = &flow{producer: l.newProducer(), left: records, topics: map[string]bool{}}
	for _, r := range records {
		l.flow.topics[r.to.Topic] = true
	}
	defer l.flow.producer.Close()
	if isHeldUp && len(records) > 0 {
		l.flow.release = l.openTransaction(records[0].to.Topic, 1)
		l.flow.releaseAt = l.IntN(len(records))
	}
	l.joins.Store(0)
	l.advanceFlow(3)
	operation()
	l.say("the flow ends with %d records", len(l.flow.left))
	l.advanceFlow(len(records))
	l.flow = nil
}

// advanceFlow writes up to n records.
func (l *life) advanceFlow(n int) {
	f := l.flow
	for range min(n, len(f.left)) {
		l.send(f.producer, f.left[0])
		f.left = f.left[1:]
		if f.release != nil && len(f.left) == f.releaseAt {
			l.say("the partition is released")
			f.release()
		}
	}
	f.lastSent = time.Now()
}

// pause waits between two looks at a condition, and keeps the input flowing.
func (l *life) pause(d time.Duration) {
	if l.flow == nil || len(l.flow.left) == 0 {
		time.Sleep(d)
		return
	}
	time.Sleep(min(d, 2*shortestPause))
	switch paused := time.Since(l.flow.lastSent); {
	case paused >= shortestPause && l.joins.Load() > 0:
		l.joins.Add(-1)
		l.advanceFlow(1)
	case paused >= longestPause:
		l.advanceFlow(1)
	}
}
