package topics

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/watermark"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/pause"
)

const (
	// lookInterval is the pause between two looks at the cluster. hurriedInterval is the pause while records wait for one.
	lookInterval    = 500 * time.Millisecond
	hurriedInterval = 50 * time.Millisecond
	// outageAfter is the time after which a request without a response counts as an outage.
	outageAfter = 5 * time.Second
)

// progress connects the tasks of a sub-topology with the goroutine that looks at the cluster for them.
type progress struct {
	latest atomic.Pointer[plan.Progress]
	hurry  chan struct{}
}

func newProgress(p *plan.Physical) []*progress {
	all := make([]*progress, len(p.SubTopologies))
	for i := range all {
		all[i] = &progress{hurry: make(chan struct{}, 1)}
		all[i].latest.Store(&plan.Progress{})
	}
	return all
}

// Progress returns the last measured progress of a sub-topology.
func (m *Manager) Progress(sub int) plan.Progress { return *m.progress[sub].latest.Load() }

// Hurry brings the next look for a sub-topology forward.
func (m *Manager) Hurry(sub int) {
	select {
	case m.progress[sub].hurry <- struct{}{}:
	default:
	}
}

// MeasureProgress measures the progress of the sub-topologies that need it, until ctx ends. It calls changed after each
// measurement.
//
// It asks the cluster, because a task cannot see why it gets no records. They may wait in front of a
// repartition topic, in a task of another process. Package watermark explains the rest.
func (m *Manager) MeasureProgress(ctx context.Context, limits watermark.Limits, changed func()) {
	var wait sync.WaitGroup
	for _, sub := range m.plan.SubTopologies {
		if sub.NeedsProgress() {
			wait.Go(func() { m.track(ctx, watermark.NewTracker(m.plan, m.app, sub.ID, limits), m.progress[sub.ID], changed) })
		}
	}
	wait.Wait()
}

func (m *Manager) track(ctx context.Context, tracker *watermark.Tracker, p *progress, changed func()) {
	for pause.For(ctx, hurriedInterval) {
		if look, err := m.look(ctx, tracker.Topics()); err == nil {
			progress := tracker.Observe(look)
			if m.cfg.Drain {
				progress = withoutIdleness(progress)
			}
			p.latest.Store(&progress)
			changed()
		} else if tracker.Fail(); ctx.Err() == nil {
			m.monitor.Seldom("progress", func(int) {
				m.log.Warn().Err(err).Msg("looking for unprocessed input failed; joins and windows that wait for a partition without records wait until it succeeds")
			})
		}
		select {
		case <-p.hurry:
		case <-ctx.Done():
		case <-time.After(lookInterval - hurriedInterval):
		}
	}
}

// look reads the committed offsets of some topics, and then their ends.
func (m *Manager) look(ctx context.Context, topics []string) (*watermark.Look, error) {
	ctx, cancel := context.WithTimeout(ctx, outageAfter)
	defer cancel()
	look := &watermark.Look{Began: m.cfg.Now().UnixMilli(), Topics: make(map[string][]watermark.Partition)}
	var partitions []client.Partition
	for _, topic := range topics {
		for p := range m.Layout().Partitions[topic] {
			partitions = append(partitions, client.Partition{Topic: topic, Partition: p})
		}
	}
	committed, err := m.client.CommittedSoFar(ctx, m.app, partitions)
	if err != nil {
		return nil, err
	}
	ends, err := m.client.ListOffsets(ctx, partitions, client.LatestOffset, false)
	if err != nil {
		return nil, err
	}
	for _, p := range partitions {
		o := committed[p]
		if !m.Fetches(p.Topic) { // see withoutIdleness; the records that a new task inherits are unread input, too
			metadata := plan.ParseCommitMetadata(o.Metadata)
			metadata.Split = plan.Split{}
			ends[p], o.Metadata = o.Offset, metadata.String()
		}
		look.Add(p.Topic, o.Offset, o.Metadata, ends[p])
	}
	look.Ended = m.cfg.Now().UnixMilli()
	return look, nil
}
