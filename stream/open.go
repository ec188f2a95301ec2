package stream

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/app/assign"
	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/changelog"
	"github.com/leatlog/leat/stream/internal/task"
)

// opened is the result of the opening of a task.
type opened struct {
	stores []*task.LoggedStore
	begins []begin // for each source, zero for those that the task does not read
	// forgotten reports whether the app has no committed offset at all.
	forgotten bool
	err       error
}

// begin is the position at which a source begins.
type begin struct {
	topic     [16]byte // the offset is valid only in the topic with this id
	offset    int64
	committed bool
	note      string
}

// close closes the stores if no task has taken them over.
func (o *opened) close() {
	for _, s := range o.stores {
		_ = s.Close() // nothing was written
	}
	o.stores = nil
}

// open starts to open tasks. Another goroutine looks up their stores and offsets, so that the other tasks of the worker continue.
func (w *worker) open(ids []plan.TaskID) {
	a := w.app
	for _, id := range ids {
		ctx, cancel := context.WithCancel(context.Background())
		r := &running{
			worker: w, id: id, sub: a.plan.Of(id), layout: a.layout.Load(), cancel: cancel, opened: make(chan struct{}), result: &opened{},
			changelogs: w.changelogs(id),
		}
		for _, s := range r.sub.Sources {
			r.sources = append(r.sources, source{
				feed: feed{partition: client.Partition{Topic: s.FullName(a.cfg.AppID), Partition: id.Partition}}, keys: a.watchKeys(s)})
		}
		w.tasks = append(w.tasks, r)
		go func() {
			r.result.err = a.lookUpWithRoom(ctx, r)
			close(r.opened)
			w.post(func() { w.takeOver(r) })
		}()
	}
	slices.SortFunc(w.tasks, func(a, b *running) int { return assign.CompareTasks(a.id, b.id) })
}

// changelogs returns the changelog of each store of a task, nil for stores without one.
func (w *worker) changelogs(id plan.TaskID) []*client.ProducerTopic {
	out := make([]*client.ProducerTopic, len(w.app.plan.Of(id).Stores))
	for i, spec := range w.app.plan.Of(id).Stores {
		if !spec.NoChangelog {
			out[i] = w.producer.Known(plan.ChangelogTopic(w.app.cfg.AppID, spec.Name))
		}
	}
	return out
}

// lookUp opens the stores of a task and finds the offsets at which it continues. It does not run on the worker's goroutine.
func (a *App) lookUp(ctx context.Context, r *running) error {
	partitions := a.reads(r.layout, r.id)
	committed, err := a.client.CommittedOffsets(ctx, a.cfg.AppID, partitions)
	if err != nil {
		return err
	}
	names := topicNames(partitions)
	ids, err := a.ids.lookUp(ctx, a.client, names...)
	for err == nil && len(ids) < len(names) && pauseFor(ctx, time.Second) { // a deleted topic may be created again
		ids, err = a.ids.lookUp(ctx, a.client, names...)
	}
	if err != nil {
		return err
	}
	r.result.begins = make([]begin, len(r.sources))
	if len(committed) == 0 && !slices.ContainsFunc(names, a.ids.changed) {
		all, err := a.client.CommittedOffsets(ctx, a.cfg.AppID, nil)
		if err != nil {
			return err
		}
		for _, t := range a.sinks.all { // sinks may have committed since the offsets were lost
			maps.DeleteFunc(all, func(p client.Partition, _ client.Offset) bool { return p.Topic == t.FullName(a.cfg.AppID) })
		}
		r.result.forgotten = len(all) == 0
	}
	for i, s := range r.sub.Sources {
		p := r.sources[i].partition
		if !slices.Contains(partitions, p) {
			continue
		}
		id := ids[p.Topic]
		o, ok := committed[p]
		// Some brokers delete committed offsets together with the topic, others keep them.
		noted := state.LogID{Topic: plan.ParseNote(o.Metadata).Topic}
		recreated := ok && !noted.Matches(id) || !ok && a.ids.changed(p.Topic)
		if recreated {
			a.reportReset(p.Topic, fmt.Errorf("%s: %w: reading the new topic from its beginning", p, client.ErrTopicRecreated))
		} else if ok {
			r.result.begins[i] = begin{topic: id.Topic, offset: o.Offset, committed: true, note: o.Metadata}
			continue
		}
		offset, err := a.beginAt(ctx, p, s.Start)
		for errors.Is(err, client.ErrUnknownTopic) && pauseFor(ctx, time.Second) { // a broker may not know the topic yet
			offset, err = a.beginAt(ctx, p, s.Start)
		}
		if err != nil {
			return err
		}
		r.result.begins[i] = begin{topic: id.Topic, offset: offset}
	}
	warm := a.standbys.claim(r.id)
	defer func() { a.standbys.closeStores(warm) }()
	for i, spec := range r.sub.Stores {
		var copied *followed
		if !spec.NoChangelog && len(warm) > 0 {
			copied, warm = warm[0], warm[1:]
		}
		s, err := a.takeUpStore(ctx, r, i, copied)
		if err != nil {
			return fmt.Errorf("store %q: %w", spec.Name, err)
		}
		r.result.stores = append(r.result.stores, s)
	}
	return nil
}

