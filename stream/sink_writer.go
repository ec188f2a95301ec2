package stream

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/topology/sink"
)

const (
	// targetTimeout limits each call of a target.
	targetTimeout = time.Minute
	// sinkCheckInterval is how often positions are checked and committed, and the lag is measured.
	sinkCheckInterval = time.Second
	// sinkRetention is the least time for which written records stay in their topic. A target can lose its last
	// transactions, for example in a failover, and then needs them again.
	sinkRetention = 10 * time.Minute
)

// sinkWriter writes one partition to a target. Only the target knows what it has stored, so the writer reads the position
// again after every failure.
type sinkWriter struct {
	*sinkTopic
	app       *App
	partition client.Partition
	log       zerolog.Logger
	stop      func()

	position, end atomic.Int64
	failure       atomic.Pointer[FailureHealth]

	// Only the goroutine of the writer uses the rest, until it has stopped.
	id        sink.Partition
	committed int64
	// The records before purgeTo are deleted at purgeAt.
	purgeTo int64
	purgeAt time.Time
}

func startSinkWriter(a *App, t *sinkTopic, p client.Partition) *sinkWriter {
	ctx, cancel := context.WithCancel(context.Background())
	var wait sync.WaitGroup
	w := &sinkWriter{
		sinkTopic: t, app: a, partition: p, stop: func() { cancel(); wait.Wait() },
		log: a.log.With().Str("sink", t.Operator).Int32("partition", p.Partition).Logger(),
	}
	w.position.Store(-1)
	wait.Go(func() {
		for ctx.Err() == nil {
			w.backOff(ctx, w.follow(ctx), 100*time.Millisecond, 10*time.Second)
		}
	})
	return w
}

func (w *sinkWriter) health() SinkHealth {
	h := SinkHealth{Sink: w.Operator, Partition: w.partition.Partition, Position: w.position.Load(), Failure: w.failure.Load()}
	h.Lag = max(0, w.end.Load()-max(0, h.Position))
	return h
}

// backOff reports a failure and waits. The pause doubles with each consecutive failure.
func (w *sinkWriter) backOff(ctx context.Context, err error, first, longest time.Duration) {
	if ctx.Err() != nil {
		return
	}
	attempts := 1
	if f := w.failure.Load(); f != nil {
		attempts += f.Attempts
	}
	pause := min(min(first, longest)<<min(attempts-1, 16), longest)
	pause -= rand.N(pause / 4)
	w.failure.Store(&FailureHealth{Error: err.Error(), Attempts: attempts, RetryAt: time.Now().Add(pause)})
	w.app.metrics.sinkErrors.WithLabelValues(w.Operator).Inc()
	w.app.status.report(w.explain(err))
	w.app.seldom("sink "+w.Operator, func(times int) {
		w.log.Warn().Err(err).Int("times", times).Msg("a sink has failed and tries again; its records wait")
	})
	pauseFor(ctx, pause)
}

func (w *sinkWriter) explain(err error) error {
	return fmt.Errorf("sink %q, partition %d: %w", w.Operator, w.partition.Partition, err)
}

// follow writes records from the stored position on, until it fails.
func (w *sinkWriter) follow(ctx context.Context) error {
	topic, err := w.open(ctx)
	if err != nil {
		return err
	}
	inbox := client.NewInbox()
	w.app.fetcher.AddOf(topic, w.partition, w.position.Load(), client.ResetFail, inbox)
	defer w.app.fetcher.Remove(w.partition)
	check := time.NewTicker(sinkCheckInterval)
	defer check.Stop()
	for err == nil {
		select {
		case <-ctx.Done():
			err = ctx.Err()
		case <-check.C:
			err = w.check(ctx)
		case <-inbox.Ready():
			err = w.writeFetched(ctx, inbox.Take(nil))
		}
	}
	return w.handleLoss(ctx, err)
}

