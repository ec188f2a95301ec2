package stream

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/topology"
)

// ReadOption is an option of [Read]: [Since], [OnlyNew] or [UntilEnd].
type ReadOption func(*readOptions)

type readOptions struct {
	at       int64 // as for client.ListOffsets
	untilEnd bool
}

// Since begins in each partition with the first record whose timestamp is t or later.
func Since(t time.Time) ReadOption { return func(o *readOptions) { o.at = max(0, t.UnixMilli()) } }

// OnlyNew leaves out the records that exist when the loop begins.
func OnlyNew() ReadOption { return func(o *readOptions) { o.at = client.LatestOffset } }

// UntilEnd ends the loop after the last record that exists when the loop begins.
func UntilEnd() ReadOption { return func(o *readOptions) { o.untilEnd = true } }

// Read yields the records of a topic, without a consumer group. By default it begins with the oldest record and waits for
// new ones until ctx ends. Records of one partition are in order. Records of open and aborted transactions are left out.
//
//	for r, err := range stream.Read(ctx, config, orders, stream.UntilEnd()) {
//		if err != nil {
//			return err
//		}
//		fmt.Println(r.Key, r.Value)
//	}
//
// If a record cannot be read, Read yields an error with its partition and offset. If the loop continues, so does Read, at
// the next record. After any other error, the loop ends, for example because the topic does not exist. The end of ctx is an error
// only with [UntilEnd]. While brokers do not answer, Read waits.
//
// The program can keep the records. config is used as by [NewWriter].
func Read[K, V any](ctx context.Context, config Config, topic topology.Topic[K, V], options ...ReadOption) iter.Seq2[*topology.Record[K, V], error] {
	o := readOptions{at: client.EarliestOffset}
	for _, option := range options {
		option(&o)
	}
	return func(yield func(*topology.Record[K, V], error) bool) {
		c, err := connectTo(&config, topic)
		if err != nil {
			yield(nil, err)
			return
		}
		defer c.Close()
		wrap := func(err error) error { return fmt.Errorf("stream: read topic %q: %w", topic.Name, err) }
		err = readTopic(ctx, c, topic.Name, o, func(partition int32, records []plan.Record, err error) error {
			if err != nil && !yield(nil, wrap(err)) {
				return errEnough
			}
			for _, raw := range records {
				r, err := topic.Decode(raw.Key, raw.Value, time.UnixMilli(raw.Timestamp), plan.CloneHeaders(raw.Headers))
				if err != nil {
					err = wrap(fmt.Errorf("partition %d, offset %d: %w", partition, raw.Offset, err))
				}
				if !yield(r, err) {
					return errEnough
				}
			}
			return nil
		})
		if err != nil && err != errEnough && (ctx.Err() == nil || o.untilEnd) {
			yield(nil, wrap(howToCreate(err, topic.CreateCommand(config.Bootstrap...))))
		}
	}
}

// errEnough ends the reading.
var errEnough = errors.New("enough records")

func readTopic(ctx context.Context, c *client.Client, topic string, o readOptions, take takeFunc) error {
	t, err := openTail(ctx, c, topic, o.at)
	if err != nil {
		return err
	}
	defer t.close()
	t.take = take
	for !o.untilEnd || !t.caughtUp() {
		if err := t.next(ctx, o.untilEnd); err != nil {
			return err
		}
	}
	return nil
}

// takeFunc gets the next records of a partition, or an error about records that cannot be read. They are valid only during
// the call. Its own error ends the reading.
type takeFunc func(partition int32, records []plan.Record, err error) error

// tail reads the committed records of a topic, also of partitions that the topic gets later. It is not safe for concurrent
// use.
type tail struct {
	client  *client.Client
	topic   string
	id      [16]byte
	fetcher *client.Fetcher
	inbox   *client.Inbox
	look    *time.Ticker // for new partitions
	records client.Records
	take    takeFunc
	opened  time.Time
	// partitions is the number of partitions, for other goroutines.
	partitions atomic.Int32
	// offsets are the next to read, and ends those after the last records at the beginning, by partition.
	offsets, ends []int64
}

// lookInterval is the interval of the look-ups of new partitions.
const lookInterval = 2 * time.Second

