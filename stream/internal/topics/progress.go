package topics

import (
	"context"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/plantopic"
	"github.com/leatlog/leat/internal/app/progress"
	"github.com/leatlog/leat/stream/internal/pause"
)

const (
	// trackInterval is the pause between two snapshots for the tasks. hurriedInterval is the pause while records wait for one.
	trackInterval   = 500 * time.Millisecond
	hurriedInterval = 50 * time.Millisecond
	// lagInterval is the time between two measurements of the lag.
	lagInterval = 2 * time.Second
	// outageAfter is the time after which a snapshot that has not arrived counts as an outage.
	outageAfter = 5 * time.Second
)

// Progress returns the last measured progress of a sub-topology.
func (m *Manager) Progress(sub int) plan.Progress {
	if p := m.progress[sub].Load(); p != nil {
		return *p
	}
	return plan.Progress{}
}

// Hurry brings the next snapshot forward.
func (m *Manager) Hurry() {
	select {
	case m.hurry <- struct{}{}:
	default:
	}
}

// EndInput makes partitions idle as soon as they have no unread records, until resume is called.
func (m *Manager) EndInput() (resume func()) {
	m.ending.Add(1)
	m.Hurry()
	return func() { m.ending.Add(-1) }
}

// MeasureProgress measures the lag, and the progress of the sub-topologies that need it, until ctx ends. It calls changed when
// there is a new [Manager.Progress].
//
// It asks the cluster, because a task cannot see why it gets no records. They may wait in front of a repartition topic, in a task
// of another process. Nor can a task answer while it restores stores or waits for a user function, which is when the lag matters most.
func (m *Manager) MeasureProgress(ctx context.Context, limits progress.Limits, changed func()) {
	trackers, interval := map[int]*progress.Tracker{}, lagInterval
	var tracked []string
	for _, sub := range m.plan.SubTopologies {
		if sub.NeedsProgress() {
			trackers[sub.ID], interval = progress.NewTracker(m.plan, m.app, sub.ID, limits), trackInterval
			tracked = append(tracked, trackers[sub.ID].Topics()...)
		}
	}
	lag := lagMeter{Manager: m}
	for lagAt := (time.Time{}); pause.For(ctx, hurriedInterval); {
		layout, owned, ended := m.Layout(), m.monitor.Owned(), m.ending.Load() > 0
		if ended {
			m.Hurry()
		}
		q, lagIsDue := plantopic.Query{Ends: tracked}, time.Since(lagAt) >= lagInterval
		if lagIsDue && len(owned) > 0 {
			q.Lag = topicNames(m.Reads(layout, layout.Tasks...))
		}
		if lagIsDue {
			lagAt = time.Now()
		}
		reading, cancel := context.WithTimeout(ctx, outageAfter)
		s, err := m.cfg.Poller.Try(reading, q)
		if cancel(); ctx.Err() != nil {
			return
		}
		for sub, tracker := range trackers {
			tracker.Ended = ended
			m.track(sub, tracker, s, err)
		}
		if err == nil && len(trackers) > 0 {
			changed()
		}
		if err != nil {
			m.log.Debug().Err(err).Msg("reading the offsets of the app failed; trying again")
		} else if lagIsDue {
			lag.observe(s, layout, owned)
		}
		select {
		case <-m.hurry:
		case <-ctx.Done():
		case <-time.After(interval - hurriedInterval):
		}
	}
}

// track passes a snapshot, or the failure to read it, to the tracker of a sub-topology.
func (m *Manager) track(sub int, tracker *progress.Tracker, s *progress.Snapshot, err error) {
	if err == nil {
		s, err = s.Select(tracker.Topics(), m.Layout().Partitions)
	}
	switch {
	case err != nil:
		tracker.Fail()
		m.monitor.Seldom("progress", func(int) {
			m.log.Warn().Err(err).Msg("looking for unprocessed input failed; joins and windows that wait for a partition without records wait until it succeeds")
		})
	case m.cfg.Drain:
		m.progress[sub].Store(new(tracker.ObserveDraining(s, slices.DeleteFunc(tracker.Topics(), m.Fetches))))
	default:
		m.progress[sub].Store(new(tracker.Observe(s)))
	}
}
