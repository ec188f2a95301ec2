// Package follow lets processes agree on a few facts through partition 0 of a compacted topic. Each process appends to the topic
// and applies all of its records in order, so all of them come to the same result.
//
// The facts can't be recomputed, so a topic that has existed is never created again. See [catalog.Original].
package follow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/wake"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/entity/vaulttopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/process/coalesce"
)

// retryPause is the time after which a topic that could not be read is tried again.
const retryPause = time.Second

// Config configures a [Topic].
type Config struct {
	// Cluster supplies the connection settings, StartTimeout, ReplicationFactor and Logger.
	Cluster stream.Config
	Name    string
	// Schedule determines the settings that the topic must have.
	Schedule vaulttopic.Schedule
	// Apply is called for each record, from a single goroutine. The record is valid only during the call. If Apply fails,
	// it is retried with the same record until it succeeds.
	Apply func(*plan.Record) error
}

// Topic is a topic that this process follows. It is safe for concurrent use.
type Topic struct {
	// Client is connected to the cluster until Close.
	Client *client.Client
	// ID is the topic's ID, in the format of [plantopic.TopicID].
	ID string
	// Cluster is the cluster's ID when the topic was opened.
	Cluster string

	cfg       Config
	original  catalog.Original
	partition client.Partition
	log       zerolog.Logger
	writer    *client.Writer
	syncs     *coalesce.Requests[struct{}]
	stop      func() // see background.Go

	mu      sync.Mutex
	next    int64         // the offset of the first record that is not applied
	problem error         // why the topic cannot be read at the moment, or nil
	changed chan struct{} // closed and replaced when next or problem is set
	// applied is the last applied record, and verified is the last one that a check has found in the topic again.
	applied, verified landmark
	// completeAt is the last time at which all of the topic's records were known to be applied.
	completeAt time.Time
	// loss is nil unless the topic is lost, and may be read without mu. intact ends when loss is set.
	loss      atomic.Pointer[catalog.Loss]
	intact    context.Context
	endIntact context.CancelFunc
}

// Connect returns a client for work on an app, an entity or a vault.
// Like an app, it waits a minute for the brokers by default.
func Connect(to stream.Config, clientID string) (*client.Client, error) {
	return client.New(client.Config{
		Bootstrap: to.Bootstrap, Dialer: to.Dialer, TLS: to.TLS, SASL: to.SASL,
		ClientID: clientID, Logger: to.Logger, RetryTimeout: cmp.Or(to.StartTimeout, time.Minute),
	})
}

// Open creates the topic if it is new, and returns when all of its records are applied. Afterwards ctx has no effect.
func Open(ctx context.Context, cfg Config) (*Topic, error) {
	to := cfg.Cluster
	c, err := Connect(to, cfg.Name)
	if err != nil {
		return nil, err
	}
	t := &Topic{
		Client: c, cfg: cfg, partition: client.Partition{Topic: cfg.Name}, log: to.Logger.With().Str("topic", cfg.Name).Logger(),
		stop: func() {}, changed: make(chan struct{}), original: catalog.VaultIn(cfg.Name),
	}
	t.intact, t.endIntact = context.WithCancel(context.Background())
	t.syncs = coalesce.New(0, t.readToEnd)
	if err := t.open(ctx); err != nil {
		t.Close()
		return nil, err
	}
	return t, nil
}

func (t *Topic) open(ctx context.Context) error {
	hasCatalog, err := t.checkCatalog(ctx)
	if err != nil {
		return err
	}
	found, err := t.findOrCreate(ctx)
	if err != nil {
		return t.explain(err)
	}
	t.writer, err = t.Client.NewWriter(t.cfg.Name, record.CodecNone)
	if err != nil {
		return err
	}
	t.ID = plantopic.TopicID(found.ID)
	t.Cluster, err = t.Client.ClusterID(ctx)
	if err != nil {
		return err
	}
	if err := t.original.Probe(ctx, t.Client, t.ID); err != nil {
		return err
	}
	plantopic.Protect(ctx, t.Client, t.cfg.Cluster.Logger, t.cfg.Name)
	t.Client.Outlast()
	t.stop = background.Go(context.Background(), func(ctx context.Context) { t.follow(ctx, found.ID) }, t.watch)
	if err := t.Sync(ctx); err != nil || !hasCatalog {
		return err
	}
	return t.recordID(ctx)
}

