package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// UnusedTopics returns the internal topics that earlier programs have left behind, in sorted order. Some may already
// be deleted. Permanent stores, which include an entity's topics, never count as unused.
func (m *Manifest) UnusedTopics() []string {
	permanent := m.permanentTopics()
	return slices.DeleteFunc(m.InternalTopics(), func(name string) bool { return slices.Contains(permanent, name) || m.Uses(name) })
}

// Uses reports whether the program reads or writes a topic.
func (d *Description) Uses(topic string) bool {
	isChangelog := slices.ContainsFunc(d.Stores, func(s ManifestStore) bool { return s.Changelog == topic })
	return isChangelog || find(d.Repartitions, topic) != nil || find(d.Topics, topic) != nil || slices.Contains(d.Globals, topic)
}

// CountsAsLag reports whether unread records in a topic are work that the app still has to do. An app keeps its
// offsets for a removed input so that a rollback can resume there, but isn't behind on that input. If m is nil, every
// topic counts.
func (m *Manifest) CountsAsLag(topic string) bool {
	if m == nil || m.Uses(topic) {
		return true
	}
	isRedriveTopic := func(t ManifestTopic) bool { return plan.RedriveTopic(m.App, t.Topic) == topic }
	return slices.ContainsFunc(slices.Concat(m.Topics, m.Repartitions), isRedriveTopic)
}

// LeftRowsInTarget reports whether a topic belongs to a removed sink that wrote a table. Deleting such a topic tells
// Leat that the target has been emptied, so a re-added sink would no longer be checked for stale rows.
func (l *Ledger) LeftRowsInTarget(sinkTopic string) bool {
	output := l.retired("topic " + sinkTopic)
	return output != nil && output.Table != ""
}
