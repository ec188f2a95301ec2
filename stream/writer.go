package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/input"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/stream/internal/process/outage"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// ErrUnacknowledged means that a [Writer] stopped waiting before the cluster acknowledged the records, for example
// because ctx was canceled. The records may have been written, or may still be written later. Any other error means
// that nothing was written.
var ErrUnacknowledged = client.ErrUnacknowledged

// Writer writes records to a topic from outside a topology, for example from an HTTP handler, script or test. Get one
// from [App.Writer], or from [NewWriter] if you have no App. It is safe for concurrent use, and concurrent writes are
// batched.
//
// A write returns once all in-sync replicas have stored the records. Keys are assigned to partitions with Kafka's
// default partitioner. Internal retries never create duplicates, and an invalid record, such as an oversized one,
// doesn't affect other records.
//
// During a broker or Schema Registry outage, writes block until ctx is done. If the Writer has never reached the
// cluster, they give up after Config.StartTimeout.
type Writer[K, V any] struct {
	topic topology.Topic[K, V]
	to    *topicWriter
	owner bool // whether Close closes the connections
}

// topicWriter holds the connections for one topic. Several Writers can share it.
type topicWriter struct {
	client *client.Client
	writer *client.Writer
	tracer plan.Tracer // can be nil
	create string      // what to do if the topic is missing
	// failure is set if the writer couldn't be created, or if its app has stopped.
	failure atomic.Pointer[error]
}

// sharedWriters caches an App's writers by topic.
type sharedWriters struct {
	mu      sync.Mutex
	byTopic map[string]*topicWriter
	closed  bool
}

// Writer returns a Writer that uses the App's connection settings:
//
//	err := app.Writer(orders).Write(ctx, "o-17", order)
//
// The call is cheap, because all writers for a topic share their connections. You can write before calling Run, but
// once Run returns, writes fail with [ErrNotRunning]. The topic needn't be part of the topology. Writes aren't
// included in the App's transactions.
func (a *App) Writer[K, V any](topic topology.Topic[K, V]) *Writer[K, V] {
	if err := checkTopic(topic); err != nil {
		return &Writer[K, V]{topic: topic, to: failedWriter(err)}
	}
	advice := func() string { return adviceIfMissing(topic, a.cfg.Bootstrap) }
	return &Writer[K, V]{topic: topic.Using(a.cfg.SchemaRegistry), to: a.writers.get(&a.cfg, topic.Name, advice)}
}

func (s *sharedWriters) get(config *Config, topic string, advice func() string) *topicWriter {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return failedWriter(ErrNotRunning)
	}
	if w := s.byTopic[topic]; w != nil {
		return w
	}
	w, err := newTopicWriter(config, topic, advice())
	if err != nil {
		return failedWriter(err)
	}
	if s.byTopic == nil {
		s.byTopic = map[string]*topicWriter{}
	}
	s.byTopic[topic] = w
	return w
}

func (s *sharedWriters) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for _, w := range s.byTopic {
		w.failure.Store(&ErrNotRunning)
		w.close()
	}
}

// NewWriter returns a Writer that doesn't depend on an App. Create one, reuse it, and close it when you are done. It
// connects on first use. From config, it uses only the connection settings, SchemaRegistry, StartTimeout,
// Compression, Logger and Tracer.
func NewWriter[K, V any](config Config, topic topology.Topic[K, V]) (*Writer[K, V], error) {
	if err := cmp.Or(checkTopic(topic), config.completeOthers()); err != nil {
		return nil, err
	}
	to, err := newTopicWriter(&config, topic.Name, adviceIfMissing(topic, config.Bootstrap))
	if err != nil {
		return nil, err
	}
	return &Writer[K, V]{topic: topic.Using(config.SchemaRegistry), to: to, owner: true}, nil
}

func newTopicWriter(config *Config, topic, create string) (*topicWriter, error) {
	c, err := newClient(*config)
	if err != nil {
		return nil, err
	}
	w, err := c.NewWriter(topic, config.codec())
	if err != nil {
		c.Close()
		return nil, err
	}
	return &topicWriter{client: c, writer: w, tracer: plan.OpenTracer(config.Tracer), create: create}, nil
}

func failedWriter(err error) *topicWriter {
	w := &topicWriter{}
	w.failure.Store(&err)
	return w
}

// write sends records to the topic. If ctx carries a trace, it is attached to the records that don't already have one.
func (w *topicWriter) write(ctx context.Context, topic string, records []plan.Record) error {
	if w.tracer == nil {
		return w.writer.Write(ctx, records...)
	}
	_, trace, end := w.tracer.Start(ctx, plan.Step{Kind: plan.SendStep, Topic: topic, Records: len(records)})
	if trace.Parent != "" {
		for i := range records {
			records[i].Headers = plan.WithDefaultTrace(records[i].Headers, trace)
		}
	}
	err := w.writer.Write(ctx, records...)
	end(err)
	return err
}

