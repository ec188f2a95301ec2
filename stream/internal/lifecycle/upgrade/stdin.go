package upgrade

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Before 0.1, there were no sources. A program copied its standard input to a topic, and its port has a source with that topic's
// name. Standard input never repeats earlier lines, so that source can take the topic's place. A source that reads a file would
// add the file to the state a second time.

// inputWork describes an old input whose unread records move to the topic of the feed with the same name.
type inputWork struct {
	Name       string `json:"name"`
	Partitions int32  `json:"partitions"` // of the feed's topic
}

// moveInputs adds the old inputs that feeds replace to the work.
func (m *matching) moveInputs(feeds map[string]plan.Feed) {
	for _, name := range slices.Sorted(maps.Keys(feeds)) {
		if now := m.program.Input(feeds[name].Topic); now != nil {
			m.work.Inputs = append(m.work.Inputs, inputWork{Name: name, Partitions: max(1, now.Partitions)})
		}
	}
}

// copyInputs appends the old inputs' unread records to the feeds' topics, which no source has written yet.
func (c *conversion) copyInputs(ctx context.Context) error {
	for _, in := range c.Inputs {
		topic, err := c.createFeed(ctx, in)
		if err != nil {
			return err
		}
		ends, err := c.Client.ListOffsets(ctx, topic.All(), client.LatestOffset, false) // which skips the copies of earlier attempts
		if err != nil {
			return err
		}
		maps.Copy(c.resumeAt, ends)
		for _, p := range c.Old.partitions(in.Name) {
			to := client.Partition{Topic: topic.Name, Partition: p.Partition % int32(len(topic.Partitions))}
			err := c.Old.read(ctx, c.Client, p, c.Old.at(p).Offset, func(r *plan.Record) error { return c.op.Out.Copy(ctx, to, r) })
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// createFeed creates a feed's topics, and returns the one for its records. It also writes the feed's first position, because a
// source refuses to continue after records that have none.
func (c *conversion) createFeed(ctx context.Context, in inputWork) (*client.Topic, error) {
	records, err := offline.CreateTopic(ctx, c.Client, client.NewTopic{
		Name: plan.FeedTopic(c.ID, in.Name), Partitions: in.Partitions, Replication: c.Replication, Config: plantopic.Config("delete"),
	})
	if err != nil {
		return nil, err
	}
	positions, err := offline.CreateTopic(ctx, c.Client, client.NewTopic{
		Name: plan.PositionTopic(c.ID, in.Name), Partitions: 1, Replication: c.Replication, Config: plantopic.Config("compact"),
	})
	if err != nil {
		return nil, err
	}
	head, err := json.Marshal(plantopic.NewFeedHead(c.ID))
	if err != nil {
		return nil, err
	}
	position := &plan.Record{Timestamp: time.Now().UnixMilli(), Key: []byte(in.Name), Value: head}
	return records, c.op.Out.Copy(ctx, client.Partition{Topic: positions.Name}, position)
}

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
