package manifest

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// InputTopics returns the names of the inputs.
func (d *Description) InputTopics() []string {
	return topicsWhere(d.Topics, func(t Topic) bool { return t.Role == Source })
}

// ReadTopics returns the names of the inputs and the repartition topics.
func (d *Description) ReadTopics() []string {
	return topicsWhere(slices.Concat(d.Topics, d.Repartitions), func(t Topic) bool { return t.Role != Sink })
}

// DeadLetterTopics returns the names of the outputs that receive dead letters.
func (d *Description) DeadLetterTopics() []string {
	return topicsWhere(d.Topics, Topic.HoldsDeadLetters)
}

// RedriveTopics returns the topics to which the dead letters of the app can be redriven. They exist only after a redrive.
func (d *Description) RedriveTopics() (topics []string) {
	hasLetters := slices.ContainsFunc(d.Topics, Topic.HoldsDeadLetters)
	for _, t := range slices.Concat(d.Topics, d.Repartitions) {
		if t.Role != Sink && hasLetters {
			topics = append(topics, plan.RedriveTopic(d.App, t.Topic))
		}
	}
	return topics
}

// PureOutputs returns the topics that the program writes but never reads.
func (d *Description) PureOutputs() []string {
	return topicsWhere(d.Topics, func(t Topic) bool {
		return !t.HoldsDeadLetters() && d.Input(t.Topic) == nil && !slices.Contains(d.Globals, t.Topic)
	})
}

// SinkTopics returns the topics of the sinks, including the retired ones.
func (m *Manifest) SinkTopics() []string {
	return topicsWhere(slices.Concat(m.Repartitions, m.RetiredRepartitions), func(t Topic) bool { return t.Role == Sink })
}

// InternalTopics returns the sorted names of the internal topics, including retired ones but excluding permanent stores'
// topics.
func (m *Manifest) InternalTopics() []string {
	names := ChangelogsWhere(slices.Concat(m.Stores, m.RetiredStores), (*Store).IsReplaceable)
	for _, t := range slices.Concat(m.Repartitions, m.RetiredRepartitions) {
		names = append(names, t.Topic)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// permanentTopics returns the changelogs of the Permanent stores, including the retired ones.
func (m *Manifest) permanentTopics() []string {
	return ChangelogsWhere(slices.Concat(m.Stores, m.RetiredStores), func(s *Store) bool { return s.Permanent })
}

// CreatedTopics returns all topics that Leat may have created for the app. Their names satisfy [plan.IsCreatedName], except for
// the changelogs of permanent stores, which the program names.
func (m *Manifest) CreatedTopics() []string {
	topics := slices.Concat(m.InternalTopics(), m.RedriveTopics(), []string{plan.ManifestTopicName(m.App), plan.ProgressTopic(m.App)}, m.permanentTopics())
	for _, t := range m.Topics {
		if t.Feed != "" {
			topics = append(topics, t.Topic, plan.PositionTopic(m.App, t.Feed))
		}
	}
	return topics
}

// DisposableTopics returns the topics that a reset or a restore deletes if they exist: the internal topics of m, which may be nil,
// the progress topic, and all redrive topics. read lists the topics that this program or an earlier one has read.
func DisposableTopics(app string, m *Manifest, read []string) []string {
	internal := cmp.Or(m, &Manifest{}).InternalTopics()
	topics := append(slices.Clip(internal), plan.ProgressTopic(app))
	for _, source := range slices.Concat(internal, read) {
		topics = append(topics, plan.RedriveTopic(app, source))
	}
	return topics
}

// UnusedTopics returns the internal topics that earlier programs have left behind, in sorted order. Some may already
// be deleted. Permanent stores, which include an entity's topics, never count as unused.
func (m *Manifest) UnusedTopics() []string {
	permanent := m.permanentTopics()
	return slices.DeleteFunc(m.InternalTopics(), func(name string) bool { return slices.Contains(permanent, name) || m.Uses(name) })
}

// Uses reports whether the program reads or writes a topic.
func (d *Description) Uses(topic string) bool {
	isChangelog := slices.ContainsFunc(d.Stores, func(s Store) bool { return s.Changelog == topic })
	return isChangelog || d.Repartition(topic) != nil || find(d.Topics, topic) != nil || slices.Contains(d.Globals, topic)
}

// CountsAsLag reports whether unread records in a topic are work that the app still has to do. An app keeps its
// offsets for a removed input so that a rollback can resume there, but isn't behind on that input. If m is nil, every
// topic counts.
func (m *Manifest) CountsAsLag(topic string) bool {
	if m == nil || m.Uses(topic) {
		return true
	}
	isRedriveTopic := func(t Topic) bool { return plan.RedriveTopic(m.App, t.Topic) == topic }
	return slices.ContainsFunc(slices.Concat(m.Topics, m.Repartitions), isRedriveTopic)
}

// ReadsUsersTopic reports whether a topic is an input or a global table, and belongs to neither a source nor an entity. m may be nil.
func (m *Manifest) ReadsUsersTopic(topic string) bool {
	if m == nil || m.ReadsEvents(topic) || entityinfo.Commands.IsOfAny(m.Entities, topic) {
		return false
	}
	input := m.Input(topic)
	return (input != nil && input.Feed == "") || slices.Contains(m.Globals, topic)
}
