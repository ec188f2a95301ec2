package startup

import (
	"context"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// settleBeginnings returns the offsets at which sources with plan.Latest begin. These are the topics' end offsets at
// the app's first start, so they are recorded once and then reused.
func (d *Deployer) settleBeginnings(ctx context.Context) (plantopic.Beginnings, error) {
	ids := make(map[string]string)
	for _, s := range d.Topics.Plan().Sources() {
		if s.Start == plan.Latest && !s.Internal {
			if err := d.creator.CreateIfOwnEvents(ctx, s.Name); err != nil {
				return nil, err
			}
			ids[s.Name] = plantopic.TopicID(d.IDs.LastID(s.Name).Topic)
		}
	}
	if len(ids) == 0 {
		return nil, nil
	}
	return plantopic.Settle(ctx, d.Client, d.App, ids, func(topic string) ([]int64, error) { return d.firstBeginning(ctx, topic) }, d.Now)
}

// firstBeginning returns the end offsets at which a plan.Latest source should begin. It returns nil if the app has
// already read the topic without plan.Latest. In that case, any partition without a committed offset is new and must
// be read from its start.
func (d *Deployer) firstBeginning(ctx context.Context, topic string) (offsets []int64, err error) {
	partitions := d.Topics.PartitionsOf(topic)
	committed, err := d.Client.CommittedOffsets(ctx, d.App, partitions)
	if err != nil || len(committed) > 0 {
		return nil, err
	}
	ends, err := d.Client.ListOffsets(ctx, partitions, client.LatestOffset, false)
	for _, p := range partitions {
		offsets = append(offsets, ends[p])
	}
	return offsets, err
}
