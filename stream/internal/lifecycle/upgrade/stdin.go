package upgrade

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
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
		// A reset or a rebuild reads the feed from its start, so it must have each record once. Every attempt copies the records in
		// the same order, and continues where the previous one has stopped.
		copied, err := countRecords(ctx, c.Client, topic.All())
		if err != nil {
			return err
		}
		for _, p := range c.Old.partitions(in.Name) {
			if !c.Old.at(p).canMove() {
				continue
			}
			to := client.Partition{Topic: topic.Name, Partition: p.Partition % int32(len(topic.Partitions))}
			err := c.Old.read(ctx, c.Client, p, c.Old.at(p).Offset, func(r *plan.Record) error {
				if copied[to] > 0 {
					copied[to]--
					return nil
				}
				return c.op.Out.Copy(ctx, to, r)
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// countRecords returns the number of committed records in some partitions.
func countRecords(ctx context.Context, c *client.Client, partitions []client.Partition) (map[client.Partition]int, error) {
	ends, err := awaitStableEnds(ctx, c, partitions)
	if err != nil {
		return nil, err
	}
	counts := map[client.Partition]int{}
	for p, end := range ends {
		err := c.ReadRange(ctx, p, 0, end, true, func(*plan.Record) error {
			counts[p]++
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return counts, nil
}

// canMove reports whether the records from an old input's offset on are all unread. A task that sorts its input has processed
// some of them, and its checkpoint describes those by their offsets in the old topic.
func (o oldCommit) canMove() bool {
	saved, err := o.checkpoint()
	return err == nil && saved.Input.Sorter == nil
}

// replacedBy returns the old input whose place a topic takes.
func (c *conversion) replacedBy(topic string) (input string, isReplaced bool) {
	input, isFeed := plan.FeedName(c.ID, topic)
	return input, isFeed && slices.ContainsFunc(c.Inputs, func(in inputWork) bool { return in.Name == input })
}

// feedCheckpoint returns the checkpoint with which a feed's partition continues an old input's event time. The feed lacks the lines
// that the app has processed, so a rebuild must not take it for the whole input.
func (old *oldPosition) feedCheckpoint(input string, partition int32) (checkpoint.Checkpoint, error) {
	was, err := old.at(client.Partition{Topic: input, Partition: partition}).checkpoint()
	saved := checkpoint.Initial()
	saved.Task = was.Task
	saved.Work = was.Work
	if was.Input.Clock != nil {
		saved.Input.Clock = &checkpoint.Clock{Time: was.Input.Clock.Time}
	}
	saved.Provenance.Cut = slices.ContainsFunc(old.Commits, func(o oldCommit) bool { return o.Topic == input && o.Offset > 0 })
	return saved, err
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
