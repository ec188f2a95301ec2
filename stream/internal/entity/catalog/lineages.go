package catalog

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/topics"
)

// Lineages caches each event topic's rescale history, so that tasks don't all have to read the catalog. The history
// changes only if the topic's ID or partition count does. Lineages is safe for concurrent use.
type Lineages struct {
	client *client.Client
	topics *topics.Set
	ids    *topics.IDs
	log    zerolog.Logger

	mu sync.Mutex
	of map[topicVersion]checkpoint.Lineage
}

// NewLineages returns an empty cache.
func NewLineages(c *client.Client, set *topics.Set, ids *topics.IDs, log zerolog.Logger) *Lineages {
	return &Lineages{client: c, topics: set, ids: ids, log: log, of: map[topicVersion]checkpoint.Lineage{}}
}

type topicVersion struct {
	name       string
	id         state.LogID
	partitions int32
}

// Of returns an event topic's rescale history. partitions is the partition count that this process knows. If the
// catalog disagrees, Of returns [ErrRescaling].
func (l *Lineages) Of(ctx context.Context, events string, partitions int32) (checkpoint.Lineage, error) {
	version := topicVersion{events, l.ids.LastID(events), partitions}
	l.mu.Lock()
	cached, found := l.of[version]
	l.mu.Unlock()
	if found {
		return cached, nil
	}

	lineage, err := ReadLineage(ctx, l.client, events)
	if err != nil {
		return nil, err
	}
	if len(lineage) > 0 && lineage.Partitions() != partitions {
		return nil, fmt.Errorf("this process sees %d partitions of topic %s instead of %d, so %w",
			partitions, events, lineage.Partitions(), ErrRescaling)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.of[version] = lineage
	return lineage, nil
}

// EachInherited implements worker.Config.EachInherited.
func (l *Lineages) EachInherited(ctx context.Context, p client.Partition, each func(*plan.Record) error) error {
	commands := entityinfo.Commands.Of(entityinfo.EntityOf(p.Topic))
	lineage, err := l.Of(ctx, p.Topic, l.topics.Layout().Partitions[commands])
	if err != nil {
		return err
	}
	var offsets int64
	for _, leg := range lineage.Ancestors(p.Partition) {
		offsets += leg.End
	}
	if offsets > 0 {
		l.log.Info().Stringer("partition", p).Int64("offsets", offsets).Msg("restoring the events from before a rescale")
	}
	return EachInherited(ctx, l.client, lineage, p, each)
}

// IsRescaledEntity reports whether a topic of events is known to have been rescaled.
func (l *Lineages) IsRescaledEntity(ctx context.Context, events string) bool {
	lineage, err := l.Of(ctx, events, l.topics.Layout().Partitions[events])
	return len(lineage) > 0 || errors.Is(err, ErrRescaling) // the tasks will report any other error
}
