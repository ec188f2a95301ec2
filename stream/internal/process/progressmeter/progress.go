package progressmeter

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/wake"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/upstream"
	"github.com/leatlog/leat/stream/internal/topics"
)

const (
	// outageAfter is the time after which a snapshot that has not arrived counts as an outage. It grows on a slow cluster.
	outageAfter = 5 * time.Second
	// reportsLateAfter is how long a process waits for an overdue report before it measures for itself.
	reportsLateAfter = 2 * time.Second
	// probesFor is the longest time between full snapshots. In between, an idle app only probes the inputs' end offsets.
	// A probe can't see commits, so a full snapshot is needed in case a commit notification was lost.
	probesFor = time.Minute
	// commitVisibleWithin is how long a cluster may keep returning the old offsets after it has confirmed a commit.
	commitVisibleWithin = time.Second
	// manyTasks is the minimum number of tasks for using incremental snapshots.
	manyTasks = 16
	// roleInterval is how often a process checks whether it owns the first task.
	roleInterval = 100 * time.Millisecond
)

// signs collects reasons to take the next snapshot early: a task has committed, or an ordered task is waiting to
// learn that no earlier records can arrive. See [progress.Signs].
type signs struct {
	committed, hurried atomic.Bool
	given              chan struct{}
}

func (s *signs) give(sign *atomic.Bool) {
	if !sign.Load() && !sign.Swap(true) {
		wake.Up(s.given)
	}
}

func (s *signs) peek() progress.Signs {
	return progress.Signs{Committed: s.committed.Load(), Hurried: s.hurried.Load()}
}

func (s *signs) clear() {
	s.committed.Store(false)
	s.hurried.Store(false)
}

// loop is the state of [Meter.Run].
type loop struct {
	*Meter
	changed           func()
	program, identity uint64
	receiver          progress.Receiver
	lag               lagMeter
	lagAt             time.Time
	failovers         progress.Failovers
	upstream          *upstream.Watcher

	// These fields are used when this process reads its own snapshots. last is the latest snapshot, which finished at
	// measuredAt. readAt is when the latest full snapshot began, not counting probes.
	trackers           map[int]*progress.Tracker
	pace               *progress.Pace
	last               *progress.Snapshot
	measuredAt, readAt time.Time
	// committedAt is when a snapshot was last taken after a commit notification.
	committedAt time.Time
	// series reads the incremental snapshots. ownedTasks is the number of tasks that this process had at the last snapshot.
	series           *plantopic.Series
	reads            taskReads
	ownedTasks       int
	fallbackLoggedAt time.Time
	// endedAtCut is set if the last snapshot of a rebuild ended at the cut.
	endedAtCut bool
	// A probe needs fewer requests than a complete snapshot, so each has its own timeout.
	probeTimeout, readTimeout client.AdaptiveTimeout

	// reports is nil until the app runs in more than one process. lateAt is when the next report becomes overdue.
	// logAloneAt is when to log that reports are missing, or zero while they are arriving. heeds lists the signs that
	// would make the sender report early.
	reports            *reports
	lateAt, logAloneAt time.Time
	heeds              progress.Signs
	// allowance is the last received [progress.Report.Allowance].
	allowance time.Duration
}

// taskReads caches what the tasks of a layout read.
type taskReads struct {
	layout *assign.Layout
	topics []string
	byTask [][]client.Partition
}

func (t *loop) readsOf(layout *assign.Layout) *taskReads {
	if t.reads.layout != layout {
		t.reads = taskReads{layout: layout, topics: topics.NamesOf(t.cfg.Topics.Reads(layout, layout.Tasks...))}
		for _, id := range layout.Tasks {
			t.reads.byTask = append(t.reads.byTask, t.cfg.Topics.Reads(layout, id))
		}
	}
	return &t.reads
}

