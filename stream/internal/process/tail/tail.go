// Package tail follows a topic without a consumer group.
package tail

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/progress"
)

// TakeFunc receives a partition's next records, or an error that describes unreadable records. The records are valid
// only during the call. Returning an error stops the reading.
type TakeFunc func(partition int32, records []plan.Record, err error) error

// Tail reads a topic's committed records, including those in partitions that are added later. It is not safe for
// concurrent use.
type Tail struct {
	// Take receives the records. Set it before the first call to Next.
	Take TakeFunc

	client  *client.Client
	topic   string
	options Options
	id      [16]byte
	fetcher *client.Fetcher
	inbox   *client.Inbox
	refresh *time.Ticker // triggers the check for new partitions
	records client.Records
	opened  time.Time
	// partitions mirrors len(offsets), so that other goroutines can read it.
	partitions atomic.Int32
	// offsets holds the next offset to read in each partition. ends holds the partitions' end offsets when the Tail was
	// opened.
	offsets, ends []int64
	fresh         []progress.Freshness // by partition, see AsOf
	// fetched is the number of partitions that are being fetched. The others wait, see Options.InKeyOrder.
	fetched int
	// catchUpTo holds the offsets that older partitions must reach before newer partitions are read. It is nil unless the
	// Tail was opened with Options.InKeyOrder.
	catchUpTo map[client.Partition]int64
}

// refreshInterval returns how often to check for new partitions. Each response takes about 40 bytes per partition, so
// large topics are checked less often. That keeps the traffic to about 1 kB/s.
func refreshInterval(partitions int) time.Duration {
	return max(2*time.Second, time.Duration(partitions)*time.Second/32)
}

// Options selects the records that a [Tail] reads.
type Options struct {
	// At is where to start: a timestamp in milliseconds, [client.EarliestOffset] or [client.LatestOffset].
	At int64
	// From, if not nil, replaces At with an offset for each partition. The Tail then reads no further partitions.
	From []int64
	// UntilEnd omits the records that are written after the Tail was opened.
	UntilEnd bool
	// Only, if not nil, restricts reading to these partitions.
	Only []int32
	// InKeyOrder is for an entity's topics. It keeps each key's records in order across rescales.
	//
	// A rescale multiplies the partition count, so a key only ever moves to a partition whose number is more than twice
	// as high. Before the tail starts a partition, it therefore catches up with every partition that its keys could have
	// come from. That requires no catalog.
	//
	// A caller can receive its reply before the transaction's markers are written. To include every acknowledged command,
	// the tail doesn't count as caught up until the transactions that were open at its start have ended.
	InKeyOrder bool
}

// Read opens a topic and follows it, see [Tail.Follow].
func Read(ctx context.Context, c *client.Client, topic string, o Options, take TakeFunc) error {
	t, err := Open(ctx, c, topic, o)
	if err != nil {
		return err
	}
	defer t.Close()
	return t.Follow(ctx, take)
}

// Open starts reading a topic.
func Open(ctx context.Context, c *client.Client, topic string, o Options) (*Tail, error) {
	found, err := c.Topic(ctx, topic)
	if err != nil {
		return nil, err
	}
	partitions := found.All()
	if o.From != nil {
		partitions = partitions[:min(len(partitions), len(o.From))]
	}
	ends, err := c.ListOffsets(ctx, partitions, client.LatestOffset, true)
	if err != nil {
		return nil, err
	}
	starts := ends
	if o.At != client.LatestOffset && o.From == nil {
		if starts, err = c.ListOffsets(ctx, partitions, o.At, false); err != nil {
			return nil, err
		}
	}
	written := ends
	if o.InKeyOrder {
		if written, err = c.ListOffsets(ctx, partitions, client.LatestOffset, false); err != nil {
			return nil, err
		}
	}
	c.Outlast() // the addresses have proved valid, so wait out any later outage
	t := &Tail{client: c, topic: topic, id: found.ID, inbox: client.NewInbox(), opened: time.Now(), options: o}
	t.refresh = time.NewTicker(refreshInterval(len(partitions)))
	if o.Only != nil || o.From != nil {
		t.refresh.Stop()
	}
	t.fetcher = c.NewFetcher(client.FetcherConfig{ReadCommitted: true})
	for _, p := range partitions {
		start := starts[p]
		if o.From != nil {
			start = o.From[p.Partition]
		} else if start < 0 {
			start = ends[p] // all records are older
		}
		t.add(start, written[p])
	}
	if o.InKeyOrder {
		t.catchUpTo = ends
	}
	t.fetchReady()
	return t, nil
}

// add adds the next partition.
func (t *Tail) add(start, end int64) {
	t.offsets = append(t.offsets, start)
	t.ends = append(t.ends, end)
	t.fresh = append(t.fresh, progress.Freshness{})
	t.partitions.Add(1)
}

// fetchReady begins to fetch the partitions that don't have to wait for others.
func (t *Tail) fetchReady() {
	for ; t.fetched < len(t.offsets); t.fetched++ {
		if t.options.Only != nil && !slices.Contains(t.options.Only, int32(t.fetched)) {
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

// addNewPartitions checks whether partitions were added to the topic. It leaves detecting a deleted topic to the
// fetcher.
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

// Silent returns a partition whose leader hasn't answered for longer than d, and the time of its last answer. It
// returns -1 if there is no such partition. It is safe for concurrent use.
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

// Offsets returns the next offset to read in each partition. The result is valid until the next call of [Tail.Next].
func (t *Tail) Offsets() []int64 { return t.offsets }

// AsOf returns a time such that the Tail has read everything that was written between its opening and that time. The
// result only advances if AsOf is called regularly.
func (t *Tail) AsOf() time.Time {
	oldest := time.Now()
	for p, offset := range t.offsets {
		end, at, _ := t.fetcher.Seen(client.Partition{Topic: t.topic, Partition: int32(p)})
		reached := t.fresh[p].Observe(progress.Partition{Committed: offset, End: end}, at)
		oldest = pause.Earlier(oldest, reached)
	}
	return pause.Later(oldest, t.opened)
}

// Close stops fetching.
func (t *Tail) Close() {
	t.refresh.Stop()
	t.fetcher.Close()
	t.records.Reset()
}

// CaughtUp reports whether the Tail has read all records that existed when it was opened.
func (t *Tail) CaughtUp() bool {
	for p, end := range t.ends {
		if t.offsets[p] < end {
			return false
		}
	}
	return true
}

// Follow passes records to take until an error occurs. With Options.UntilEnd, it returns nil once the Tail has caught up.
func (t *Tail) Follow(ctx context.Context, take TakeFunc) (err error) {
	t.Take = take
	for err == nil && (!t.options.UntilEnd || !t.CaughtUp()) {
		err = t.Next(ctx)
	}
	return err
}

// Next waits for records and passes them to Take.
func (t *Tail) Next(ctx context.Context) error {
	defer t.fetchReady()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-t.refresh.C:
		return t.addNewPartitions(ctx)
	case <-t.inbox.Ready():
	}
	for _, f := range t.inbox.Take(nil) {
		if err := t.pass(f); err != nil {
			return err
		}
		f.Release()
	}
	return nil
}

// pass decodes a fetch response and passes its records to Take.
func (t *Tail) pass(f *client.Fetched) error {
	if f.Err != nil {
		return t.skip(f.Partition, f.Err)
	}
	p := f.Partition.Partition
	for more := true; more; more = !f.Done() {
		t.records.Reset()
		unreadable := f.Decode(&t.records, 1)
		records := t.records.Records
		for t.options.UntilEnd && len(records) > 0 && records[len(records)-1].Offset >= t.ends[p] {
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
