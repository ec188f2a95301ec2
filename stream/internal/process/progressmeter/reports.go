package progressmeter

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/process/tail"
)

// The keys of the records in [plan.ProgressTopic].
const (
	// The value is a [progress.Report], either whole or as a delta, see report_delta.go.
	reportKey = "report"
	deltaKey  = "delta"
	// The value is an announcement.
	announcementKey = "announcement"
	// These records have no value. A process sends them to ask for an early report, see [progress.Signs].
	committedKey = "committed"
	hurriedKey   = "hurried"
)

// reportPartition holds the reports, which every process reads. All other records are meant for the process that sends
// the reports, and go to the topic's last partition. Otherwise each process would fetch each other process's records.
const reportPartition = 0

// reports exchanges progress reports through [plan.ProgressTopic], creating the topic if necessary. Only the latest
// report matters, so it never queues, blocks or resends.
type reports struct {
	// The Meter's signs and announcements receive what other processes send.
	*Meter

	program, identity uint64
	in, out           chan *progress.Report
	rings             signs
	// leads is set if this process sends the reports. It never changes, so a new role needs new reports.
	leads bool
	// connected is set while the topic is being read. base is the last full report received, which is needed to decode
	// deltas.
	connected atomic.Bool
	base      []byte
	stop      func()
}

func (m *Meter) openReports(program, identity uint64, leads bool) *reports {
	r := &reports{
		Meter: m, leads: leads, program: program, identity: identity,
		in: make(chan *progress.Report, 1), out: make(chan *progress.Report, 1),
	}
	r.rings.given = make(chan struct{}, 1)
	r.stop = background.Go(context.Background(), r.run)
	return r
}

// close disconnects from the topic. Like arrived and hearsAnnouncements, it accepts a nil receiver.
func (r *reports) close() {
	if r != nil {
		r.stop()
	}
}

func (r *reports) arrived() <-chan *progress.Report {
	if r == nil {
		return nil
	}
	return r.in
}

func (r *reports) hearsAnnouncements() bool { return r != nil && r.leads && r.connected.Load() }

func (r *reports) send(report *progress.Report) { replace(r.out, report) }

func (r *reports) ring(signs progress.Signs) {
	if signs.Committed {
		r.rings.give(&r.rings.committed)
	}
	if signs.Hurried {
		r.rings.give(&r.rings.hurried)
	}
}

// replace sends a report on a channel, replacing any unread report. The channel must have only one sender. If the new
// report has no offsets, it inherits the replaced report's.
func replace(to chan *progress.Report, report *progress.Report) {
	select {
	case older := <-to:
		if report.Lag == nil {
			report = new(*report)
			report.Offsets = older.Offsets
		}
	default:
	}
	to <- report
}

// run stays connected to the topic until ctx ends, reconnecting after each failure.
func (r *reports) run(ctx context.Context) {
	for wait := time.Duration(0); pause.For(ctx, wait); {
		err := r.connect(ctx)
		wait = time.Second
		if ctx.Err() != nil {
			return
		}
		if !errors.Is(err, client.ErrNotAuthorized) {
			r.cfg.Monitor.Log.Debug().Err(err).Str("topic", plan.ProgressTopic(r.cfg.App)).Msg("sharing the progress of the app failed; trying again")
			continue
		}
		wait = 5 * time.Minute // retry rarely, because each denial is written to the cluster's audit log
		r.cfg.Monitor.Log.Warn().Err(err).Str("topic", plan.ProgressTopic(r.cfg.App)).Msg("the processes of the app cannot share its progress, so each asks the " +
			"cluster for all offsets, which costs more requests: allow Create, Read and Write on the topic")
	}
}