// takeUpStore opens a store of a task. If a standby has left a copy of the store, it continues with that.
func (a *App) takeUpStore(ctx context.Context, r *running, store int, copied *followed) (*task.LoggedStore, error) {
	spec := r.sub.Stores[store]
	if spec.NoChangelog {
		return a.openStore(ctx, r.id, spec, nil)
	}
	if copied != nil {
		bounds, err := a.changelogBounds(ctx, r.id, spec)
		if err == nil && copied.store.Promote(bounds) {
			copied.writer.task, copied.writer.store = r, store
			return copied.store, nil
		}
		a.standbys.closeStores([]*followed{copied})
		if err != nil {
			return nil, err
		}
	}
	return a.openStore(ctx, r.id, spec, &changelogWriter{task: r, store: store, partition: r.id.Partition})
}

// openStore opens a store and looks up the ends of its changelog. writer is nil for a store without a changelog.
func (a *App) openStore(ctx context.Context, id plan.TaskID, spec state.Spec, writer *changelogWriter) (*task.LoggedStore, error) {
	var log task.Changelog
	// A store without a changelog is valid as long as the plan topic exists, which a reset deletes.
	bounds := changelog.Bounds{Log: a.ids.last(plan.ManifestTopicName(a.cfg.AppID))}
	if writer != nil {
		var err error
		if bounds, err = a.changelogBounds(ctx, id, spec); err != nil {
			return nil, err
		}
		log = writer
	}
	s, err := task.OpenStore(ctx, a.backend(spec), id, spec, log, bounds, a.checkpointInterval(id))
	if err != nil {
		return nil, err
	}
	if _, _, reason := s.RestoreFrom(); reason == changelog.OtherLog {
		a.reportReset(plan.ChangelogTopic(a.cfg.AppID, spec.Name), fmt.Errorf("task %s: store %q contains the state of another changelog: "+
			"the topic was deleted, or the state directory belongs to another app or cluster: restoring the store from the present changelog", id, spec.Name))
	}
	if err := a.checkWhole(id, spec, s, bounds); err != nil {
		_ = s.Close() // nothing was written
		return nil, err
	}
	return s, nil
}

// checkWhole returns an error if a store has to be restored from a changelog that has lost its beginning. Compaction
// keeps the latest record of each key. Only changelogs of windows, which expire, lose their beginning regularly.
func (a *App) checkWhole(id plan.TaskID, spec state.Spec, s *task.LoggedStore, bounds changelog.Bounds) error {
	if _, _, reason := s.RestoreFrom(); spec.NoChangelog || spec.Kind.Expires() || bounds.Start == 0 || reason == changelog.FromCheckpoint {
		return nil
	}
	p := a.changelogPartition(id, spec)
	if a.cfg.AcceptLostRecords {
		a.lostRecords(p, 0, bounds.Start)
		return nil
	}
	return a.refusedLoss(&LostRecordsError{Topic: p.Topic, Partition: p.Partition, To: bounds.Start})
}

// changelogBounds looks up the ends of the changelog of a store.
func (a *App) changelogBounds(ctx context.Context, id plan.TaskID, spec state.Spec) (b changelog.Bounds, err error) {
	p := a.changelogPartition(id, spec)
	b.Time, b.TombstoneRetention = time.Now().UnixMilli(), a.tombstones[p.Topic]
	if b.Start, err = a.client.ListOffset(ctx, p, client.EarliestOffset); err != nil {
		return b, err
	}
	if b.End, err = a.client.ListOffset(ctx, p, client.LatestOffset); err != nil {
		return b, err
	}
	// Look up the id last. If the topic was deleted and created again in the meantime, the store has the new id and the
	// ends of the old topic. Then the restore fails and is repeated.
	ids, err := a.ids.lookUp(ctx, a.client, p.Topic)
	b.Log = ids[p.Topic]
	return b, err
}

