package upgrade

import (
	"context"
	"fmt"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/upgrade/rows"
)

// entityWork describes an entity of 5b39a483. It keeps its topics, and gets those that it lacks.
type entityWork struct {
	Name       string   `json:"name"`
	Partitions int32    `json:"partitions"`
	Sources    []string `json:"sources,omitempty"`
	// Timers is the topic with the timeouts, or "" if the entity has none.
	Timers string `json:"timers,omitempty"`
}

func (e entityWork) topics() []string {
	topics := []string{entityinfo.Events.Of(e.Name), entityinfo.Outcomes.Of(e.Name)}
	if e.Timers != "" {
		topics = append(topics, e.Timers)
	}
	return topics
}

// convert passes the rows to add to one partition of the entity's stores to write.
func (e entityWork) convert(ctx context.Context, c *client.Client, old *oldPosition, partition int32, write func(entityinfo.Part, rows.Row) error) error {
	timeouts := rows.Timeouts{}
	timers := storeWork{From: e.Timers, Sources: e.Sources, Rows: rows.Store{Layout: rows.Timers}}
	if _, err := timers.convert(ctx, c, old, partition, timeouts.Add); err != nil {
		return err
	}
	if err := timeouts.Write(func(r rows.Row) error { return write(entityinfo.Pending, r) }); err != nil {
		return err
	}

	outcomes := storeWork{From: entityinfo.Outcomes.Of(e.Name), Rows: rows.Store{Kind: state.Window}}
	_, err := outcomes.convert(ctx, c, old, partition, func(r rows.Row) error {
		imported, ok, err := rows.ImportOutcome(r)
		if err != nil || !ok {
			return err
		}
		return write(entityinfo.Outcomes, imported)
	})
	if err != nil {
		return err
	}

	var decisions rows.Decisions
	return old.read(ctx, c, client.Partition{Topic: entityinfo.Events.Of(e.Name), Partition: partition}, 0, func(event *plan.Record) error {
		decided, ok, err := decisions.Add(event.Value)
		if err != nil || !ok {
			return err
		}
		return write(entityinfo.Decided, decided)
	})
}

func (c *conversion) completeEntities(ctx context.Context) error {
	for _, e := range c.Entities {
		if err := c.completeEntity(ctx, e); err != nil {
			return fmt.Errorf("entity %q: %w", e.Name, err)
		}
	}
	c.Entities = nil
	c.op.Filled = nil // from here on, a reset can take the conversion's place
	return c.op.SaveProgress(ctx, c.work)
}

func (c *conversion) completeEntity(ctx context.Context, e entityWork) error {
	for partition := range e.Partitions {
		write := func(part entityinfo.Part, r rows.Row) error { return c.writeRow(ctx, part.Of(e.Name), partition, r) }
		if err := e.convert(ctx, c.Client, c.Old, partition, write); err != nil {
			return err
		}
		if err := c.op.Out.Commit(ctx); err != nil {
			return err
		}
	}
	if _, err := offline.CreateTopic(ctx, c.Client, catalog.Topic(e.Name, c.Replication)); err != nil {
		return err
	}
	last, err := catalog.Read(ctx, c.Client, e.Name)
	if err != nil || last.Number > 0 {
		return err
	}
	_, err = catalog.Replace(ctx, c.Client, e.Name, last, catalog.Entry{App: c.ID}) // without a program, so that the first start checks all events
	return err
}
