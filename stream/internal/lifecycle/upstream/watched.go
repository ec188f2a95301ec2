package upstream

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

const (
	// pausePerPartition caps the traffic for a large app's snapshots at about 2 MB per second, as [progress.Pace] does.
	pausePerPartition = 100 * time.Microsecond
	// stalledAfter is how long an app may go without progress before the reader looks for the reason. It is also the time between
	// two looks at the app's group, and the timeout for an inspection.
	stalledAfter = time.Second
	// inspectionPause is the time between two inspections of a stalled app's unread offsets.
	inspectionPause = 15 * time.Second
)

var errOffline = errors.New("a partition has no leader")

// watched reads the snapshots of one upstream app.
type watched struct {
	progress.UpstreamApp
	cfg       *Config
	life      life
	failovers progress.Failovers
	timeout   client.AdaptiveTimeout

	// atRest is the last snapshot if it showed no work, and otherwise nil. While it is set, only the end offsets can change.
	atRest *progress.Snapshot
	// dueAt is the earliest time for the next snapshot.
	dueAt time.Time
	// gaps has the unread offsets that hold nothing for the app, as of inspectedAt.
	gaps        map[client.Partition]plantopic.Gap
	inspectedAt time.Time
}

// update takes the result of a search. The next snapshot is a complete one, which also finds added partitions.
func (a *watched) update(app progress.UpstreamApp) {
	a.UpstreamApp = app
	a.failovers.Topics = app.Inputs
	a.atRest = nil
	a.life.isOutdated = true
}

func (a *watched) isDue(isBusy bool, now time.Time) bool {
	if a.life.IsRetired(now.UnixMilli()) {
		return isBusy || a.life.isOutdated
	}
	return !time.Now().Before(a.dueAt)
}

// read returns the app's next snapshot, or nil if the app is retired. stalled is how long the app has made no progress.
func (a *watched) read(ctx context.Context, stalled time.Duration) (s *progress.Snapshot, err error) {
	isSilent := func(broker int32) bool { return a.cfg.Client.IsSilent(ctx, broker) }
	err = a.timeout.Try(ctx, requestTimeout, func(ctx context.Context) (err error) {
		s, err = a.readUnlessRetired(ctx, stalled)
		return err
	})
	if err != nil {
		a.atRest = nil
		a.failovers.Fail(time.Now(), isSilent)
		return nil, err
	}
	if s == nil {
		a.failovers = progress.FailoversOf(a.UpstreamApp, a.cfg.Limits)
		return nil, nil
	}
	held := a.failovers.Observe(s, time.Now(), isSilent)
	if slices.ContainsFunc(a.Topics, s.Offline) {
		return nil, errOffline
	}
	a.addGaps(a.life.stored.Gaps) // the reader may lack the permission to inspect the topics
	if stalled >= stalledAfter && time.Since(a.inspectedAt) >= inspectionPause {
		a.inspect(ctx, s)
	}
	held = a.skipGaps(held)
	if !a.hasWork(held) && len(a.failovers.Pending) == 0 { // a probe wouldn't notice that a broker is back
		a.atRest = s
	}
	return held, nil
}

func (a *watched) readUnlessRetired(ctx context.Context, stalled time.Duration) (*progress.Snapshot, error) {
	c := a.cfg.Client
	wasRetired := a.life.IsRetired(a.cfg.Now().UnixMilli())
	if wasRetired {
		if err := a.life.refresh(ctx, a.cfg, a.ID); err != nil || a.life.IsRetired(a.cfg.Now().UnixMilli()) {
			return nil, err
		}
	}
	if earlier := a.atRest; earlier != nil {
		a.atRest = nil
		// If the probe fails, perhaps because a leader has moved, a complete snapshot will tell.
		if s, err := plantopic.Probe(ctx, c, earlier, a.Topics, a.cfg.Now); s != nil || ctx.Err() != nil {
			return s, err
		}
	}
	q := plantopic.Query{Ends: a.Topics, Appended: a.Inputs, SkipOffline: true, SkipUnreadable: true}
	s, err := plantopic.ReadSnapshot(ctx, c, a.ID, q, a.cfg.Now)
	if err != nil {
		return nil, err
	}
	partitions := 0
	for _, topic := range s.Topics {
		partitions += len(topic)
	}
	a.dueAt = time.Now().Add(time.Duration(partitions) * pausePerPartition)
	a.life.noteCommits(s)
	mayHaveChanged := stalled >= stalledAfter || a.life.UpstreamLife != progress.UpstreamLife{}
	if a.life.isOutdated || mayHaveChanged {
		err = a.life.refresh(ctx, a.cfg, a.ID)
	}
	return s, err
}

func (a *watched) hasWork(s *progress.Snapshot) bool {
	return slices.ContainsFunc(a.Topics, func(topic string) bool {
		return slices.ContainsFunc(s.Topics[topic], func(p progress.Partition) bool { return p.HasRecords() || p.Calling != 0 })
	})
}

// inspect looks for gaps. A stopped app doesn't commit past transaction markers. And a task commits where it starts only once it runs, so
// a partition without a commit may have records that the app will skip. Whatever inspect can't find out counts as records.
func (a *watched) inspect(ctx context.Context, s *progress.Snapshot) {
	ctx, cancel := context.WithTimeout(ctx, max(stalledAfter, a.timeout.Allowance())) // an open transaction would block the read
	defer cancel()
	c := a.cfg.Client
	a.inspectedAt = time.Now()
	var unclaimed []client.Partition
	a.eachPartition(s, func(at client.Partition, p progress.Partition) {
		if p.Unclaimed && p.End > 0 {
			unclaimed = append(unclaimed, at)
		}
	})
	begins, _ := plantopic.BeginsAt(ctx, c, a.ID, unclaimed) // a partial result is valid
	for at, begin := range begins {
		a.gaps[at] = plantopic.Gap{Partition: at, TopicID: s.IDs[at.Topic], To: begin}
	}

	denied, err := c.Denied(ctx, kmsg.ACLOperationRead, a.Topics...)
	if err != nil {
		return
	}
	readable := slices.DeleteFunc(slices.Clone(a.Topics), func(topic string) bool { return slices.Contains(denied, topic) })
	inspected, _ := plantopic.Inspect(ctx, c, a.skipGaps(s), readable...) // a partial result is valid
	a.addGaps(plantopic.GapsIn(inspected, readable))
}

// addGaps keeps each partition's latest gap, joined with the previous one if they touch.
func (a *watched) addGaps(gaps []plantopic.Gap) {
	for _, g := range gaps {
		known := a.gaps[g.Partition]
		if known.TopicID == g.TopicID && known.To >= g.To {
			continue
		}
		if known.TopicID == g.TopicID && known.To >= g.From {
			g.From = min(g.From, known.From)
		}
		a.gaps[g.Partition] = g
	}
}

func (a *watched) eachPartition(s *progress.Snapshot, visit func(client.Partition, progress.Partition)) {
	for _, topic := range a.Topics {
		for i, p := range s.Topics[topic] {
			visit(client.Partition{Topic: topic, Partition: int32(i)}, p)
		}
	}
}

// skipGaps returns a copy of a snapshot in which the app has committed past the gaps.
func (a *watched) skipGaps(s *progress.Snapshot) *progress.Snapshot {
	if len(a.gaps) == 0 {
		return s
	}
	return s.Edit(a.Topics, func(topic string, i int, p *progress.Partition) {
		g := a.gaps[client.Partition{Topic: topic, Partition: int32(i)}]
		if g.TopicID == s.IDs[topic] && g.From <= p.Committed {
			p.Committed = max(p.Committed, g.To)
		}
	})
}