// changelogPartition returns the changelog partition of a store.
func (a *App) changelogPartition(id plan.TaskID, spec state.Spec) client.Partition {
	return client.Partition{Topic: plan.ChangelogTopic(a.cfg.AppID, spec.Name), Partition: id.Partition}
}

// changelogWriter writes to a partition of a changelog. It uses running.changelogs, which change with the producer. The
// task is nil while the store belongs to a standby, which writes nothing.
type changelogWriter struct {
	task      *running
	store     int
	partition int32
}

// Append implements task.Changelog.
func (c *changelogWriter) Append(timestamp int64, key, value []byte) error {
	c.task.logged = true
	return c.task.changelogs[c.store].Append(c.partition, timestamp, key, value, nil)
}

// NextOffset implements task.Changelog.
func (c *changelogWriter) NextOffset() int64 {
	return c.task.changelogs[c.store].NextOffset(c.partition)
}

// takeOver starts a task with the results of its opening, unless the task was closed in the meantime.
func (w *worker) takeOver(r *running) {
	if !slices.Contains(w.tasks, r) {
		return
	}
	r.cancel()
	err := r.result.err
	if err == nil {
		err = w.begin(r)
	}
	if err != nil {
		w.app.fail(fmt.Errorf("task %s: open: %w", r.id, err))
	}
}

// begin creates the task and starts to restore its stores.
func (w *worker) begin(r *running) error {
	found := r.result
	cfg := task.Config{
		App: w.app.cfg.AppID, Sub: r.sub, ID: r.id, PartitionOf: client.PartitionOf,
		WallTime:    func() int64 { return w.now.UnixMilli() },
		Progress:    func() plan.Progress { return w.app.progressOf(r.sub.ID) },
		CacheBytes:  w.app.cacheShare(),
		IdleTimeout: *w.app.cfg.IdleTimeout,
		Globals:     w.app.globals.readers(),
		Dropped:     w.app.dropped,
		Lost:        w.app.unreadable,
		Warn:        w.app.warn,
		Interrupt:   &w.yield,
		RowSize:     r.rowSize,
		Outputs:     w.outputs(r),
		Call:        r.queueCall,
	}
	for i, s := range r.sources {
		cfg.Partitions = append(cfg.Partitions, r.layout.Partitions[s.partition.Topic])
		cfg.TopicIDs = append(cfg.TopicIDs, found.begins[i].topic)
	}
	for _, s := range found.stores {
		cfg.Stores = append(cfg.Stores, s)
	}
	t, err := task.New(cfg)
	if err != nil {
		return err
	}
	r.task, r.stores, r.phase = t, found.stores, phaseRestoring
	r.fresh = &freshness{seen: w.app.fetcher.Seen}
	for i, b := range found.begins {
		if t.Reads(i) {
			t.Begin(i, b.offset, b.committed, b.note)
			r.fresh.sources = append(r.fresh.sources, freshSource{partition: r.sources[i].partition, committed: b.offset})
		}
	}
	for i, s := range r.stores {
		from, end, reason := s.RestoreFrom()
		if from >= end {
			continue
		}
		name, message := r.sub.Stores[i].Name, "restoring a store from its changelog"
		if reason == task.FromStandby {
			message = "restoring the rest of a store after its standby copy"
		}
		w.log.Info().Stringer("task", r.id).Str("store", name).Int64("offsets", end-from).Str("reason", string(reason)).Msg(message)
		next := &restore{
			store: s, name: name, begin: from, feed: feed{partition: w.app.changelogPartition(r.id, r.sub.Stores[i]), next: from, target: end},
		}
		r.restores = append(r.restores, next)
		r.reportRestore(next)
		// ResetFail: a store must not skip records that the changelog has lost.
		w.intake.add(&next.feed, s.LogID().Topic, from, client.ResetFail)
	}
	return nil
}

