package group

import (
	"slices"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Describable reports whether the ACLs in an image allow a client to describe a topic.
type Describable = func(image *metadata.Image, topic string) bool

// notePermissions remembers a regex subscriber's permissions when it sends a heartbeat.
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

// permissions returns a member's topic permissions. If the member has just joined or the group was just loaded, it
// returns nil until the member's next heartbeat.
func (e *edit) permissions(id string) Describable {
	if id == e.newcomer {
		return e.describable
	}
	if c := e.group.consumer; c != nil && c.alive[id] != nil {
		return c.alive[id].describable
	}
	return nil
}

// visible filters topics down to those that every subscriber of regex may describe, since the subscribers share one
// list of matches. No new topics are added while any subscriber's permissions are unknown.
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
