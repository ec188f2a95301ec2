package stream

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/memory"
	"github.com/leatlog/leat/stream/internal/engine/task"
	"github.com/leatlog/leat/stream/internal/process/outage"
	"github.com/leatlog/leat/stream/internal/process/tail"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// TopicView keeps the latest value of each key of a topic in memory. It lets HTTP handlers, scripts and tests look up
// rows in a compacted topic, such as an app's output. To query an app's own stores, use [App.Table]. A TopicView is
// safe for concurrent use.
//
// If a key appears in several partitions because partitions were added, the record with the later timestamp wins.
//
// The view updates itself in the background. After a failure, it logs the error and keeps retrying, while it
// continues to serve the existing rows. [TopicView.Err] reports whether those rows are current.
type TopicView[K, V any] struct {
	rows     statekey.Reader[K, V]
	reader   state.Reader
	follower *follower
}

// follower keeps the table of a TopicView up to date.
type follower struct {
	client *client.Client
	topic  string
	log    zerolog.Logger
	table  *task.Global
	recode plan.Recoder
	// invalid is the latest error from decoding a record's key. It is cleared when the topic is reloaded.
	invalid error
	stop    func() // see background.Go

	tail    atomic.Pointer[tail.Tail]
	problem atomic.Pointer[error]
}

// OpenTopicView loads the topic's current contents and returns a view of them. ctx applies only to this initial load.
// If a batch is damaged, the error wraps a [report.UnreadableError]. As with [NewWriter], config needs only the
// connection settings. Close the view when you are done with it.
func OpenTopicView[K, V any](ctx context.Context, config Config, topic topology.Topic[K, V]) (*TopicView[K, V], error) {
	c, err := connectTo(&config, topic)
	if err != nil {
		return nil, err
	}
	f := &follower{client: c, topic: topic.Name, log: config.Logger.With().Str("topic", topic.Name).Logger()}
	f.recode = plan.NewRecoder(config.SchemaRegistry, topic.Name, topic.Key, topic.Value)
	if err := f.open(ctx); err != nil {
		f.close()
		return nil, fmt.Errorf("stream: view of topic %q: %w", topic.Name, howToCreate(err, adviceIfMissing(topic, config.Bootstrap)))
	}
	keys := serde.Bind(topic.Key, serde.Place{})
	values := topic.Using(config.SchemaRegistry).Value
	rows := statekey.ReaderOf(statekey.NewRows(state.Spec{Name: topic.Name}, keys, values))
	return &TopicView[K, V]{rows, f.table.Reader(), f}, nil
}

// Get returns the latest value of a key. It returns an error if the value cannot be decoded.
func (v *TopicView[K, V]) Get(key K) (value V, found bool, err error) {
	stored, err := v.rows.AppendKey([]byte{}, key)
	if err != nil {
		return value, false, err
	}
	row, found, err := v.reader.Get(nil, stored)
	if err != nil || !found {
		return value, false, err
	}
	_, value, _, found, err = v.rows.Decode(stored, row)
	return value, found, err
}

// All yields the rows that exist when the loop begins, in the order of the encoded keys. If a row cannot be decoded, All yields
// an error and can continue with the next row.
func (v *TopicView[K, V]) All() iter.Seq2[Entry[K, V], error] {
	return func(yield func(Entry[K, V], error) bool) {
		err := v.reader.Scan(nil, nil, false, func(stored, row []byte) bool {
			key, value, timestamp, _, err := v.rows.Decode(stored, row)
			return yield(Entry[K, V]{key, value, time.UnixMilli(timestamp).UTC()}, err)
		})
		if err != nil {
			yield(Entry[K, V]{}, err)
		}
	}
}

// silence is how long a partition leader may be unresponsive before Err reports an error.
const silence = 10 * time.Second