// Run measures the lag, and the progress of the sub-topologies that need it, until ctx ends. It calls changed when
// there is a new [Meter.Progress].
func (m *Meter) Run(ctx context.Context, limits progress.Limits, changed func()) {
	t := &loop{
		Meter: m, changed: changed, program: progress.Fingerprint(m.cfg.Topics.Plan(), limits), identity: rand.Uint64(),
		lag:      lagMeter{cfg: &m.cfg},
		trackers: map[int]*progress.Tracker{}, pace: progress.NewPace(m.cfg.Topics.Plan(), m.cfg.App, limits),
	}
	t.startTrackers(limits)
	if len(t.trackers) > 0 { // otherwise nothing would wait
		t.failovers = progress.NewFailovers(m.cfg.Topics.Plan(), limits)
	}
	t.upstream = upstream.NewWatcher(upstream.Config{
		Client: m.cfg.Client, App: m.cfg.App, Plan: m.cfg.Topics.Plan(), Inputs: progress.AwaitedInputs(m.cfg.Topics.Plan(), m.cfg.App),
		Limits: limits, Patience: m.UpstreamPatience, Now: m.cfg.Now,
	})
	defer t.upstream.Forget()
	t.series = plantopic.NewSeries(m.cfg.Client, m.cfg.App, m.cfg.Now, t.logFallback)
	defer t.series.Close()
	defer func() { t.reports.close() }()
	for sleep := time.NewTimer(0); ; {
		select {
		case <-ctx.Done():
			return
		case <-sleep.C:
		case <-m.signs.given:
		case r := <-t.reports.arrived():
			t.receive(r)
		}
		if ended := m.drainsEnded.Load(); ended != m.drainsForgotten.Load() {
			t.forget()
			t.startTrackers(limits)
			m.drainsForgotten.Store(ended)
		}
		sleep.Reset(min(t.step(ctx), roleInterval))
	}
}

// startTrackers discards any progress that has been measured.
func (t *loop) startTrackers(limits progress.Limits) {
	for _, sub := range t.cfg.Topics.Plan().SubTopologies {
		if sub.NeedsProgress() {
			t.trackers[sub.ID] = progress.NewTracker(t.cfg.Topics.Plan(), t.cfg.App, sub.ID, limits)
			t.progress[sub.ID].Store(&plan.Progress{})
		}
	}
}

// role reports whether this process shares progress reports with others, and whether it is the one that sends them.
//
// A process that is draining, or whose input has ended, interprets snapshots differently and measures on its own. The
// exception is the end of input in an app with sources. Only the reports tell the other processes that the sources
// have caught up, so sharing continues.
func (t *loop) role() (shares, leads bool) {
	owned, all := t.cfg.Monitor.Owned(), t.cfg.Topics.Layout().Tasks
	endsAlone := t.ending.Load() > 0 && len(t.cfg.Topics.Plan().Feeds) == 0
	shares = len(owned) > 0 && len(owned) < len(all) && !t.isDraining() && !endsAlone
	return shares, shares && slices.Contains(owned, all[0])
}

// step performs any work that is due, and returns how long to wait before the next step.
func (t *loop) step(ctx context.Context) time.Duration {
	shares, leads := t.role()
	isFirstShare := t.reports == nil && shares
	hasNewRole := t.reports != nil && t.reports.leads != leads
	if isFirstShare || hasNewRole {
		t.reports.close()
		t.reports = t.openReports(t.program, t.identity, leads)
	}
	t.pace.Ended = t.ending.Load() > 0
	if !shares || leads || !time.Now().Before(t.lateAt) {
		t.cfg.Watcher.Follow(0)
	}
	switch {
	case len(t.cfg.Monitor.Owned()) == 0:
		t.forget()
		if time.Since(t.lagAt) >= progress.LagInterval {
			t.observeLag(&progress.Report{})
		}
		return roleInterval
	case !shares || leads:
		t.logAloneAt = time.Time{}
	case time.Now().Before(t.lateAt):
		t.forget()
		t.ring()
		return time.Until(t.lateAt)
	case t.logAloneAt.IsZero():
		t.logAloneAt = time.Now().Add(time.Minute)
	case time.Now().After(t.logAloneAt):
		t.logAloneAt = time.Now().Add(time.Hour)
		t.cfg.Monitor.Log.Info().Str("topic", plan.ProgressTopic(t.cfg.App)).Msg("no other process reports the progress of the app, so this one asks the cluster itself, " +
			"which costs more requests; that is normal while processes with different topologies or idle times run")
	}
	next := t.pace.Next(t.signs.peek())
	if wait := next.Pause - time.Since(t.measuredAt); wait > 0 {
		return wait
	}
	if r := t.measure(ctx, next.Probe); r != nil {
		t.take(r)
		mayBeOfDrain := t.isDraining() || t.drainsEnded.Load() != t.drainsForgotten.Load()
		if leads && !mayBeOfDrain {
			t.reports.send(r)
		}
	}
	return 0
}