func (w *topicWriter) close() {
	w.writer.Close()
	w.client.Close()
}

func checkTopic[K, V any](topic topology.Topic[K, V]) error {
	if topic.Name == "" || topic.Key == nil || topic.Value == nil {
		return fmt.Errorf("stream: topic %q needs a name, a serde for keys and one for values: use topology.NewTopic", topic.Name)
	}
	return nil
}

// connectTo completes config and returns a client for programs that use a topic without an app.
func connectTo[K, V any](config *Config, topic topology.Topic[K, V]) (*client.Client, error) {
	if err := cmp.Or(checkTopic(topic), config.completeOthers()); err != nil {
		return nil, err
	}
	return newClient(*config)
}

// Write writes a record with the current time. A nil key or value is null.
func (w *Writer[K, V]) Write(ctx context.Context, key K, value V) error {
	return w.WriteRecords(ctx, &topology.Record[K, V]{Key: key, Value: value})
}

// Delete writes a null value, which removes the key from tables and compacted topics.
func (w *Writer[K, V]) Delete(ctx context.Context, key K) error {
	deletions := Writer[K, []byte]{topic: topology.NewTopic(w.topic.Name, w.topic.Key, serde.Bytes), to: w.to}
	return deletions.Write(ctx, key, nil)
}

// WriteRecords writes several records and waits until all are acknowledged. A zero Time means the current time.
// Records with the same key keep their order. The write isn't atomic: readers may see some records before others, and
// after [ErrUnacknowledged], some may be missing.
func (w *Writer[K, V]) WriteRecords(ctx context.Context, records ...*topology.Record[K, V]) error {
	if err := w.to.failure.Load(); err != nil {
		return *err
	}
	raw := make([]plan.Record, len(records))
	for i, r := range records {
		var err error
		raw[i], err = w.encode(ctx, r)
		if err != nil {
			return w.explain(err)
		}
	}
	return w.explain(w.to.write(ctx, w.topic.Name, raw))
}

// WriteToAll writes r to every partition, regardless of its key. Use it for heartbeat records that advance event
// time, so that windows close even in quiet partitions. If r has a key, the copies get the header "leat.heartbeat", so that
// an app doesn't take them for misplaced.
func (w *Writer[K, V]) WriteToAll(ctx context.Context, r *topology.Record[K, V]) error {
	if err := w.to.failure.Load(); err != nil {
		return *err
	}
	raw, err := w.encode(ctx, r)
	if len(raw.Key) > 0 {
		raw.Headers = plan.MarkHeartbeat(raw.Headers)
	}
	if err == nil {
		err = w.to.writer.WriteToAll(ctx, raw)
	}
	return w.explain(err)
}

// Partitions fetches the topic's partition count from the cluster.
func (w *Writer[K, V]) Partitions(ctx context.Context) (int, error) {
	if err := w.to.failure.Load(); err != nil {
		return 0, *err
	}
	n, err := w.to.writer.Partitions(ctx)
	return n, w.explain(err)
}

func (w *Writer[K, V]) encode(ctx context.Context, r *topology.Record[K, V]) (raw plan.Record, err error) {
	raw = plan.Record{Timestamp: r.Time.UnixMilli(), Headers: plan.SchemaIDsOf(w.topic.Key, w.topic.Value).Without(r.Headers)}
	if r.Time.IsZero() {
		raw.Timestamp = time.Now().UnixMilli()
	}
	err = outage.Outlast(ctx, nil, func() (err error) {
		raw.Key, raw.Value, err = w.topic.Encode(r)
		return err
	})
	if limited, ok := w.topic.Value.(input.Limited); ok && err == nil {
		err = limited.CheckNew(raw.Value)
	}
	return raw, err
}

func (w *Writer[K, V]) explain(err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, client.ErrNotAuthorized) {
		err = fmt.Errorf("%w: an administrator can allow it with `leat topology acls --write %s`", err, w.topic.Name)
	}
	return fmt.Errorf("stream: write to topic %q: %w", w.topic.Name, howToCreate(err, w.to.create))
}

// howToCreate appends advice to an unknown-topic error. It returns other errors unchanged.
func howToCreate(err error, advice string) error {
	if errors.Is(err, client.ErrUnknownTopic) {
		return fmt.Errorf("%w: %s", err, advice)
	}
	return err
}

// adviceIfMissing says what to do if a topic doesn't exist.
func adviceIfMissing[K, V any](topic topology.Topic[K, V], bootstrap []string) string {
	if entityinfo.IsEventTopic(topic.Name, topic.Value.Name()) {
		return "if its entity is new, start the entity's app; otherwise recover the events as docs/operations/lost-topics.md describes"
	}
	return "create it with: " + sealed.Open(&topic).CreateCommand(topic.Name, bootstrap...)
}

// Close closes the connections, and pending writes return [ErrUnacknowledged]. It does nothing for a Writer obtained
// from [App.Writer].
func (w *Writer[K, V]) Close() {
	if w.owner {
		w.to.close()
	}
}