// connect reads and writes the topic until one of the two fails.
func (r *reports) connect(ctx context.Context) error {
	topic := plantopic.DescribeProgress(r.cfg.App, r.cfg.ReplicationFactor)
	options := tail.Options{At: client.LatestOffset}
	if !r.leads {
		options.Only = []int32{reportPartition}
	}
	reader, err := tail.Open(ctx, r.cfg.Client, topic.Name, options)
	if errors.Is(err, client.ErrUnknownTopic) {
		if err = plantopic.Create(ctx, r.cfg.Client, topic); err == nil || errors.Is(err, client.ErrTopicExists) {
			reader, err = tail.Open(ctx, r.cfg.Client, topic.Name, options)
		}
	}
	if err != nil {
		return err
	}
	defer reader.Close()
	r.connected.Store(true)
	defer r.connected.Store(false)
	if r.leads {
		r.signs.give(&r.signs.committed) // another process may have reported a commit before this one was listening
	}
	ctx, fail := context.WithCancelCause(ctx)
	var writing sync.WaitGroup
	writing.Go(func() { fail(r.write(ctx, topic.Name)) })
	fail(reader.Follow(ctx, r.take))
	writing.Wait()
	return context.Cause(ctx)
}

// take handles records from the progress topic. It logs and skips unreadable ones, because the next full report or
// snapshot will make up for them.
func (r *reports) take(_ int32, records []plan.Record, unreadable error) error {
	if unreadable != nil {
		r.logSkipped(unreadable)
	}
	for _, record := range records {
		err := r.takeRecord(string(record.Key), record.Value)
		expected := errors.Is(err, errOtherBase) || errors.Is(err, progress.ErrOtherProgram)
		if err != nil && !expected {
			r.logSkipped(fmt.Errorf("%s at offset %d: %w", record.Key, record.Offset, err))
		}
	}
	return nil
}

func (r *reports) logSkipped(cause error) {
	r.cfg.Monitor.Seldom("unreadable progress", func(times int) {
		r.cfg.Monitor.Log.Warn().Err(cause).Str("topic", plan.ProgressTopic(r.cfg.App)).Int("times", times).
			Msg("skipped an unreadable progress record, which can delay results but not change them; " +
				"check that only this app writes to the topic")
	})
}

func (r *reports) takeRecord(key string, value []byte) error {
	switch {
	case key == committedKey && r.leads:
		r.signs.give(&r.signs.committed)
	case key == hurriedKey && r.leads:
		r.signs.give(&r.signs.hurried)
	case key == announcementKey && r.leads:
		err := r.announced.receive(value, r.cfg.Topics.Layout().Partitions)
		r.signs.give(&r.signs.committed) // even an unreadable announcement stands for a commit
		return err
	case key == reportKey && !r.leads:
		taken, err := r.takeReport(value)
		if taken {
			r.base = bytes.Clone(value)
		}
		return err
	case key == deltaKey && !r.leads:
		text, err := applyDelta(r.base, value)
		if err == nil {
			_, err = r.takeReport(text)
		}
		return err
	}
	return nil
}

// takeReport passes on an encoded report, unless this process has sent it.
func (r *reports) takeReport(text []byte) (taken bool, err error) {
	report, err := progress.DecodeReport(text, r.cfg.Topics.Plan(), r.program)
	if err != nil || report.From == r.identity {
		return false, err
	}
	replace(r.in, report)
	return true, nil
}

func (r *reports) write(ctx context.Context, name string) error {
	producer, err := r.cfg.Client.NewProducer(ctx, client.ProducerConfig{Codec: record.CodecZstd, DeliveryTimeout: outageAfter})
	if err != nil {
		return err
	}
	defer producer.Close()
	var deltas deltaWriter
	topic, err := producer.Topic(ctx, name)
	for err == nil {
		add := func(key string, value []byte) {
			partition := topic.Partitions() - 1
			if key == reportKey || key == deltaKey {
				partition = reportPartition
			}
			err = errors.Join(err, topic.Append(partition, r.cfg.Now().UnixMilli(), []byte(key), value, nil))
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case report := <-r.out:
			key, value, err := deltas.record(report.Encode(), time.Now())
			if err != nil {
				return err
			}
			add(key, value)
		case <-r.announced.due:
			if text := r.announced.takeUnsent(); text != nil && !r.leads {
				add(announcementKey, text)
			}
		case <-r.rings.given:
			if r.rings.committed.Swap(false) {
				add(committedKey, nil)
			}
			if r.rings.hurried.Swap(false) {
				add(hurriedKey, nil)
			}
		}
		if err == nil {
			err = producer.Flush(ctx)
		}
	}
	return err
}
