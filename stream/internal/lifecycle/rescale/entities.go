package rescale

import (
	"context"
	"fmt"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
)

// entity is an event-sourced entity that is being rescaled.
type entity struct {
	Name string
	From int32
}

func (e entity) events() string { return entityinfo.Events.Of(e.Name) }

// entities returns the entities whose commands are being split, in the order of r.work.Sources.
func (r *rescale) entities() (entities []entity) {
	for _, s := range r.work.Sources {
		for _, e := range r.Plan.Entities {
			if s.Topic == entityinfo.Commands.Of(e.Name) {
				entities = append(entities, entity{Name: e.Name, From: s.From})
			}
		}
	}
	return entities
}

// surveyEntity adds an entity's topics to the work, and notes in n that its events will have the new partition count.
func (r *rescale) surveyEntity(e *entityinfo.Entity, n sizes) error {
	commands := entityinfo.Commands.Of(e.Name)
	from, to := n.ran[commands], r.Partitions
	if from == 0 || n.now[commands] == 0 {
		r.warn("entity %s is new, or its topics are missing, so it is left out", e.Name)
		return nil
	}
	most := from // somebody may have added partitions by hand
	for topic, count := range n.now {
		if e.IsPartitionedLike(topic) {
			most = max(most, count)
		}
	}

	var obstacle string
	switch {
	case most > to:
		obstacle = fmt.Sprintf("one of its topics already has %d partitions, and partitions can't be removed", most)
	case from == to:
		return nil
	case e.Partitions != 0 && e.Partitions != to:
		obstacle = fmt.Sprintf("it has the option Partitions(%d): change that to Partitions(%d)", e.Partitions, to)
	case to%from != 0:
		return r.unevenSplit(from, "partitions of entity "+e.Name)
	}
	if canRunAsItIs := most == from; obstacle != "" && canRunAsItIs {
		r.warn("entity %s is not rescaled, because %s", e.Name, obstacle)
		return nil
	} else if obstacle != "" {
		return fmt.Errorf("entity %s can't be rescaled, because %s", e.Name, obstacle)
	}

	sub := r.reader(commands)
	for _, spec := range sub.Stores {
		if spec.Kind != state.Events {
			r.work.Stores = append(r.work.Stores, &store{Topic: plan.ChangelogTopic(r.ID, spec), From: from})
		}
	}
	r.work.Sources = append(r.work.Sources, &source{Topic: commands, From: from})
	n.now[entityinfo.Events.Of(e.Name)] = to
	return immovableIn(sub)
}

// checkEntities returns an error unless the app is the only writer of the entities that it is going to split.
func (r *rescale) checkEntities(ctx context.Context) error {
	for _, e := range r.entities() {
		last, err := catalog.Read(ctx, r.Client, e.Name)
		switch {
		case err != nil:
			return err
		case last.Importing:
			return fmt.Errorf("an import into entity %s is running or was interrupted: complete it first", e.Name)
		case last.App != r.ID:
			return fmt.Errorf("this app wasn't the last to run entity %s: start the app once without --rescale", e.Name)
		}
	}
	return nil
}

// awaitSenders gives command senders time to notice the new partitions. The new tasks inherit any commands sent until
// then. If a command reaches its key's previous partition after that, the entity will refuse it.
func (r *rescale) awaitSenders(ctx context.Context) error {
	if !pause.For(ctx, r.SenderDelay) {
		return ctx.Err()
	}
	return nil
}
