package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/leatlog/leat/internal/kafka/record"
)

// ReadToEnd is [Client.ReadRange] from offset from up to the end that the partition has at the time of the call.
// It returns that end. It includes records of open and aborted transactions.
func (c *Client) ReadToEnd(ctx context.Context, p Partition, from int64, each func(*record.Record) error) (end int64, err error) {
	start, err := c.ListOffset(ctx, p, EarliestOffset)
	if err != nil {
		return 0, err
	}
	if end, err = c.ListOffset(ctx, p, LatestOffset); err != nil {
		return 0, err
	}
	return end, c.ReadRange(ctx, p, max(from, start), end, false, each)
}

// ReadRange calls each with the records of a partition whose offsets are at least from and below to, in order.
// The offset to must not exceed the end of the partition. ReadRange skips deleted records, and with committed
// also those of open and aborted transactions. A record is valid only during the call. ReadRange stops at the
// first error of each.
func (c *Client) ReadRange(ctx context.Context, p Partition, from, to int64, committed bool, each func(*record.Record) error) error {
	if from >= to {
		return nil
	}
	// Usually the first response contains everything, so a short wait for the next one is enough.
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

// Read calls each with the records of partitions from these offsets on, some at a time, until ctx ends or each
// returns an error. Read returns that error, or nil for [io.EOF]. The records are valid only during the call. There can
// be none, but their Next always tells how far the partition was read.
func (c *Client) Read(ctx context.Context, cfg FetcherConfig, reset Reset, from map[Partition]int64, each func(Partition, *Records) error) error {
	return c.ReadOf(ctx, [16]byte{}, cfg, reset, from, each)
}

// ReadOf is [Client.Read] for the topic with this id, see [Fetcher.OpenOf].
func (c *Client) ReadOf(ctx context.Context, topic [16]byte, cfg FetcherConfig, reset Reset, from map[Partition]int64, each func(Partition, *Records) error) error {
	f := c.NewFetcher(cfg)
	defer f.Close()
	inbox := NewInbox()
	for p, offset := range from {
		f.OpenOf(topic, p, offset, reset, inbox)
	}
	var records Records
	for {
		select {
		case <-inbox.Ready():
		case <-ctx.Done():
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
