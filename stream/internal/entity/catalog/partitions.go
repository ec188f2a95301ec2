package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// Splits records the rescales of an entity's events.
//
// A savepoint or a mirror copies the catalog unchanged, but gives the events new offsets. Split offsets can be
// derived from the events' keys, so a reader that finds a different topic ID recomputes them. The entity's app then
// records the result.
type Splits struct {
	Lineage checkpoint.Lineage `json:"lineage"`
	// TopicID identifies the topic in which the split offsets are valid.
	TopicID string `json:"topic_id"`
}

// ErrRescaling means that partitions were added to an event topic, but the split offsets aren't in the catalog yet.
var ErrRescaling = errors.New("the rescale of its entity is not complete")

// ReadLineage returns the rescales of a topic of events. It can return [ErrRescaling].
func ReadLineage(ctx context.Context, c *client.Client, events string) (checkpoint.Lineage, error) {
	topics, err := c.Topics(ctx, events)
	if err != nil || topics[events] == nil || len(topics[events].Partitions) == 1 {
		return nil, err
	}
	entity := entityinfo.EntityOf(events)
	last, err := Read(ctx, c, entity)
	if errors.Is(err, client.ErrNotAuthorized) {
		return nil, fmt.Errorf("a reader of topic %s needs the entity's catalog to keep events in order: allow it to read topic %s: %w",
			events, entityinfo.CatalogOf(events), err)
	}
	if err != nil || last.Program == nil {
		return nil, err
	}
	if count := len(topics[events].Partitions); last.Program.Partitions != 0 && last.Program.Partitions < count {
		return nil, fmt.Errorf("topic %s has %d partitions, but %w: wait for it, or start app %q with --rescale", events, count, ErrRescaling, last.App)
	}
	splits, err := currentSplits(ctx, c, entity, last.Program)
	return splits.Lineage, err
}

// currentSplits returns a program's splits with offsets that are valid in the present topic. program may be nil.
func currentSplits(ctx context.Context, c *client.Client, entity string, program *Program) (Splits, error) {
	if program == nil || len(program.Splits.Lineage) == 0 {
		return Splits{}, nil
	}
	recorded := program.Splits
	if !recorded.Lineage.IsValid() {
		return Splits{}, fmt.Errorf("the split offsets in topic %s are damaged: restore the topic from a backup", entityinfo.Catalog.Of(entity))
	}
	name := entityinfo.Events.Of(entity)
	topics, err := c.Topics(ctx, name)
	events := topics[name]
	if err != nil || events == nil {
		return recorded, err
	}
	current := Splits{TopicID: plantopic.TopicID(events.ID)}
	if hasID := events.ID != [16]byte{}; hasID && current.TopicID == recorded.TopicID {
		return recorded, nil
	}
	// A copy with a different partition count can't have kept the events in their partitions, so it has no lineage.
	if current.TopicID != recorded.TopicID && len(events.Partitions) != int(recorded.Lineage.Partitions()) {
		return Splits{}, nil
	}
	for _, was := range recorded.Lineage {
		growth, err := findSplits(ctx, c, name, was.From, was.To)
		if err != nil {
			return Splits{}, err
		}
		current.Lineage = append(current.Lineage, growth)
	}
	return current, nil
}

// findSplits reads the partitions that a topic had before a rescale, to find the last event of a moved key in each.
func findSplits(ctx context.Context, c *client.Client, events string, from, to int32) (checkpoint.Growth, error) {
	growth := checkpoint.Growth{From: from, To: to, Ends: make([]int64, from)}
	for n := range from {
		err := c.ReadCommitted(ctx, client.Partition{Topic: events, Partition: n}, 0, client.LatestOffset, func(r *plan.Record) error {
			if isEvent(r) && client.PartitionOf(r.Key, to) != n {
				growth.Ends[n] = r.Offset + 1
			}
			return nil
		})
		if err != nil {
			return growth, err
		}
	}
	return growth, nil
}

// versionOf returns the version of the event in a record, or 0 if the record isn't an event.
func versionOf(r *plan.Record) int64 {
	if version, ok := statekey.EventVersion(r.Value); ok && r.Key != nil {
		return version
	}
	return 0
}

func isEvent(r *plan.Record) bool { return versionOf(r) > 0 }