// Err returns an error if the view may be stale, because a broker hasn't responded for 10 seconds or records couldn't
// be read.
func (v *TopicView[K, V]) Err() error {
	f := v.follower
	if problem := f.problem.Load(); problem != nil {
		return fmt.Errorf("stream: view of topic %q: %w", f.topic, *problem)
	}
	if p, since := f.tail.Load().Silent(silence); p >= 0 {
		return fmt.Errorf("stream: view of topic %q: the leader of partition %d has not answered since %s", f.topic, p, since.Format(time.RFC3339))
	}
	return nil
}

// Close stops updating the view and releases its resources. Afterwards, Get and All return errors.
func (v *TopicView[K, V]) Close() { v.follower.close() }

// open reads the topic up to its end and starts to follow it.
func (f *follower) open(ctx context.Context) (err error) {
	f.table, err = task.NewGlobal(ctx, memory.New(), f.topic)
	if err != nil {
		return err
	}
	if err := f.load(ctx); err != nil {
		return err
	}
	f.stop = background.Go(context.Background(), f.follow)
	return nil
}

func (f *follower) close() {
	if f.stop != nil {
		f.stop()
	}
	if t := f.tail.Load(); t != nil {
		t.Close()
	}
	if f.table != nil {
		_ = f.table.Close() // an in-memory table has nothing to flush
	}
	f.client.Close()
}

// load reads the topic from its beginning to its end.
func (f *follower) load(ctx context.Context) error {
	t, err := tail.Open(ctx, f.client, f.topic, tail.Options{At: client.EarliestOffset})
	if err != nil {
		return err
	}
	if old := f.tail.Swap(t); old != nil {
		old.Close()
	}
	f.invalid = nil
	t.Take = func(partition int32, records []plan.Record, err error) error {
		if err != nil && !errors.Is(err, client.ErrOffsetOutOfRange) { // out of range only means that records were deleted during the load
			return err
		}
		return f.apply(ctx, partition, records)
	}
	for !t.CaughtUp() {
		if err := t.Next(ctx); err != nil {
			return err
		}
	}
	t.Take = func(partition int32, records []plan.Record, err error) error {
		if err != nil {
			return err
		}
		f.table.CaughtUp()
		return f.apply(ctx, partition, records)
	}
	if err := f.table.Replace(); err != nil {
		return err
	}
	f.problem.Store(nil)
	if invalid := f.invalid; invalid != nil {
		f.problem.Store(&invalid)
	}
	return nil
}

// apply stores records in the table, prefixing each value with its timestamp.
func (f *follower) apply(ctx context.Context, partition int32, records []plan.Record) error {
	var waited *error
	defer func() { f.problem.CompareAndSwap(waited, nil) }()
	waiting := func(err error) {
		outage.Log(f.log)(err)
		if f.problem.CompareAndSwap(waited, &err) {
			waited = &err
		}
	}
	invalid := func(err error) {
		f.log.Warn().Err(err).Msg("the view lacks a record whose key cannot be decoded")
		f.invalid = err
		f.problem.Store(&err)
	}
	if err := outage.Recode(ctx, f.recode, records, waiting, invalid); err != nil {
		return err
	}
	for i := range records {
		if r := &records[i]; r.Value != nil {
			r.Value = append(binary.BigEndian.AppendUint64(nil, uint64(r.Timestamp)), r.Value...)
		}
	}
	return f.table.Apply(partition, records)
}

// follow applies new records until ctx is done. After an error, for example because the topic was recreated, it
// reloads the topic from the beginning. Readers see the old rows until the reload succeeds.
func (f *follower) follow(ctx context.Context) {
	var wait time.Duration
	for ctx.Err() == nil {
		err := f.tail.Load().Next(ctx)
		if err == nil {
			wait = 0
		}
		for err != nil && ctx.Err() == nil {
			f.log.Warn().Err(err).Msg("could not follow the topic; reloading it")
			f.problem.Store(new(err))
			wait = reloadBackoff.Next(wait)
			if !pause.For(ctx, wait) {
				return
			}
			if err = f.table.BeginAnew(); err == nil {
				err = f.load(ctx)
			}
		}
	}
}

var reloadBackoff = pause.Backoff{First: 100 * time.Millisecond, Longest: 10 * time.Second}
