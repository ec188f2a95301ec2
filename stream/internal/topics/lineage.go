package topics

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/engine/catalog"
	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/worker"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/state"
)

// This file lets tasks read the events of rescaled entities, see [checkpoint.Lineage].

const (
	firstDivisionPause     = 50 * time.Millisecond
	longestDivisionPause   = 2 * time.Second
	divisionReportInterval = 30 * time.Second
)

var errUndivided = errors.New("the task that had its keys before the rescale has yet to hand them over: check that this task is running")

// lineages caches each event topic's rescale history, so that tasks don't all have to read the catalog. The history
// changes only if the topic's ID or partition count does.
type lineages struct {
	mu sync.Mutex
	of map[topicVersion]checkpoint.Lineage
}

type topicVersion struct {
	name       string
	id         state.LogID
	partitions int32
}

// lineage returns an event topic's rescale history. partitions is the partition count that this process knows. If the
// catalog disagrees, lineage returns [catalog.ErrRescaling].
func (m *Manager) lineage(ctx context.Context, events string, partitions int32) (checkpoint.Lineage, error) {
	version := topicVersion{events, m.LastID(events), partitions}
	m.lineages.mu.Lock()
	cached, found := m.lineages.of[version]
	m.lineages.mu.Unlock()
	if found {
		return cached, nil
	}

	lineage, err := catalog.ReadLineage(ctx, m.client, events)
	if err != nil {
		return nil, err
	}
	if len(lineage) > 0 && lineage.Partitions() != partitions {
		return nil, fmt.Errorf("this process sees %d partitions of topic %s instead of %d, so %w",
			partitions, events, lineage.Partitions(), catalog.ErrRescaling)
	}
	m.lineages.mu.Lock()
	defer m.lineages.mu.Unlock()
	if m.lineages.of == nil {
		m.lineages.of = map[topicVersion]checkpoint.Lineage{}
	}
	m.lineages.of[version] = lineage
	return lineage, nil
}

// followLineages updates a task's positions in topics of events that were rescaled since its last commit.
func (m *Manager) followLineages(ctx context.Context, id plan.TaskID, positions map[client.Partition]worker.Position) error {
	for _, s := range m.plan.Of(id).Sources {
		p := client.Partition{Topic: s.Name, Partition: id.Partition}
		at, reads := positions[p]
		if !reads || !s.ReadsEvents() {
			continue
		}
		lineage, err := m.lineage(ctx, s.Name, m.Layout().Partitions[s.Name])
		if err != nil {
			return err
		}
		if lineage.IsKnownTo(at.Checkpoint) {
			continue
		}
		positions[p], err = m.divide(ctx, lineage, &s, p.Partition, at)
		if err != nil {
			return err
		}
	}
	return nil
}

// divide computes the position of a task whose checkpoint predates a rescale. It returns errUndivided if an
// ancestor's task must assign that position.
func (m *Manager) divide(ctx context.Context, lineage checkpoint.Lineage, s *plan.Source, partition int32, at worker.Position) (worker.Position, error) {
	if !s.FollowsLineage() {
		hasSharedRecords := at.Checkpoint.Input.Split.End > 0 // from a rescale of this app
		if !hasSharedRecords {
			at.Checkpoint.Input.Split = lineage.Undivided()
		}
		return at, nil
	}
	commits, err := m.positionsIn(ctx, s, lineage.Partitions())
	if err != nil {
		return at, err
	}
	// If the checkpoint that we just reread reflects the rescale, a parent task has committed this task's position since
	// the caller read it. Fail, so that the next attempt picks up that position.
	wasJustDivided := lineage.IsKnownTo(commits[partition].Checkpoint)
	if wasJustDivided || lineage.AwaitsParent(commits, partition) {
		return at, fmt.Errorf("partition %d of topic %s: %w", partition, s.Name, errUndivided)
	}

	at.Checkpoint.TopicID = at.Topic
	commits[partition] = checkpoint.Commit{Offset: at.Offset, Checkpoint: at.Checkpoint}
	divided := lineage.Divide(commits, partition)
	at.Checkpoint = divided[partition].Checkpoint
	delete(divided, partition)
	at.Heirs = divided
	at.Committed = false // so that the task commits even without new records
	return at, nil
}

// positionsIn returns the app's position in each of a source's partitions. It uses a single request, so that a parent
// task's handover to its new tasks is seen either completely or not at all.
func (m *Manager) positionsIn(ctx context.Context, s *plan.Source, partitions int32) ([]checkpoint.Commit, error) {
	committed, err := plantopic.ReadOffsets(ctx, m.client, m.app)
	if err != nil {
		return nil, err
	}
	commits := make([]checkpoint.Commit, partitions)
	for n := range partitions {
		p := client.Partition{Topic: s.Name, Partition: n}
		commit, found := committed[p]
		switch {
		case !found || !m.LastID(s.Name).Matches(state.LogID{Topic: commit.Checkpoint.TopicID}):
			commit = checkpoint.Commit{Offset: m.firstOffset(p, s.Start), Checkpoint: checkpoint.Initial()}
		case commit.SetByOthers():
			commit.Checkpoint = checkpoint.Initial()
		}
		commits[n] = commit
	}
	return commits, nil
}

// EachInherited implements worker.Config.EachInherited.
func (m *Manager) EachInherited(ctx context.Context, p client.Partition, each func(*plan.Record) error) error {
	commands := strings.TrimSuffix(p.Topic, entityinfo.EventsSuffix) + entityinfo.CommandsSuffix
	lineage, err := m.lineage(ctx, p.Topic, m.Layout().Partitions[commands])
	if err != nil {
		return err
	}
	var offsets int64
	for _, leg := range lineage.Ancestors(p.Partition) {
		offsets += leg.End
	}
	if offsets > 0 {
		m.log.Info().Stringer("partition", p).Int64("offsets", offsets).Msg("restoring the events from before a rescale")
	}
	return catalog.EachInherited(ctx, m.client, lineage, p, each)
}

// isRescaledEntity reports whether a topic of events is known to have been rescaled.
func (m *Manager) isRescaledEntity(ctx context.Context, events string) bool {
	lineage, err := m.lineage(ctx, events, m.Layout().Partitions[events])
	return len(lineage) > 0 || errors.Is(err, catalog.ErrRescaling) // the tasks will report any other error
}
