package stream

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/leatlog/leat/internal/engine/bridge"
	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/outage"
	"github.com/leatlog/leat/stream/internal/tail"
	"github.com/leatlog/leat/topology"
)

// ReadOption is an option of [Read]: [Since], [OnlyNew] or [UntilEnd].
type ReadOption func(*readOptions)

type readOptions struct {
	at       int64 // as for client.ListOffsets
	untilEnd bool
	// isEvents is set if the topic has the events of an entity.
	isEvents bool
}

// Since begins in each partition with the first record whose timestamp is t or later.
func Since(t time.Time) ReadOption { return func(o *readOptions) { o.at = max(0, t.UnixMilli()) } }

// OnlyNew leaves out the records that exist when the loop begins.
func OnlyNew() ReadOption { return func(o *readOptions) { o.at = client.LatestOffset } }

// UntilEnd ends the loop after the last record that exists when the loop begins.
func UntilEnd() ReadOption { return func(o *readOptions) { o.untilEnd = true } }

// Read yields the records of a topic, without a consumer group. By default it begins with the oldest record and waits for
// new ones until ctx ends. Records of one partition are in order, and so are the events of an entity's key, even across a
// rescale. Records of open and aborted transactions are left out.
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
// only with [UntilEnd]. While brokers or a Schema Registry do not answer, Read waits.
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
		topic := topic.Using(config.SchemaRegistry)
		o := o
		o.isEvents = entityinfo.IsEventTopic(topic.Name, topic.Value.Name())
		waiting := outage.Log(config.Logger)
		wrap := func(err error) error { return fmt.Errorf("stream: read topic %q: %w", topic.Name, err) }
		err = readTopic(ctx, c, topic.Name, o, func(partition int32, records []plan.Record, err error) error {
			if err != nil && !yield(nil, wrap(err)) {
				return errEnough
			}
			for _, raw := range records {
				var decoded []*topology.Record[K, V]
				err := outage.Outlast(ctx, waiting, func() (err error) {
					decoded, err = topic.DecodeAll(raw.Key, raw.Value, time.UnixMilli(raw.Timestamp), plan.CloneHeaders(raw.Headers))
					return err
				})
				if outage.CanPass(err) { // ctx has ended
					return err
				}
				if err != nil && !yield(nil, wrap(fmt.Errorf("partition %d, offset %d: %w", partition, raw.Offset, err))) {
					return errEnough
				}
				for _, r := range decoded {
					if !yield(r, nil) {
						return errEnough
					}
				}
			}
			return nil
		})
		failed := err != nil && err != errEnough
		if failed && (ctx.Err() == nil || o.untilEnd) {
			yield(nil, wrap(howToCreate(err, bridge.CreateCommand(topic, config.Bootstrap...))))
		}
	}
}

// errEnough ends the reading.
var errEnough = errors.New("enough records")

func readTopic(ctx context.Context, c *client.Client, topic string, o readOptions, take tail.TakeFunc) error {
	open := tail.Open
	if o.isEvents {
		open = tail.OpenInKeyOrder
	}
	t, err := open(ctx, c, topic, o.at)
	if err != nil {
		return err
	}
	defer t.Close()
	t.Take = take
	for !o.untilEnd || !t.CaughtUp() {
		if err := t.Next(ctx, o.untilEnd); err != nil {
			return err
		}
	}
	return nil
}