// forget discards the measurement state when this process stops reading its own snapshots.
func (t *loop) forget() {
	t.failovers.Forget()
	t.upstream.Forget()
	if t.last != nil {
		// This process's own snapshots have consumed its commit notifications, so raise one again. Otherwise a reporting
		// process that only probes the inputs would miss those commits, and hold back watermarks for up to a minute.
		t.signs.committed.Store(true)
		t.last = nil
		t.pace.Forget()
		t.series.Forget()
		for _, tracker := range t.trackers {
			tracker.Fail()
		}
	}
}

// ring asks the reporting process for an early report if a local task has committed or is waiting. Each report lists
// which of those events its sender wants to hear about.
func (t *loop) ring() {
	signs := t.signs.peek()
	urgent := (signs.Committed && t.heeds.Committed) || (signs.Hurried && t.heeds.Hurried)
	if urgent {
		t.signs.clear()
		t.reports.ring(signs)
		t.heeds.Committed = false
		t.heeds.Hurried = t.heeds.Hurried && !signs.Hurried
		due := time.Now().Add(progress.LagInterval + t.allowance + reportsLateAfter)
		t.lateAt = pause.Earlier(t.lateAt, due)
	}
}

// receive takes the report of another process.
func (t *loop) receive(r *progress.Report) {
	if shares, leads := t.role(); shares && !leads {
		t.allowance = min(r.Allowance, client.LongestAdaptiveTimeout)
		t.lateAt = time.Now().Add(r.Next.Pause + t.allowance + reportsLateAfter)
		t.logAloneAt = time.Time{}
		t.heeds = r.Next.Heeds
		t.failovers.Pending = r.Failovers // in case this process takes over
		t.signs.hurried.Store(false)      // tasks that are still waiting will set it again
		t.cfg.Watcher.Follow(r.Topics)
		t.take(r)
	}
}

// take passes a report on to the tasks and the monitor.
func (t *loop) take(r *progress.Report) {
	t.receiver.Take(r, func(sub int, p plan.Progress) { t.progress[sub].Store(&p) })
	t.joined.Store(r.Joined)
	t.isOwn.Store(r.From == t.identity)
	if len(r.Progress) > 0 {
		t.changed()
	}
	if r.Lag != nil {
		t.observeLag(r)
	}
}

func (t *loop) observeLag(r *progress.Report) {
	t.lagAt = time.Now()
	t.cfg.Monitor.SetFailovers(r.Failovers)
	t.cfg.Monitor.SetUpstream(r.Upstream)
	t.lag.observe(r, t.cfg.Topics.Layout(), t.cfg.Monitor.Owned())
}

