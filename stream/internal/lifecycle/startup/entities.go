package startup

import (
	"context"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
)

// guardEntities gives each of the program's entities a guard, and checks them. It changes nothing in the cluster.
func (d *Deployer) guardEntities(ctx context.Context) error {
	for i := range d.Topics.Plan().Entities {
		e := &d.Topics.Plan().Entities[i]
		d.guards = append(d.guards, &catalog.Guard{Client: d.Client, Entity: e, App: d.App})
		if has := d.Topics.Layout().Partitions[entityinfo.Commands.Of(e.Name)]; e.Partitions != 0 && e.Partitions < has { // the guard refuses more
			d.Log.Warn().Str("entity", e.Name).Msgf("the program asks for Partitions(%d), but partitions can't be removed: "+
				"the entity keeps its %d, so change the option to Partitions(%[2]d)", e.Partitions, has)
		}
	}
	return d.checkEntities(ctx)
}

// checkEntities returns an error if the entities' catalogs refuse the program.
func (d *Deployer) checkEntities(ctx context.Context) error {
	var found []deploy.Difference
	for _, g := range d.guards {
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

// claimEntities makes the app the writer of its entities. The process must be a member of the group.
func (d *Deployer) claimEntities(ctx context.Context) error {
	var catalogs []client.NewTopic
	for _, e := range d.Topics.Plan().Entities {
		catalogs = append(catalogs, catalog.Topic(e.Name, d.ReplicationFactor))
	}
	if err := d.creator.CreateInternal(ctx, catalogs); err != nil {
		return err
	}
	for _, g := range d.guards {
		found, err := g.Claim(ctx)
		if err != nil {
			return err
		} else if len(found) > 0 {
			return refusal(found)
		}
		d.creator.ExpireReplies(ctx, entityinfo.Replies.Of(g.Entity.Name), entityinfo.ReplyRetention)
	}
	return nil
}
