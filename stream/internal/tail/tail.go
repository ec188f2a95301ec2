// Package tail follows a topic without a consumer group.
package tail

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
)

// TakeFunc gets the next records of a partition, or an error about records that cannot be read. They are valid only during
// the call. Its own error ends the reading.
type TakeFunc func(partition int32, records []plan.Record, err error) error

// Tail reads the committed records of a topic, also of partitions that the topic gets later. It is not safe for concurrent
// use.
type Tail struct {
	// Take gets the records. Set it before the first Next.
	Take TakeFunc

	client  *client.Client
	topic   string
	id      [16]byte
	fetcher *client.Fetcher
	inbox   *client.Inbox
	refresh *time.Ticker // for new partitions
	records client.Records
	opened  time.Time
	// partitions is the number of partitions, for other goroutines.
	partitions atomic.Int32
	// offsets are the next to read, and ends those after the last records at the beginning, by partition.
	offsets, ends []int64
	// fetched is the number of partitions that are being fetched. The others wait, see [OpenInKeyOrder].
	fetched int
	// catchUpTo is nil unless keys are kept in order. It has the partitions' ends from when the last ones were added.
	catchUpTo map[client.Partition]int64
	// only has the partitions to read, or is nil for all of them.
	only []int32
}

// refreshInterval returns the interval of the look-ups of new partitions. The answer lists all partitions, with about 40 bytes each. So a
// large topic is looked up less often, and an idle reader never needs much more than 1 kB/s for that.
func refreshInterval(partitions int) time.Duration {
	return max(2*time.Second, time.Duration(partitions)*time.Second/32)
}

// Open begins to read at a timestamp of client.ListOffsets.
func Open(ctx context.Context, c *client.Client, topic string, at int64) (*Tail, error) {
	return open(ctx, c, topic, at, false, nil)
}

// OpenAtEnd begins to read the new records in some partitions, or in all of them if only is nil.
func OpenAtEnd(ctx context.Context, c *client.Client, topic string, only []int32) (*Tail, error) {
	return open(ctx, c, topic, client.LatestOffset, false, only)
}

// OpenInKeyOrder is Open for the topics of an entity. It keeps each key's records in order across rescales.
//
// A rescale multiplies the partitions, so a key only ever moves to a partition whose number is more than twice as high.
// Before the tail starts a partition, it therefore catches up with the partitions from which keys could have come. That
// needs no catalog.
//
// A caller can get its reply before the transaction's markers are written. To include every acknowledged command, the
// tail isn't caught up until the transactions that were open at its beginning have ended.
func OpenInKeyOrder(ctx context.Context, c *client.Client, topic string, at int64) (*Tail, error) {
	return open(ctx, c, topic, at, true, nil)
}

func open(ctx context.Context, c *client.Client, topic string, at int64, inKeyOrder bool, only []int32) (*Tail, error) {
	topics, err := c.Topics(ctx, topic)
	if err != nil {
		return nil, err
	}
	found := topics[topic]
	if found == nil {
		return nil, client.ErrUnknownTopic
	}
	partitions := found.All()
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
	written := ends
	if inKeyOrder {
		if written, err = c.ListOffsets(ctx, partitions, client.LatestOffset, false); err != nil {
			return nil, err
		}
	}
	c.Outlast() // the addresses are right, so brokers that do not answer will come back
	t := &Tail{client: c, topic: topic, id: found.ID, inbox: client.NewInbox(), opened: time.Now(), only: only}
	t.refresh = time.NewTicker(refreshInterval(len(partitions)))
	if only != nil {
		t.refresh.Stop()
	}
	t.fetcher = c.NewFetcher(client.FetcherConfig{ReadCommitted: true})
	for _, p := range partitions {
		start := starts[p]
		if start < 0 {
			start = ends[p] // all records are older
		}
		t.add(start, written[p])
	}
	if inKeyOrder {
		t.catchUpTo = ends
	}
	t.fetchReady()
	return t, nil
}

// add adds the next partition.
func (t *Tail) add(start, end int64) {
	t.offsets = append(t.offsets, start)
	t.ends = append(t.ends, end)
	t.partitions.Add(1)
}

// fetchReady begins to fetch the partitions that don't have to wait for others.
func (t *Tail) fetchReady() {
	for ; t.fetched < len(t.offsets); t.fetched++ {
		if t.only != nil && !slices.Contains(t.only, int32(t.fetched)) {
			continue
		}
		for ancestor := 0; t.catchUpTo != nil && 2*ancestor < t.fetched; ancestor++ {
			if t.offsets[ancestor] < t.catchUpTo[client.Partition{Topic: t.topic, Partition: int32(ancestor)}] {
				return
			}
		}
		p := client.Partition{Topic: t.topic, Partition: int32(t.fetched)}
		t.fetcher.OpenOf(t.id, p, t.offsets[t.fetched], client.ResetFail, t.inbox)
	}
}

// addNewPartitions looks for partitions that the topic has got. The fetcher notices if the topic was deleted.
func (t *Tail) addNewPartitions(ctx context.Context) error {
	topics, err := t.client.Topics(ctx, t.topic)
	found := topics[t.topic]
	if err != nil || found == nil || found.ID != t.id || len(found.Partitions) <= len(t.offsets) {
		return err
	}
	if t.catchUpTo != nil {
		ends, err := t.client.ListOffsets(ctx, found.All(), client.LatestOffset, true)
		if err != nil {
			return err
		}
		t.catchUpTo = ends
	}
	for len(t.offsets) < len(found.Partitions) {
		t.add(0, 0)
	}
	return nil
}

// Partitions returns the number of partitions. It is safe for concurrent use.
func (t *Tail) Partitions() int32 { return t.partitions.Load() }

// Silent returns a partition whose leader has not answered for so long, and since when, or a negative number. It is safe for
// concurrent use.
func (t *Tail) Silent(d time.Duration) (partition int32, since time.Time) {
	for p := range t.partitions.Load() {
		_, at, _ := t.fetcher.Seen(client.Partition{Topic: t.topic, Partition: p})
		if at.IsZero() {
			at = t.opened
		}
		if time.Since(at) > d {
			return p, at
		}
	}
	return -1, time.Time{}
}

// Close stops fetching.
func (t *Tail) Close() {
	t.refresh.Stop()
	t.fetcher.Close()
	t.records.Reset()
}

// CaughtUp reports whether all records that existed at the beginning were read.
func (t *Tail) CaughtUp() bool {
	for p, end := range t.ends {
		if t.offsets[p] < end {
			return false
		}
	}
	return true
}

// Next waits for records and passes them on. With untilEnd it leaves out those that did not exist at the beginning.
func (t *Tail) Next(ctx context.Context, untilEnd bool) error {
	defer t.fetchReady()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-t.refresh.C:
		return t.addNewPartitions(ctx)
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
func (t *Tail) pass(f *client.Fetched, untilEnd bool) error {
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
		if err := t.Take(p, records, nil); err != nil {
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
func (t *Tail) skip(p client.Partition, err error) error {
	var damaged *client.UnreadableError
	var lost *client.OffsetError
	switch {
	case errors.As(err, &damaged):
		t.offsets[p.Partition] = damaged.Last + 1
	case errors.As(err, &lost): // deleted before they were read
		offset := min(max(lost.Offset, lost.Start), lost.End)
		t.offsets[p.Partition] = offset
		t.fetcher.OpenOf(t.id, p, offset, client.ResetFail, t.inbox)
	default:
		return err
	}
	return t.Take(p.Partition, nil, err)
}