// measure reads a snapshot. It returns nil if that fails.
func (t *loop) measure(ctx context.Context, probe bool) *progress.Report {
	layout := t.cfg.Topics.Layout()
	ended := t.ending.Load() > 0
	draining := t.isDraining()
	if t.signs.peek().Committed {
		t.committedAt = time.Now()
	}
	t.signs.clear()
	if err := t.upstream.Read(ctx, !probe); err != nil && ctx.Err() == nil {
		t.cfg.Monitor.UpstreamFailed(err)
	}
	fed := t.Fed()
	s, withLag, err := t.read(ctx, layout, probe)
	if err == nil && len(fed) > 0 {
		s = t.withFeeds(s, fed)
	}
	t.measuredAt = time.Now()
	if ctx.Err() != nil {
		return nil
	}
	seen := s
	isSilent := func(broker int32) bool { return t.cfg.Client.IsSilent(ctx, broker) }
	if err == nil {
		seen = t.failovers.Observe(s, t.measuredAt, isSilent)
	}
	r := &progress.Report{Program: t.program, From: t.identity, Topics: t.cfg.Watcher.Sum(), Progress: map[int]plan.Progress{}, Failovers: t.failovers.Pending}
	r.Upstream = t.upstream.Status()
	var horizons progress.Horizons
	if draining && err == nil {
		seen, horizons = seen.Draining(t.cfg.Topics.Plan(), t.cfg.App)
	}
	if t.cfg.Follower != nil && err == nil && len(t.trackers) > 0 {
		seen = t.endAtCut(ctx, seen)
	}
	if err == nil && !t.endedAtCut { // a rebuild that ends at the cut takes no further records
		seen = t.upstream.Hold(seen)
	}
	for sub, tracker := range t.trackers {
		tracker.Ended = ended
		if p, ok := t.track(tracker, seen, draining, horizons, err); ok {
			r.Progress[sub] = p
		}
	}
	t.last = s
	if err != nil {
		t.cfg.Monitor.Log.Debug().Err(err).Msg("reading the offsets of the app failed; trying again")
		t.cfg.Monitor.OffsetsFailed(err)
		t.pace.Fail()
		t.failovers.Fail(t.measuredAt, isSilent)
		return nil
	}
	r.Joined = s.Joined(t.cfg.Topics.Plan())
	t.AddChecked(r.Joined)
	r.Allowance = t.readTimeout.Allowance()
	t.pace.Observe(s)
	t.noticeAdded(s, layout)
	r.Next = t.pace.Next(progress.Signs{})
	if r.Next.Probe { // everything is processed, so the lag is known without a request
		r.SetLag(s.Edit(t.readsOf(layout).topics, func(_ string, _ int, p *progress.Partition) { p.Stable = p.End }))
	} else if withLag {
		r.SetLag(s)
	}
	return r
}

// knowsCommits reports whether the cached committed offsets are reliable enough to probe only the end offsets. They
// aren't if they were read right after a commit, because that read may have missed it. If the missed commit only
// moved a watermark, no end offset would change, and the app would look idle.
func (t *loop) knowsCommits() bool {
	return t.readAt.Sub(t.committedAt) >= commitVisibleWithin && time.Since(t.readAt) < probesFor
}

// read returns the next snapshot, and reports whether it includes the lag.
func (t *loop) read(ctx context.Context, layout *assign.Layout, probe bool) (s *progress.Snapshot, withLag bool, err error) {
	if probe && t.knowsCommits() && len(t.failovers.Pending) == 0 { // a probe wouldn't notice that a broker is back
		timedOut := false
		err = t.probeTimeout.Try(ctx, outageAfter, func(ctx context.Context) (err error) {
			s, err = plantopic.Probe(ctx, t.cfg.Client, t.last, t.pace.Inputs, t.cfg.Now)
			timedOut = err != nil && ctx.Err() != nil
			return err
		})
		if timedOut {
			return nil, false, err
		}
		if s != nil && !t.findsIdle(s) {
			return s, false, nil
		}
	}
	q := plantopic.Query{Ends: slices.Clone(t.readsOf(layout).topics), Appended: t.failovers.Topics, SkipOffline: true}
	for _, tracker := range t.trackers {
		q.Ends = append(q.Ends, tracker.Topics()...)
	}
	t.readAt = time.Now()
	withLag = time.Since(t.lagAt) >= progress.LagInterval
	if withLag {
		q.Lag = q.Ends
	}
	// The poller's own timeout would miss an outage that passes while this call waits behind another caller's read.
	err = t.readTimeout.Try(ctx, outageAfter, func(ctx context.Context) (err error) {
		s, err = t.readSnapshot(ctx, layout, q)
		return err
	})
	return s, withLag, err
}

