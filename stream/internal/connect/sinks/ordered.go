package sinks

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/upgrade/legacy"
	"github.com/leatlog/leat/stream/internal/process/coalesce"
)

const (
	// viewGap is the least time between two views of a server's progress.
	viewGap = 10 * time.Millisecond
	// roundsPerLead determines when to start raising the floor: once a writer has used up a fifth of sink.Order.Lead. The
	// writer can keep sending during the other four fifths, while the round completes. See floor.go.
	roundsPerLead = 5
)

// server is shared by the sinks that have the same sink.Order.Server.
type server struct {
	cfg *Config
	// topics are the sinks' topics, and upstream lists the topics that feed them, by stage.
	topics   []string
	upstream [][]string
	views    *coalesce.Requests[*view]
}

// join adds an ordered sink to its server.
func (s *Sinks) join(t *sinkTopic) {
	name := t.Target.Order.Server
	if s.servers[name] == nil {
		created := &server{cfg: s.cfg}
		created.views = coalesce.New(viewGap, created.readView)
		s.servers[name] = created
	}
	t.server = s.servers[name]
	t.server.topics = append(t.server.topics, t.FullName(s.cfg.App))
	t.server.upstream = append(t.server.upstream, s.cfg.Plan.Upstream(s.cfg.App, t.sub, func(plan.Source) bool { return true })...)
}

func (s *server) stages() [][]string { return append(slices.Clip(s.upstream), s.topics) }

func (s *server) readView(ctx context.Context) (*view, error) {
	topics := slices.Concat(s.stages()...)
	snapshot, err := s.cfg.Poller.Try(ctx, plantopic.Query{Ends: topics})
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(topics, snapshot.Offline); i >= 0 {
		return nil, fmt.Errorf("topic %q has a partition without a leader", topics[i])
	}
	if s.cfg.OnlyDrains { // a drain leaves some input unread, so don't wait for it
		snapshot, _ = snapshot.Draining(s.cfg.Plan, s.cfg.App)
	}
	var partitions []client.Partition
	for _, topic := range s.topics {
		partitions = append(partitions, client.PartitionRange(topic, 0, int32(len(snapshot.Topics[topic])))...)
	}
	offsets, err := s.cfg.Client.CommittedSoFar(ctx, s.cfg.App, partitions)
	if err != nil {
		return nil, err
	}
	v := &view{Snapshot: snapshot, writers: map[client.Partition]standing{}}
	for p, offset := range offsets {
		saved, err := legacy.DecodeSink(offset.Metadata)
		if err != nil {
			return nil, err
		}
		if saved.IsFor(snapshot.IDs[p.Topic]) {
			v.writers[p] = standing{offset.Offset, saved.Order}
		}
	}
	return v, nil
}

// writeInOrder writes records and advances the position to the given offset, without getting more than
// sink.Order.Lead ahead of the other partitions. It commits each batch's end offset before writing the batch, so that
// exactly the same batch can be repeated after a failure.
func (w *writer) writeInOrder(ctx context.Context, records []plan.Record, to int64, memory *share) error {
	if w.position.Load() < w.repeat.until {
		records = w.repeat.take(records)
		if to < w.repeat.until {
			return nil
		}
		repeated := w.repeat.records
		w.repeat.records = nil
		if err := w.write(ctx, repeated, w.repeat.until); err != nil {
			return err
		}
	}
	order := &w.metadata.Order
	for len(records) > 0 {
		now := w.cfg.Now().UnixMilli() // cap times at now, or a future timestamp would disable ordering for later backlogs
		order.Time = max(order.Time, min(records[0].Timestamp, now))
		if err := w.awaitFloor(ctx, memory); err != nil {
			return err
		}
		n := 0
		newest := order.Time
		for n < min(len(records), w.size.limit) && w.withinLead(min(records[n].Timestamp, now)) {
			newest = max(newest, min(records[n].Timestamp, now))
			n++
		}
		order.Sending = to
		if n < len(records) {
			order.Sending = records[n].Offset
		}
		if err := w.commit(ctx); err != nil {
			return err
		}
		if err := w.write(ctx, records[:n], order.Sending); err != nil {
			return err
		}
		order.Time = newest
		records = records[n:]
	}
	return w.write(ctx, nil, to)
}

// repeat collects the batch that was in flight at a failure. Its records can arrive in several fetches.
type repeat struct {
	until   int64
	records []plan.Record
}

// take copies the records that belong to the batch, and returns the others.
func (r *repeat) take(records []plan.Record) []plan.Record {
	for len(records) > 0 && records[0].Offset < r.until {
		r.records = append(r.records, plan.CloneRecord(records[0]))
		records = records[1:]
	}
	return records
}

func (w *writer) withinLead(eventTime int64) bool {
	return eventTime <= w.metadata.Order.Floor+w.Target.Order.Lead.Milliseconds()
}

// awaitFloor waits until the writer may send its next record.
func (w *writer) awaitFloor(ctx context.Context, memory *share) error {
	if w.withinLead(w.metadata.Order.Time) {
		return nil
	}
	memory.releasePermit() // the partition that we're waiting for may need the permit to make progress
	if err := w.commit(ctx); err != nil {
		return err
	}
	w.recovered()
	defer w.waitsFor.Store(nil)
	for began := time.Now(); ; {
		if err := w.raiseFloor(ctx); err != nil {
			return fmt.Errorf("read the other partitions' progress: %w", err)
		}
		if w.withinLead(w.metadata.Order.Time) {
			return nil
		}
		if w.round != nil {
			w.waitsFor.Store(new(w.round.waitsFor))
		}
		if !pause.For(ctx, min(time.Since(began)/4, checkInterval)) {
			return ctx.Err()
		}
	}
}

// raiseFloorEarly tries to raise the floor before the writer reaches its limit, so that records don't have to wait.
func (w *writer) raiseFloorEarly(ctx context.Context) {
	order := w.metadata.Order
	isDue := order.Time-order.Floor > w.Target.Order.Lead.Milliseconds()/roundsPerLead
	isDelayed := w.round != nil && time.Now().Before(w.round.notBefore)
	if isDue && !isDelayed {
		ctx, cancel := context.WithTimeout(ctx, checkInterval/2)
		defer cancel()
		_ = w.raiseFloor(ctx) // if the failure lasts, awaitFloor will report it
	}
}

// raiseFloor continues the current round with a new view, or begins a round.
func (w *writer) raiseFloor(ctx context.Context) error {
	v, err := w.server.views.Fresh(ctx)
	if err != nil {
		return err
	}
	order := &w.metadata.Order
	order.Floor = max(order.Floor, v.floor())
	if w.round == nil {
		w.round = &round{ceiling: order.Time, stages: w.server.stages(), isFirst: order.Floor == 0}
		if !w.round.isFirst {
			w.round.covered = v.partition(w.partition).End
			w.round.notBefore = time.Now().Add(w.Target.Order.Delay)
		}
	}
	floor, done := w.round.observe(v, standing{w.position.Load(), *order}, time.Now())
	order.Floor = max(order.Floor, floor)
	if done {
		w.round = nil
	}
	return nil
}
