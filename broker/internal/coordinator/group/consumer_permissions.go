package group

import (
	"slices"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Describable reports whether the ACLs in an image allow a client to describe a topic.
type Describable = func(image *metadata.Image, topic string) bool

// notePermissions keeps the permissions of a member that sent a heartbeat.
func (e *edit) notePermissions(before, m *consumerMember, describable Describable) {
	if !e.s.cfg.Authorize || m.regex == "" {
		return
	}
	if e.permissions(m.id) == nil || before.regex != m.regex {
		e.newcomer = m.id
		e.describable = describable
	}
	if c := e.group.consumer; c != nil && c.alive[m.id] != nil {
		c.alive[m.id].describable = describable
	}
}

// permissions returns those of a member. They are nil until its next heartbeat if it has just joined,
// or if the group was loaded.
func (e *edit) permissions(id string) Describable {
	if id == e.newcomer {
		return e.describable
	}
	if c := e.group.consumer; c != nil && c.alive[id] != nil {
		return c.alive[id].describable
	}
	return nil
}

// visible returns the topics that all members with a regular expression may describe, because they
// share its result. A member with unknown permissions gets no new topics.
func (e *edit) visible(regex string, topics []string) []string {
	if !e.s.cfg.Authorize {
		return topics
	}
	for id, m := range e.members {
		if m.regex != regex {
			continue
		}
		describable := e.permissions(id)
		topics = slices.DeleteFunc(topics, func(topic string) bool {
			if describable != nil {
				return !describable(e.image, topic)
			}
			_, had := slices.BinarySearch(e.regexes[regex].topics, topic)
			return !had
		})
	}
	return topics
}