// readSnapshot reads only the changes if the app is large, and if this process hears about the commits of all tasks.
func (t *loop) readSnapshot(ctx context.Context, layout *assign.Layout, q plantopic.Query) (*progress.Snapshot, error) {
	if owned := len(t.cfg.Monitor.Owned()); owned != t.ownedTasks {
		t.ownedTasks = owned
		// Tasks have moved, and their previous owner may have died before announcing its last commits. If a move leaves
		// this process's count unchanged, the series' periodic complete read finds those commits.
		t.series.Forget()
	}
	ownsAll := t.ownedTasks == len(layout.Tasks)
	hearsAll := ownsAll || t.reports.hearsAnnouncements()
	if !hasManyTasks(layout) || !hearsAll {
		t.series.Forget()
		return t.cfg.Poller.Try(ctx, q)
	}
	s, err := t.series.Read(ctx, q, plantopic.Commits{Tasks: t.readsOf(layout).byTask, Announced: t.announced.all()})
	if err == nil && t.cfg.Poller.Complete != nil {
		s = t.cfg.Poller.Complete(s)
	}
	return s, err
}

func (t *loop) logFallback(cause error) {
	if time.Since(t.fallbackLoggedAt) >= 10*time.Minute {
		t.fallbackLoggedAt = time.Now()
		t.cfg.Monitor.Log.Info().Err(cause).Msg("the app reads all of its offsets instead of only the changes for now, which costs more traffic; " +
			"that is normal while brokers restart or topics change")
	}
}

func (t *loop) findsIdle(s *progress.Snapshot) bool {
	for _, tracker := range t.trackers {
		if tracker.FindsIdle(s) {
			return true
		}
	}
	return false
}

// noticeAdded triggers an immediate topic check if a snapshot shows new partitions. Watermarks can't advance until
// tasks read those partitions.
func (t *loop) noticeAdded(s *progress.Snapshot, layout *assign.Layout) {
	for topic := range s.IDs {
		if known, used := layout.Partitions[topic]; used && len(s.Topics[topic]) > int(known) {
			t.cfg.Watcher.CheckNow()
		}
	}
}

// track passes a snapshot, or the failure to read it, to the tracker of a sub-topology.
func (m *Meter) track(tracker *progress.Tracker, s *progress.Snapshot, draining bool, horizons progress.Horizons, err error) (p plan.Progress, ok bool) {
	if err == nil {
		s, err = s.Select(tracker.Topics(), m.cfg.Topics.Layout().Partitions)
	}
	switch {
	case err != nil:
		tracker.Fail()
		m.cfg.Monitor.Seldom("progress", func(int) {
			m.cfg.Monitor.Log.Warn().Err(err).Msg("reading the offsets of the app failed; windows and ordered operators wait until it succeeds")
		})
		return p, false
	case draining:
		return tracker.ObserveDraining(s, horizons), true
	}
	return tracker.Observe(s), true
}

// withFeeds returns a copy of s that includes the time up to which each source has committed its input. The before
// parameter holds those times from before s was read. A source may have failed since, so withFeeds uses the lower of
// the earlier and the current time.
func (m *Meter) withFeeds(s *progress.Snapshot, before map[string]int64) *progress.Snapshot {
	fed := *s
	fed.Fed = m.Fed()
	for topic, until := range before {
		fed.Fed[topic] = min(fed.Fed[topic], until)
	}
	return &fed
}

// endAtCut adjusts a snapshot for a rebuild's tasks. Once the serving app has drained, the inputs appear to end at
// its committed offsets.
func (t *loop) endAtCut(ctx context.Context, s *progress.Snapshot) *progress.Snapshot {
	s, endsAtCut := t.cfg.Follower.EndAtCut(ctx, s)
	if endsAtCut && !t.endedAtCut {
		// The trackers are waiting for records up to the real end offsets. Reset them, so that a snapshot that hides those
		// records can't satisfy them.
		for _, tracker := range t.trackers {
			tracker.Fail()
		}
	}
	t.endedAtCut = endsAtCut
	return s
}