// findOrCreate looks for the topic first, because a program needs no permission to create a topic that exists.
func (t *Topic) findOrCreate(ctx context.Context) (*client.Topic, error) {
	topics, err := t.Client.Topics(ctx, t.cfg.Name)
	if err != nil {
		return nil, err
	}
	found := topics[t.cfg.Name]
	if found == nil {
		return t.cfg.Schedule.Create(ctx, t.Client, t.cfg.Name, t.cfg.Cluster.ReplicationFactor)
	}
	t.Client.ExpectTopics()
	return found, t.cfg.Schedule.Check(ctx, t.Client, found)
}

// follow applies records until ctx ends. It never skips one, and never continues in another topic with the same name.
func (t *Topic) follow(ctx context.Context, id [16]byte) {
	for logged := ""; ; {
		next, _, _ := t.progress()
		err := t.Client.ReadOf(ctx, id, client.FetcherConfig{}, client.ResetFail, map[client.Partition]int64{t.partition: next}, t.apply)
		if ctx.Err() != nil {
			return
		}
		if err.Error() != logged {
			logged = err.Error()
			t.log.Error().Err(err).Msg("reading the topic failed; will try again every second")
		}
		t.update(func() { t.problem = err })
		pause.For(ctx, retryPause)
	}
}

// apply applies the next records.
func (t *Topic) apply(_ client.Partition, records *client.Records) error {
	if loss := t.Loss(); isRewound(loss) { // the offsets before these records now hold records that we haven't seen
		return loss
	}
	for i := range records.Records {
		r := &records.Records[i]
		if err := t.cfg.Apply(r); err != nil {
			t.update(func() { t.next = r.Offset })
			return fmt.Errorf("offset %d: %w", r.Offset, err)
		}
	}
	t.update(func() {
		if n := len(records.Records); n > 0 {
			t.applied = landmarkOf(&records.Records[n-1])
		}
		t.next = max(t.next, records.Next)
		t.problem = nil
	})
	return nil
}

func (t *Topic) update(change func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change()
	close(t.changed)
	t.changed = make(chan struct{})
}

func (t *Topic) progress() (next int64, changed <-chan struct{}, problem error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.next, t.changed, t.problem
}

// Sync waits until this process has applied every record that was appended before the call. Concurrent calls share
// their requests.
func (t *Topic) Sync(ctx context.Context) error {
	return t.unlessLost(ctx, func(ctx context.Context) error {
		_, err := t.syncs.Fresh(ctx)
		return err
	})
}

func (t *Topic) readToEnd(ctx context.Context) (none struct{}, err error) {
	began := time.Now()
	before, _, _ := t.progress()
	end, err := t.Client.ListOffset(ctx, t.partition, client.LatestOffset)
	if err != nil {
		return none, err
	}
	if end < before {
		return none, fmt.Errorf("it ends at offset %d, but was read up to %d: it has lost records, or was deleted and created again", end, before)
	}
	for {
		next, changed, problem := t.progress()
		if problem != nil {
			return none, problem
		}
		if next >= end {
			t.update(func() { t.completeAt = began })
			return none, nil
		}
		if !wake.Await(ctx, changed) {
			return none, ctx.Err()
		}
	}
}

// Append writes records, and waits until they and all records before them are applied. After an error they may have been written.
func (t *Topic) Append(ctx context.Context, records ...plan.Record) error {
	for i := range records {
		records[i].Timestamp = time.Now().UnixMilli()
	}
	write := func(ctx context.Context) error {
		return t.writer.WriteToPartition(ctx, t.partition.Partition, records...)
	}
	if err := t.unlessLost(ctx, write); err != nil {
		return err
	}
	return t.Sync(ctx)
}

func (t *Topic) explain(err error) error {
	if errors.Is(err, client.ErrNotAuthorized) {
		return fmt.Errorf("topic %q: %w: %s", t.cfg.Name, err, t.grantAdvice())
	}
	return fmt.Errorf("topic %q: %w", t.cfg.Name, err)
}

func (t *Topic) grantAdvice() string {
	return fmt.Sprintf("ask an administrator to add --vault %s to the `leat topology acls` command for this user", t.cfg.Name)
}

// Close closes the connections. Apply is not called afterwards.
func (t *Topic) Close() {
	t.syncs.Close()
	t.stop()
	if t.writer != nil {
		t.writer.Close()
	}
	t.Client.Close()
}
