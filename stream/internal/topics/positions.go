package topics

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/engine/catalog"
	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/worker"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/state/changelog"
	"github.com/leatlog/leat/state"
)

// settleBeginnings returns the offsets at which sources with plan.Latest begin. These are the topics' end offsets at
// the app's first start, so they are recorded once and then reused.
func (m *Manager) settleBeginnings(ctx context.Context) (plantopic.Beginnings, error) {
	ids := make(map[string]string)
	for i := range m.plan.SubTopologies {
		for _, s := range m.plan.SubTopologies[i].Sources {
			if s.Start == plan.Latest && !s.Internal {
				if err := m.createIfOwnEvents(ctx, s.Name); err != nil {
					return nil, err
				}
				ids[s.Name] = plantopic.TopicID(m.LastID(s.Name).Topic)
			}
		}
	}
	if len(ids) == 0 {
		return nil, nil
	}
	return plantopic.Settle(ctx, m.client, m.app, ids, func(topic string) ([]int64, error) { return m.firstBeginning(ctx, topic) }, m.cfg.Now)
}

// firstBeginning returns the end offsets at which a plan.Latest source should begin. It returns nil if the app has
// already read the topic without plan.Latest. In that case, any partition without a committed offset is new and must
// be read from its start.
func (m *Manager) firstBeginning(ctx context.Context, topic string) (offsets []int64, err error) {
	var partitions []client.Partition
	for i := range m.Layout().Partitions[topic] {
		partitions = append(partitions, client.Partition{Topic: topic, Partition: i})
	}
	committed, err := m.client.CommittedOffsets(ctx, m.app, partitions)
	if err != nil || len(committed) > 0 {
		return nil, err
	}
	ends, err := m.client.ListOffsets(ctx, partitions, client.LatestOffset, false)
	for _, p := range partitions {
		offsets = append(offsets, ends[p])
	}
	return offsets, err
}

// lookupsAtOnce limits the number of concurrent offset lookups by tasks.
const lookupsAtOnce = 32

// admit waits until an opening task may send its next lookup. Call done when the lookup has finished.
//
// Thousands of tasks can open at once, and the process's heartbeats must not queue behind their requests. A lookup
// holds its slot for at most a second, so lookups that are waiting for a leader don't block the others.
func (m *Manager) admit(ctx context.Context) (done func()) {
	select {
	case <-ctx.Done():
		return func() {}
	case m.lookups <- struct{}{}:
	}
	leave := sync.OnceFunc(func() { <-m.lookups })
	late := time.AfterFunc(time.Second, leave)
	return func() { late.Stop(); leave() }
}

// beginAt returns where a source without a committed offset begins.
func (m *Manager) beginAt(ctx context.Context, p client.Partition, start plan.Offset) (int64, error) {
	defer m.admit(ctx)()
	offset, err := m.client.ListOffset(ctx, p, client.EarliestOffset)
	for errors.Is(err, client.ErrUnknownTopic) && pause.For(ctx, time.Second) { // a broker may not know the topic yet
		offset, err = m.client.ListOffset(ctx, p, client.EarliestOffset)
	}
	return max(offset, m.firstOffset(p, start)), err
}

// firstOffset returns the lowest offset that a source may read if it has no committed offset.
func (m *Manager) firstOffset(p client.Partition, start plan.Offset) int64 {
	if start != plan.Latest {
		return 0
	}
	return m.lastSettled().beginnings.Of(p, plantopic.TopicID(m.LastID(p.Topic).Topic))
}

