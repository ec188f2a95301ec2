package startup

import (
	"context"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/topics"
)

// entityGuards checks and claims the catalogs of the app's entities. Only the [Deployer] uses it.
type entityGuards struct {
	*env
	creator *topics.Creator
	// guards has one guard per entity once checkEntities has succeeded.
	guards []*catalog.Guard
}

// checkEntities returns an error unless the program may run its entities. It changes nothing.
func (eg *entityGuards) checkEntities(ctx context.Context) error {
	eg.guards = nil
	for i := range eg.topics.Plan().Entities {
		g := &catalog.Guard{Client: eg.client, Entity: &eg.topics.Plan().Entities[i], App: eg.app}
		eg.warnOfFewerPartitions(g.Entity)
		eg.guards = append(eg.guards, g)
	}
	return eg.recheckEntities(ctx)
}

// recheckEntities returns an error if the entities' catalogs now refuse the program. Call it after checkEntities.
func (eg *entityGuards) recheckEntities(ctx context.Context) error {
	var found []deploy.Difference
	for _, g := range eg.guards {
		differences, err := g.Check(ctx)
		if err != nil {
			return err
		}
		found = append(found, differences...)
	}
	if len(found) > 0 {
		return refusal(found)
	}
	return nil
}

// warnOfFewerPartitions warns if an entity's Partitions option is below its actual partition count, in which case the
// option has no effect. The catalog guard refuses a value that is too high.
func (eg *entityGuards) warnOfFewerPartitions(e *entityinfo.Entity) {
	has := eg.topics.Layout().Partitions[entityinfo.Commands.Of(e.Name)]
	if e.Partitions != 0 && e.Partitions < has {
		eg.log.Warn().Str("entity", e.Name).Msgf("the program asks for Partitions(%d), but partitions can't be removed: "+
			"the entity keeps its %d, so change the option to Partitions(%[2]d)", e.Partitions, has)
	}
}

// claimEntities makes the app the writer of its entities. The process must be a member of the group.
func (eg *entityGuards) claimEntities(ctx context.Context) error {
	var catalogs []client.NewTopic
	for _, e := range eg.topics.Plan().Entities {
		catalogs = append(catalogs, catalog.Topic(e.Name, eg.cfg.ReplicationFactor))
	}
	if err := eg.creator.CreateInternal(ctx, catalogs); err != nil {
		return err
	}
	for _, g := range eg.guards {
		found, err := g.Claim(ctx)
		if err != nil {
			return err
		} else if len(found) > 0 {
			return refusal(found)
		}
		eg.creator.ExpireReplies(ctx, entityinfo.Replies.Of(g.Entity.Name), entityinfo.ReplyRetention)
	}
	return nil
}