// RecordSplit adds a rescale to an entity's catalog, unless it is already there. The entity's app must be stopped.
func RecordSplit(ctx context.Context, c *client.Client, entity string, from, to int32) error {
	last, err := Read(ctx, c, entity)
	if err != nil {
		return err
	}
	if last.Program == nil {
		return fmt.Errorf("the catalog of entity %s is missing: restore topic %s from a backup", entity, entityinfo.Catalog.Of(entity))
	}
	if last.Program.Splits.Lineage.Partitions() >= to { // the caller may have been frozen during a further rescale
		return nil
	}
	name := entityinfo.Events.Of(entity)
	topic, err := c.Topic(ctx, name)
	if err != nil {
		return err
	}
	growth, err := findSplits(ctx, c, name, from, to)
	if err != nil {
		return err
	}

	next := last
	next.Program = new(*last.Program)
	next.Program.Partitions = int(to)
	splits := &next.Program.Splits
	if len(splits.Lineage) == 0 { // otherwise keep the old ID, which shows whether the earlier offsets are valid
		splits.TopicID = plantopic.TopicID(topic.ID)
	}
	splits.Lineage = append(slices.Clip(splits.Lineage), growth)
	_, err = Replace(ctx, c, entity, last, next)
	return err
}

// EachInherited calls each for the events that belong to p's keys but were written to p's ancestor partitions before
// a rescale.
func EachInherited(ctx context.Context, c *client.Client, lineage checkpoint.Lineage, p client.Partition, each func(*plan.Record) error) error {
	for _, leg := range lineage.Ancestors(p.Partition) {
		ancestor := client.Partition{Topic: p.Topic, Partition: leg.Partition(p.Partition)}
		// Read what is left. The ancestor's own task reports lost events.
		err := c.ReadCommitted(ctx, ancestor, 0, leg.End, func(r *plan.Record) error {
			if !isEvent(r) || client.PartitionOf(r.Key, lineage.Partitions()) != p.Partition {
				return nil
			}
			return each(r)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// checkPartitions returns a [refusal] if partitions were added to the command topic without a rescale. Otherwise it
// stores the partition count in next. last may be nil.
func (g *Guard) checkPartitions(ctx context.Context, last, next *Program) error {
	name := entityinfo.Commands.Of(g.Entity.Name)
	topics, err := g.Client.Topics(ctx, name)
	if err != nil || topics[name] == nil {
		return err
	}
	next.Partitions = len(topics[name].Partitions)
	next.CommandsID = plantopic.TopicID(topics[name].ID)
	if last == nil || last.Partitions == 0 || last.CommandsID != next.CommandsID || last.Partitions == next.Partitions {
		return nil
	}
	return refusal(fmt.Sprintf("topic %s had %d partitions and has %d, so keys would not find their events: "+
		"stop all processes, and run the program with --rescale %d", name, last.Partitions, next.Partitions,
		plan.RoundUpPartitions(int32(last.Partitions), int32(next.Partitions))))
}

// checkWantedPartitions returns a [refusal] if the program asks for more partitions than the entity has. Fewer are
// allowed, so that you can roll back to a program from before a rescale. has is 0 if the entity is new.
func (g *Guard) checkWantedPartitions(has int32) error {
	wanted := g.Entity.Partitions
	if has == 0 || wanted <= has {
		return nil
	}
	do := fmt.Sprintf("stop all processes and run the program with --rescale %d", wanted)
	if multiple := plan.RoundUpPartitions(has, wanted); multiple != wanted {
		do = fmt.Sprintf("choose a multiple such as Partitions(%d), stop all processes and run the program with --rescale %[1]d", multiple)
	}
	return refusal(fmt.Sprintf("entity %s has %d partitions, but the program asks for Partitions(%d): %s. "+
		"If the app is new or was just reset, first run it once with Partitions(%[2]d)", g.Entity.Name, has, wanted, do))
}

// checkPlacement returns a [refusal] if another program has written events to partitions in which their keys' tasks
// won't look. It reads only the partitions in which the entity has never handled a message.
func (g *Guard) checkPlacement(ctx context.Context, lineage checkpoint.Lineage) error {
	events, outcomes := entityinfo.Events.Of(g.Entity.Name), entityinfo.Outcomes.Of(g.Entity.Name)
	topics, err := g.Client.Topics(ctx, events, outcomes)
	if err != nil || topics[events] == nil {
		return err
	}
	var handled map[client.Partition]int64
	if topics[outcomes] != nil {
		handled, err = g.Client.ListOffsets(ctx, topics[outcomes].All(), client.LatestOffset, false)
		if err != nil {
			return err
		}
	}
	count := int32(len(topics[events].Partitions))
	for _, p := range topics[events].All() {
		if handled[client.Partition{Topic: outcomes, Partition: p.Partition}] > 0 {
			continue
		}
		err := g.Client.ReadCommitted(ctx, p, 0, client.LatestOffset, func(r *plan.Record) error {
			if !isEvent(r) || lineage.Holds(p.Partition, r.Offset, client.PartitionOf(r.Key, count)) {
				return nil
			}
			return refusal(fmt.Sprintf("%s has an event of key %.100q at offset %d, where the key's task would not find it: "+
				"export the events, and import them under a new entity name; --import-events uses the partitioner murmur2", p, r.Key, r.Offset))
		})
		if err != nil {
			return err
		}
	}
	return nil
}
