package topics

import (
	"context"
	"slices"

	"github.com/leatlog/leat/internal/engine/catalog"
	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
)

// isOwnEvents reports whether a topic has the events of one of the app's entities. Settle creates such a topic along
// with the changelogs, so it can be missing before that even if it is an input.
func (m *Manager) isOwnEvents(topic string) bool {
	return slices.ContainsFunc(m.plan.Entities, func(e entityinfo.Entity) bool { return topic == e.Name+entityinfo.EventsSuffix })
}

// assumeOwnEvents fills in counts for the event topics that don't exist yet, using the partition counts that Settle
// will give them.
func (m *Manager) assumeOwnEvents(counts map[string]int32) {
	for _, e := range m.plan.Entities {
		events := e.Name + entityinfo.EventsSuffix
		if commands, exist := counts[e.Name+"-commands"]; exist && counts[events] == 0 {
			counts[events] = commands
		}
	}
}

// createIfOwnEvents creates topic and looks up its ID, if it is the event topic of one of the app's own entities.
func (m *Manager) createIfOwnEvents(ctx context.Context, topic string) error {
	if !m.isOwnEvents(topic) {
		return nil
	}
	wanted := slices.DeleteFunc(m.internalTopics(), func(t client.NewTopic) bool { return t.Name != topic })
	if err := m.createInternal(ctx, wanted); err != nil {
		return err
	}
	_, err := m.lookUp(ctx, topic)
	return err
}

// checkEntities returns an error unless the program may run its entities. It changes nothing.
func (m *Manager) checkEntities(ctx context.Context) error {
	var found []deploy.Difference
	m.guards = nil
	for i := range m.plan.Entities {
		g := &catalog.Guard{Client: m.client, Entity: &m.plan.Entities[i], App: m.app}
		differences, err := g.Check(ctx)
		if err != nil {
			return err
		}
		m.warnOfFewerPartitions(g.Entity)
		m.guards = append(m.guards, g)
		found = append(found, differences...)
	}
	if len(found) > 0 {
		return refusal(found)
	}
	return nil
}

// warnOfFewerPartitions warns if an entity's Partitions option is below its actual partition count, in which case the
// option has no effect. The catalog guard refuses a value that is too high.
func (m *Manager) warnOfFewerPartitions(e *entityinfo.Entity) {
	has := m.Layout().Partitions[e.Name+entityinfo.CommandsSuffix]
	if e.Partitions != 0 && e.Partitions < has {
		m.log.Warn().Str("entity", e.Name).Msgf("the program asks for Partitions(%d), but partitions can't be removed: "+
			"the entity keeps its %d, so change the option to Partitions(%[2]d)", e.Partitions, has)
	}
}

// claimEntities makes the app the writer of its entities. The process must be a member of the group.
func (m *Manager) claimEntities(ctx context.Context) error {
	var catalogs []client.NewTopic
	for _, e := range m.plan.Entities {
		catalogs = append(catalogs, catalog.Topic(e.Name, m.cfg.ReplicationFactor))
	}
	if err := m.createInternal(ctx, catalogs); err != nil {
		return err
	}
	for _, g := range m.guards {
		found, err := g.Claim(ctx)
		if err != nil {
			return err
		} else if len(found) > 0 {
			return refusal(found)
		}
		m.expireReplies(ctx, g.Entity.Name+"-replies")
	}
	return nil
}

// expireReplies shortens segment.ms on a reply topic that was created with only a retention time. Replies contain
// copies of events and states, and the default segment length would keep them for a week.
func (m *Manager) expireReplies(ctx context.Context, topic string) {
	found, err := m.client.TopicConfigs(ctx, topic)
	if segment := found[topic]["segment.ms"]; err != nil || !segment.Default {
		return
	}
	set := map[string]string{"segment.ms": plan.TopicSettings{Retention: entityinfo.ReplyRetention}.Config()["segment.ms"]}
	if err := m.client.AlterConfigs(ctx, client.TopicResource(topic), set); err != nil {
		m.log.Warn().Err(err).Str("topic", topic).Str("do", alterCommand(topic, set)).
			Msg("replies can stay much longer than the retention time of their topic, because the cluster deletes only whole segments")
	}
}