// outputs returns the outputs of a task.
func (w *worker) outputs(r *running) []task.Output {
	var out []task.Output
	for _, s := range r.sub.Sinks {
		name := s.FullName(w.app.cfg.AppID)
		var to task.Output = w.producer.Known(name)
		if w.alone[name] && w.isCareful(r.id) {
			to = loneOutput{w.producer.Known(name), w}
		}
		out = append(out, to)
	}
	return out
}

// loneOutput sends each record in its own batch, to find the one that the cluster rejects.
type loneOutput struct {
	*client.ProducerTopic
	worker *worker
}

// Append implements task.Output.
func (o loneOutput) Append(partition int32, timestamp int64, key, value []byte, headers []plan.Header) error {
	err, _ := o.worker.interruptible(context.Background(), func(ctx context.Context) error {
		return o.AppendAlone(ctx, partition, timestamp, key, value, headers)
	})
	return err
}

// rowSize implements task.Config.RowSize.
func (r *running) rowSize(store string, row []byte) (size, limit int) {
	for i, spec := range r.sub.Stores {
		if spec.Name == store && r.changelogs[i] != nil {
			return r.changelogs[i].RowSize(row)
		}
	}
	return len(row), 0
}

// cacheShare returns the size of the write-back caches of one task.
func (a *App) cacheShare() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return int(*a.cfg.CacheBytes / int64(max(1, len(a.owned))))
}

// dropped counts a record that an operator has dropped.
func (a *App) dropped(operator string, reason plan.DropReason, err error) {
	a.metrics.dropped.WithLabelValues(operator, string(reason)).Inc()
	if err != nil {
		a.seldom(operator+" "+string(reason), func(times int) {
			a.log.Warn().Err(err).Str("operator", operator).Str("reason", string(reason)).Int("records", times).
				Msg("operators drop records; this is the last one, and dropped_records_total counts all")
		})
	}
}

// noted is the time of the last log line about something frequent, and the number of times since then.
type noted struct {
	at    time.Time
	times int
}

// seldom limits frequent log lines. It calls tell at most every ten seconds for the same event, with the number of times
// since the last call.
func (a *App) seldom(what string, tell func(times int)) {
	a.mu.Lock()
	n := a.noted[what]
	if n == nil {
		n = &noted{}
		a.noted[what] = n
	}
	n.times++
	now := time.Now()
	due, times := now.Sub(n.at) >= 10*time.Second, n.times
	if due {
		*n = noted{at: now}
	}
	a.mu.Unlock()
	if due {
		tell(times)
	}
}

// unreadable reports offsets of a source that are skipped because they cannot be read. err names them.
func (a *App) unreadable(topic string, first, last int64, err error) {
	var where *client.UnreadableError
	if errors.As(err, &where) {
		a.metrics.lost.WithLabelValues(topic, strconv.Itoa(int(where.Partition))).Add(float64(last - first + 1))
	}
	a.log.Error().Err(err).Str("topic", topic).Int64("first", first).Int64("last", last).Msg("skipped records that cannot be read")
	a.status.report(err)
}

// warn reports a problem that does not stop an operator.
func (a *App) warn(operator string, err error) {
	a.seldom(operator, func(int) {
		a.log.Warn().Err(err).Str("operator", operator).Msg("warning of an operator")
		a.status.report(fmt.Errorf("operator %q: %w", operator, err))
	})
}

// checkpointInterval returns a slightly different interval for each task, so that not all checkpoints happen at the same time.
func (a *App) checkpointInterval(id plan.TaskID) time.Duration {
	step := a.cfg.CheckpointInterval / 16
	return a.cfg.CheckpointInterval - step*time.Duration((id.SubTopology*3+int(id.Partition))%8)
}

// checkpoint makes the checkpoints that are due. Call it directly after a commit.
func (w *worker) checkpoint() error {
	now := time.Now()
	var failed []error
	for _, r := range w.tasks {
		if r.phase != phaseRunning || r.dirty() {
			continue
		}
		for _, s := range r.stores {
			if s.CheckpointDue(now) {
				failed = append(failed, s.Checkpoint(now))
			}
		}
	}
	return errors.Join(failed...)
}

// forget removes the tasks of a worker from those of the process, because they were closed without a request of the group.
func (a *App) forget(worker int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.owned = maps.Clone(a.owned) // assigned may still read the old map
	maps.DeleteFunc(a.owned, func(_ plan.TaskID, at int) bool { return at == worker })
}
