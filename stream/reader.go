package stream

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/internal/process/outage"
	"github.com/leatlog/leat/stream/internal/process/tail"
	"github.com/leatlog/leat/topology"
)

// ReadOption configures [Read]. See [Since], [OnlyNew] and [UntilEnd].
type ReadOption func(*readOptions)

type readOptions struct{ tail tail.Options }

// Since starts each partition at the first record whose timestamp is t or later.
func Since(t time.Time) ReadOption { return func(o *readOptions) { o.tail.At = max(0, t.UnixMilli()) } }

// OnlyNew skips the records that already exist when iteration begins.
func OnlyNew() ReadOption { return func(o *readOptions) { o.tail.At = client.LatestOffset } }

// UntilEnd stops after the records that existed when iteration began, instead of waiting for more.
func UntilEnd() ReadOption { return func(o *readOptions) { o.tail.UntilEnd = true } }

// Read iterates over a topic's committed records, without joining a consumer group. By default, it starts at the
// oldest record and waits for new ones until ctx is done. Records are in order within each partition. An entity's
// events are in order for each key, even across a rescale.
//
//	for r, err := range stream.Read(ctx, config, orders, stream.UntilEnd()) {
//		if err != nil {
//			return err
//		}
//		fmt.Println(r.Key, r.Value)
//	}
//
// If a record can't be read, Read yields an error with its partition and offset, and you may continue with the next
// record. Any other error, such as a missing topic, ends the iteration. Cancellation of ctx is reported as an error
// only with [UntilEnd]. Read waits out broker and Schema Registry outages.
//
// You may retain the yielded records. As with [NewWriter], config needs only the connection settings.
func Read[K, V any](ctx context.Context, config Config, topic topology.Topic[K, V], options ...ReadOption) iter.Seq2[*topology.Record[K, V], error] {
	o := readOptions{tail.Options{At: client.EarliestOffset}}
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
		o.tail.InKeyOrder = entityinfo.IsEventTopic(topic.Name, topic.Value.Name())
		waiting := outage.Log(config.Logger)
		wrap := func(err error) error { return fmt.Errorf("stream: read topic %q: %w", topic.Name, err) }
		err = tail.Read(ctx, c, topic.Name, o.tail, func(partition int32, records []plan.Record, err error) error {
			if err != nil && !yield(nil, wrap(err)) {
				return errEnough
			}
			for _, raw := range records {
				var decoded []*topology.Record[K, V]
				err := outage.Outlast(ctx, waiting, func() (err error) {
					decoded, err = topic.DecodeAll(raw.Key, raw.Value, time.UnixMilli(raw.Timestamp), plan.CloneHeaders(raw.Headers))
					return err
				})
				if outage.CanPass(err) { // a temporary error only gets here if ctx ended during the retries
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
		if failed && (ctx.Err() == nil || o.tail.UntilEnd) {
			yield(nil, wrap(howToCreate(err, adviceIfMissing(topic, config.Bootstrap))))
		}
	}
}

// errEnough signals that the caller has stopped iterating.
var errEnough = errors.New("enough records")
