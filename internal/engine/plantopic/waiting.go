package plantopic

import (
	"context"
	"time"

	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/internal/engine/progress"
	"github.com/leatlog/leat/internal/kafka/client"
)

// Waiting returns those of the places in which records wait. If it returns none of all places, the app has finished the
// records whose offsets it had committed when the call began.
func Waiting(ctx context.Context, c *client.Client, app string, places []deploy.Place) ([]deploy.Place, error) {
	s, err := ReadSnapshot(ctx, c, app, Query{Ends: deploy.TopicsOf(places)}, time.Now)
	if err != nil {
		return nil, err
	}
	return InspectPlaces(ctx, c, s, places).Waiting(places), ctx.Err()
}

// InspectPlaces is [Inspect] for the topics among some places. Offsets that cannot be read count as records.
func InspectPlaces(ctx context.Context, c *client.Client, s *progress.Snapshot, places []deploy.Place) *progress.Snapshot {
	for _, p := range places {
		if p.Store == nil {
			s, _ = Inspect(ctx, c, s, p.Topic)
		}
	}
	return s
}

// FirstWritten returns the first of some topics of an app that has a committed record, or "". from can have offsets, by topic and
// partition, before which records do not count. Offsets that cannot be read count as records.
func FirstWritten(ctx context.Context, c *client.Client, app string, names []string, from map[string][]int64) (string, error) {
	s, err := ReadSnapshot(ctx, c, app, Query{Ends: names}, time.Now)
	if err != nil {
		return "", err
	}
	s = s.Edit(names, func(topic string, i int, p *progress.Partition) {
		p.Committed = 0
		if i < len(from[topic]) {
			p.Committed = from[topic][i]
		}
	})
	for _, name := range names {
		if s, _ = Inspect(ctx, c, s, name); s.Exists(name) && s.HasRecords(name) {
			return name, ctx.Err()
		}
	}
	return "", nil
}