// open reads the position and returns the id of the topic.
func (w *sinkWriter) open(ctx context.Context) (topic [16]byte, err error) {
	name := w.partition.Topic
	current, err := w.app.topic(ctx, name)
	if err != nil {
		return topic, err
	}
	if topic = current.Topic; topic == [16]byte{} {
		return topic, fmt.Errorf("topic %q has no id: it was deleted, or the cluster is older than Kafka 2.8", name)
	}
	id := sink.Partition{Topic: name, TopicID: base64.RawURLEncoding.EncodeToString(topic[:]), Number: w.partition.Partition}
	if w.id.TopicID != "" && w.id != id {
		w.app.reportReset(name, w.explain(fmt.Errorf("%w: records that were waiting in it are lost", client.ErrTopicRecreated)))
		w.purgeTo = 0
	}
	w.id = id
	position, err := w.stored(ctx)
	if err != nil {
		return topic, err
	}
	w.position.Store(position)
	// A process that was suspended must not continue at the position of its successor. The commit fails if the group has
	// removed the process, and a process that has joined again knows its tasks.
	if err := w.commit(ctx); err != nil {
		return topic, err
	}
	if w.app.ownedSinks()[w.partition] == nil {
		return topic, errors.New("the partition has moved to another process")
	}
	return topic, nil
}

// stored returns the position that the target has.
func (w *sinkWriter) stored(ctx context.Context) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	return w.Target.Position(ctx, w.id)
}

// commit copies the position to the group, where tools can see it. The writer never reads this copy.
func (w *sinkWriter) commit(ctx context.Context) error {
	position := w.position.Load()
	err := w.app.group.Commit(ctx, map[client.Partition]client.Offset{w.partition: {Offset: position, LeaderEpoch: -1}})
	if err == nil {
		w.committed = position
	}
	return err
}

// check detects a target that has lost its last batches, even if no record follows them. It also deletes old records.
func (w *sinkWriter) check(ctx context.Context) error {
	position, err := w.stored(ctx)
	if err != nil {
		return err
	}
	if expected := w.position.Load(); position != expected {
		return fmt.Errorf("the position in the target has changed from %d to %d", expected, position)
	}
	if now := w.app.cfg.Clock.Now(); now.After(w.purgeAt) {
		w.purge(ctx, min(w.purgeTo, position))
		w.purgeTo, w.purgeAt = position, now.Add(sinkRetention)
	}
	if position == w.committed {
		return nil
	}
	return w.commit(ctx)
}

// purge deletes the records before an offset. The request names the topic, so purge checks the id first.
func (w *sinkWriter) purge(ctx context.Context, before int64) {
	if before == 0 {
		return
	}
	current, err := w.app.topic(ctx, w.id.Topic)
	if err == nil && base64.RawURLEncoding.EncodeToString(current.Topic[:]) == w.id.TopicID {
		err = w.app.client.DeleteRecords(ctx, map[client.Partition]int64{w.partition: before})
	}
	if err != nil && ctx.Err() == nil {
		w.log.Warn().Err(err).Msg("deleting written records failed; the topic of the sink grows")
	}
}

// handleLoss fails the App if err means that records are gone, or skips them with Config.AcceptLostRecords. It returns the
// error to report.
func (w *sinkWriter) handleLoss(ctx context.Context, err error) error {
	lost := &LostRecordsError{Topic: w.partition.Topic, Partition: w.partition.Partition, From: w.position.Load()}
	if outside, ok := errors.AsType[*client.OffsetError](err); ok {
		lost.To = min(max(outside.Offset, outside.Start), outside.End)
	} else if damaged, ok := errors.AsType[*client.UnreadableError](err); ok && w.app.cfg.AcceptLostRecords {
		lost.To = damaged.Last + 1
	} else {
		return err
	}
	if !w.app.cfg.AcceptLostRecords {
		w.app.fail(w.explain(w.app.refusedLoss(lost)))
		return lost
	}
	w.app.lostRecords(w.partition, lost.From, lost.To)
	return errors.Join(err, w.store(ctx, nil, lost.To))
}
