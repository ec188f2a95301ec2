package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/wake"
)

// ReadToEnd reads a partition from the given offset to its current end offset, which it returns. It includes records
// from open and aborted transactions. See [Client.ReadRange].
func (c *Client) ReadToEnd(ctx context.Context, p Partition, from int64, each func(*record.Record) error) (end int64, err error) {
	if end, err = c.ListOffset(ctx, p, LatestOffset); err != nil {
		return 0, err
	}
	return end, c.readRetained(ctx, p, from, end, false, each)
}

// ReadCommitted reads a partition's committed records in the offset range [from, to). If to is [LatestOffset], it reads
// to the partition's current end. It waits for open transactions. See [Client.ReadRange].
func (c *Client) ReadCommitted(ctx context.Context, p Partition, from, to int64, each func(*record.Record) error) (err error) {
	if to == LatestOffset {
		if to, err = c.ListOffset(ctx, p, LatestOffset); err != nil {
			return err
		}
	}
	return c.readRetained(ctx, p, from, to, true, each)
}

// EachPartition calls each for a topic's partitions in order, until the first error. A missing topic has no partitions.
func (c *Client) EachPartition(ctx context.Context, topic string, each func(Partition) error) error {
	topics, err := c.Topics(ctx, topic)
	if err != nil || topics[topic] == nil {
		return err
	}
	for _, p := range topics[topic].All() {
		if err := each(p); err != nil {
			return err
		}
	}
	return nil
}

// ReadTopic reads all of a topic's committed records, one partition after the other. The topic need not exist. If the
// callback returns [io.EOF], ReadTopic continues with the next partition.
func (c *Client) ReadTopic(ctx context.Context, topic string, each func(*record.Record) error) error {
	return c.EachPartition(ctx, topic, func(p Partition) error {
		if err := c.ReadCommitted(ctx, p, 0, LatestOffset, each); err != nil {
			return fmt.Errorf("read %v: %w", p, err)
		}
		return nil
	})
}

// HasRecord reports whether [Client.ReadToEnd] finds a wanted record. It stops at the first one.
func (c *Client) HasRecord(ctx context.Context, p Partition, from int64, isWanted func(*record.Record) bool) (found bool, err error) {
	_, err = c.ReadToEnd(ctx, p, from, func(r *record.Record) error {
		found = isWanted(r)
		if found {
			return io.EOF
		}
		return nil
	})
	return found, err
}

// readRetained reads the part of a range that retention hasn't deleted yet.
func (c *Client) readRetained(ctx context.Context, p Partition, from, to int64, committed bool, each func(*record.Record) error) error {
	if from >= to {
		return nil
	}
	start, err := c.ListOffset(ctx, p, EarliestOffset)
	if err != nil {
		return err
	}
	return c.ReadRange(ctx, p, max(from, start), to, committed, each)
}

// ReadRange passes a partition's records in the offset range [from, to) to the callback, in order, and stops at the
// callback's first error, which it returns unless it is [io.EOF]. The range must not extend past the end of the partition.
// Deleted records are skipped. If committed is true, so are records from open and aborted transactions. A record is
// valid only during the callback.
func (c *Client) ReadRange(ctx context.Context, p Partition, from, to int64, committed bool, each func(*record.Record) error) error {
	if from >= to {
		return nil
	}
	// Keep MaxWait short. The first response usually covers the whole range, and a long poll after it would tie up the
	// shared connection.
	cfg := FetcherConfig{MaxWait: 10 * time.Millisecond, ReadCommitted: committed, short: true}
	err := c.Read(ctx, cfg, ResetEarliest, map[Partition]int64{p: from}, func(_ Partition, records *Records) error {
		for i := range records.Records {
			if r := &records.Records[i]; r.Offset < to {
				if err := each(r); err != nil {
					return err
				}
			}
		}
		if records.Next >= to {
			return io.EOF
		}
		return nil
	})
	if err != nil && errors.Is(err, ctx.Err()) {
		return fmt.Errorf("client: read partition %s up to offset %d: %w", p, to, err)
	}
	return err
}

// Read reads partitions starting at the given offsets, and passes their records to the callback in chunks. It runs
// until ctx is done or the callback returns an error. Read returns that error, or nil for [io.EOF].
//
// The records are valid only during the callback. A chunk may be empty, but its Next field always shows how far the
// partition has been read.
func (c *Client) Read(ctx context.Context, cfg FetcherConfig, reset Reset, from map[Partition]int64, each func(Partition, *Records) error) error {
	return c.ReadOf(ctx, [16]byte{}, cfg, reset, from, each)
}

// ReadOf is like [Client.Read], but fails with [ErrTopicRecreated] if the topic doesn't have the given ID.
func (c *Client) ReadOf(ctx context.Context, topic [16]byte, cfg FetcherConfig, reset Reset, from map[Partition]int64, each func(Partition, *Records) error) error {
	f := c.NewFetcher(cfg)
	defer f.Close()
	inbox := NewInbox()
	for p, offset := range from {
		if err := checkTopics(ctx, kmsg.ACLOperationRead, p.Topic); err != nil {
			return err
		}
		f.OpenOf(topic, p, offset, reset, inbox)
	}
	var records Records
	for {
		if !wake.Await(ctx, inbox.Ready()) {
			return ctx.Err()
		}
		for _, fetched := range inbox.Take(nil) {
			for more := true; more; more = !fetched.Done() {
				records.Reset()
				err := fetched.Err
				if err == nil {
					err = fetched.Decode(&records, 1)
				}
				if unreadable, ok := errors.AsType[*UnreadableError](err); ok && c.cfg.Unreadable != nil {
					c.cfg.Unreadable(unreadable)
					records.Next = unreadable.Last + 1
				} else if err != nil {
					return err
				}
				if err := each(fetched.Partition, &records); err == io.EOF {
					return nil
				} else if err != nil {
					return err
				}
			}
			fetched.Release()
		}
	}
}