// Positions implements worker.Topics. If an entity has been rescaled, it may have to wait for another task.
func (m *Manager) Positions(ctx context.Context, id plan.TaskID, partitions []client.Partition) (map[client.Partition]worker.Position, error) {
	var reported time.Time
	for wait := firstDivisionPause; ; wait = min(2*wait, longestDivisionPause) {
		at, err := m.committedPositions(ctx, id, partitions)
		if err == nil {
			err = m.followLineages(ctx, id, at)
		}
		if !errors.Is(err, catalog.ErrRescaling) && !errors.Is(err, errUndivided) {
			return at, err
		}
		if wait == longestDivisionPause && time.Since(reported) >= divisionReportInterval {
			reported = time.Now()
			m.log.Warn().Err(err).Stringer("task", id).Msg("a task waits before it reads the events of a rescaled entity")
		}
		if !pause.For(ctx, wait) {
			return nil, ctx.Err()
		}
	}
}

// committedPositions returns where a task continues according to its own commits.
func (m *Manager) committedPositions(ctx context.Context, id plan.TaskID, partitions []client.Partition) (at map[client.Partition]worker.Position, err error) {
	done := m.admit(ctx)
	fetched, err := m.client.CommittedOffsets(ctx, m.app, partitions)
	done()
	if err != nil {
		return nil, err
	}
	committed, err := plantopic.DecodeOffsets(m.app, fetched)
	if err != nil {
		return nil, err
	}
	names := topicNames(slices.SortedFunc(slices.Values(partitions), client.Partition.Compare))
	ids, err := m.lookUp(ctx, names...)
	for err == nil && len(ids) < len(names) && pause.For(ctx, time.Second) { // a deleted topic may be created again
		ids, err = m.lookUp(ctx, names...)
	}
	if err == nil && len(committed) == 0 {
		_, err = m.offsetChecks.Fresh(ctx)
	}
	at = make(map[client.Partition]worker.Position)
	for _, s := range m.plan.Of(id).Sources {
		p := client.Partition{Topic: s.FullName(m.app), Partition: id.Partition}
		if err != nil || !slices.Contains(partitions, p) {
			continue
		}
		o, ok := committed[p]
		// Some brokers delete committed offsets together with the topic, others keep them.
		committedIn := state.LogID{Topic: o.Checkpoint.TopicID}
		recreated := (ok && !committedIn.Matches(ids[p.Topic])) || (!ok && m.ids.changed(p.Topic))
		if recreated {
			m.monitor.Reset(p.Topic, fmt.Errorf("%s: %w: reading the new topic from its beginning", p, client.ErrTopicRecreated))
			o = checkpoint.Commit{}
			ok = false
		}
		setByOthers := o.SetByOthers()
		if !ok || setByOthers {
			o.Checkpoint = checkpoint.Initial()
		}
		if !ok {
			o.Offset, err = m.beginAt(ctx, p, s.Start)
		}
		startsRebuild := !ok && m.cfg.Follower != nil
		if err == nil && startsRebuild && !s.Internal {
			o.Checkpoint, err = m.cfg.Follower.FirstCheckpoint(ctx, p)
		}
		at[p] = worker.Position{Topic: ids[p.Topic].Topic, Offset: o.Offset, Committed: ok, Checkpoint: o.Checkpoint}
		if err == nil && !m.Internal(p.Topic) {
			at[p], err = m.continueInput(ctx, p, at[p], setByOthers)
		}
	}
	return at, err
}

// Bounds implements worker.Topics.
func (m *Manager) Bounds(ctx context.Context, p client.Partition) (b changelog.Bounds, err error) {
	m.tombstonesMu.Lock()
	b.TombstoneRetention = m.tombstones[p.Topic]
	m.tombstonesMu.Unlock()
	done := m.admit(ctx)
	b.Start, err = m.client.ListOffset(ctx, p, client.EarliestOffset)
	if err == nil {
		b.End, err = m.client.ListOffset(ctx, p, client.LatestOffset)
	}
	done()
	if err != nil {
		return b, err
	}
	// Look up the ID last. If the topic was recreated in the meantime, the new ID is paired with the old topic's offsets.
	// That is safe, because the restore will fail and be retried.
	b.Log, err = m.ID(ctx, p.Topic)
	return b, err
}
