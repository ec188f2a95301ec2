package upgrade

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Before 0.1, there were no sources. A program copied its standard input to a topic, and its port has a source with that topic's
// name. Standard input never repeats earlier lines, so that source can take the topic's place. A source that reads a file would
// add the file to the state a second time.

// stdinFeeds returns the feeds that replace some old inputs, by the name of the input.
func stdinFeeds(old []manifest.Topic, p *plan.Physical, app string) map[string]plan.Feed {
	feeds := map[string]plan.Feed{}
	for _, feed := range p.Feeds {
		isReplaced := func(t manifest.Topic) bool { return t.Topic == feed.Name && t.Role == manifest.Source && t.Feed == "" }
		if !feed.IsLocal() || !slices.ContainsFunc(old, isReplaced) {
			continue
		}
		if read, _, _ := p.Topics(app); !slices.Contains(read, feed.Name) {
			feeds[feed.Name] = feed
		}
	}
	return feeds
}

// replaceInputs makes the converted manifest say that the feeds have always written the old inputs.
func (m *matching) replaceInputs(feeds map[string]plan.Feed) {
	replace := func(topic string) string {
		if feed, isReplaced := feeds[topic]; isReplaced {
			return feed.Topic
		}
		return topic
	}
	c := m.converted
	for i, t := range c.Topics {
		if now := m.program.Input(replace(t.Topic)); t.Role == manifest.Source && replace(t.Topic) != t.Topic && now != nil {
			m.old.Topics = append(m.old.Topics, t)
			c.Topics[i] = *now
		}
	}
	c.Operators = slices.Clone(c.Operators)
	for i, o := range c.Operators {
		if len(o.Inputs) == 0 {
			c.Operators[i].Topic = replace(o.Topic)
		}
	}
	for i, s := range c.Stores {
		c.Stores[i].Sources = nil
		for _, topic := range s.Sources {
			c.Stores[i].Sources = append(c.Stores[i].Sources, replace(topic))
		}
	}
}

// checkInputs adds a loss for each old input that another one may have replaced.
func (m *matching) checkInputs(feeds map[string]plan.Feed) {
	for _, was := range m.old.Topics {
		_, isStdin := feeds[was.Topic]
		if was.Role == manifest.Source && !isStdin && m.program.Input(was.Topic) == nil && len(m.work.Stores) > 0 {
			m.lose("the position in topic %s, which the program doesn't read; "+
				"if another input or a source has the same records, the stores would include them twice", was.Topic)
		}
	}
}