// openTail begins to read at a timestamp of client.ListOffsets.
func openTail(ctx context.Context, c *client.Client, topic string, at int64) (*tail, error) {
	topics, err := c.Topics(ctx, topic)
	if err != nil {
		return nil, err
	}
	found := topics[topic]
	if found == nil {
		return nil, client.ErrUnknownTopic
	}
	partitions := make([]client.Partition, len(found.Partitions))
	for i := range partitions {
		partitions[i] = client.Partition{Topic: topic, Partition: int32(i)}
	}
	ends, err := c.ListOffsets(ctx, partitions, client.LatestOffset, true)
	if err != nil {
		return nil, err
	}
	starts := ends
	if at != client.LatestOffset {
		if starts, err = c.ListOffsets(ctx, partitions, at, false); err != nil {
			return nil, err
		}
	}
	c.Outlast() // the addresses are right, so brokers that do not answer will come back
	t := &tail{client: c, topic: topic, id: found.ID, inbox: client.NewInbox(), look: time.NewTicker(lookInterval), opened: time.Now()}
	t.fetcher = c.NewFetcher(client.FetcherConfig{ReadCommitted: true})
	for _, p := range partitions {
		start := starts[p]
		if start < 0 {
			start = ends[p] // all records are older
		}
		t.add(start, ends[p])
	}
	return t, nil
}

// add begins to read the next partition.
func (t *tail) add(start, end int64) {
	p := client.Partition{Topic: t.topic, Partition: int32(len(t.offsets))}
	t.offsets, t.ends = append(t.offsets, start), append(t.ends, end)
	t.fetcher.AddOf(t.id, p, start, client.ResetFail, t.inbox)
	t.partitions.Add(1)
}

// silent returns a partition whose leader has not answered for so long, and since when, or a negative number. It is safe for
// concurrent use.
func (t *tail) silent(d time.Duration) (partition int32, since time.Time) {
	for p := range t.partitions.Load() {
		_, at, known := t.fetcher.Seen(client.Partition{Topic: t.topic, Partition: p})
		if !known {
			at = t.opened
		}
		if time.Since(at) > d {
			return p, at
		}
	}
	return -1, time.Time{}
}

func (t *tail) close() {
	t.look.Stop()
	t.fetcher.Close()
	t.records.Reset()
}

// caughtUp reports whether all records that existed at the beginning were read.
func (t *tail) caughtUp() bool {
	for p, end := range t.ends {
		if t.offsets[p] < end {
			return false
		}
	}
	return true
}

// next waits for records and passes them on. With untilEnd it leaves out those that did not exist at the beginning.
func (t *tail) next(ctx context.Context, untilEnd bool) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-t.look.C:
		topics, err := t.client.Topics(ctx, t.topic)
		if err != nil {
			return err
		}
		// The fetcher notices if the topic was deleted.
		if found := topics[t.topic]; found != nil && found.ID == t.id {
			for len(t.offsets) < len(found.Partitions) {
				t.add(0, 0)
			}
		}
		return nil
	case <-t.inbox.Ready():
	}
	for _, f := range t.inbox.Take(nil) {
		if err := t.pass(f, untilEnd); err != nil {
			return err
		}
		f.Release()
	}
	return nil
}

// pass passes on the records of a response.
func (t *tail) pass(f *client.Fetched, untilEnd bool) error {
	if f.Err != nil {
		return t.skip(f.Partition, f.Err)
	}
	p := f.Partition.Partition
	for more := true; more; more = !f.Done() {
		t.records.Reset()
		unreadable := f.Decode(&t.records, 1)
		records := t.records.Records
		for untilEnd && len(records) > 0 && records[len(records)-1].Offset >= t.ends[p] {
			records = records[:len(records)-1]
		}
		if err := t.take(p, records, nil); err != nil {
			return err
		}
		t.offsets[p] = max(t.offsets[p], t.records.Next)
		if unreadable != nil {
			if err := t.skip(f.Partition, unreadable); err != nil {
				return err
			}
		}
	}
	return nil
}

// skip reports records that cannot be read and continues after them. It returns any other error.
func (t *tail) skip(p client.Partition, err error) error {
	var damaged *client.UnreadableError
	var lost *client.OffsetError
	switch {
	case errors.As(err, &damaged):
		t.offsets[p.Partition] = damaged.Last + 1
	case errors.As(err, &lost): // deleted before they were read
		offset := min(max(lost.Offset, lost.Start), lost.End)
		t.offsets[p.Partition] = offset
		t.fetcher.AddOf(t.id, p, offset, client.ResetFail, t.inbox)
	default:
		return err
	}
	return t.take(p.Partition, nil, err)
}
