package stream

import (
	"context"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
)

// settleBeginnings determines where the sources with plan.Latest begin. That depends on the first start of the app.
func (a *App) settleBeginnings(ctx context.Context) (err error) {
	ids := make(map[string]string)
	for i := range a.plan.SubTopologies {
		for _, s := range a.plan.SubTopologies[i].Sources {
			if s.Start == plan.Latest && !s.Internal {
				ids[s.Name] = plantopic.TopicID(a.ids.last(s.Name).Topic)
			}
		}
	}
	if len(ids) == 0 {
		return nil
	}
	if err := a.createInternal(ctx, []client.NewTopic{a.planTopic()}); err != nil {
		return err
	}
	a.beginnings, err = plantopic.Settle(ctx, a.client, a.cfg.AppID, ids, func(topic string) ([]int64, error) { return a.firstBeginning(ctx, topic) }, a.cfg.Clock.Now)
	return err
}

// firstBeginning returns the ends of a topic's partitions. It returns nothing if the app has run with a
// release that did not record where it began: partitions without an offset were added since then.
func (a *App) firstBeginning(ctx context.Context, topic string) (offsets []int64, err error) {
	var partitions []client.Partition
	for i := range a.layout.Load().Partitions[topic] {
		partitions = append(partitions, client.Partition{Topic: topic, Partition: i})
	}
	committed, err := a.client.CommittedOffsets(ctx, a.cfg.AppID, partitions)
	if err != nil || len(committed) > 0 {
		return nil, err
	}
	ends, err := a.client.ListOffsets(ctx, partitions, client.LatestOffset, false)
	for _, p := range partitions {
		offsets = append(offsets, ends[p])
	}
	return offsets, err
}

// beginAt returns where a source without a committed offset begins.
func (a *App) beginAt(ctx context.Context, p client.Partition, start plan.Offset) (int64, error) {
	offset, err := a.client.ListOffset(ctx, p, client.EarliestOffset)
	if start == plan.Latest {
		offset = max(offset, a.beginnings.Of(p, plantopic.TopicID(a.ids.last(p.Topic).Topic)))
	}
	return offset, err
}
