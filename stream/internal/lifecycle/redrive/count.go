package redrive

import (
	"context"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
)

// Counter counts an app's waiting dead letters in one topic. A letter is waiting until it is redriven, discarded or
// deleted. Updates normally read only new letters, but recount all of them if some have stopped waiting. A Counter is
// not safe for concurrent use.
type Counter struct {
	App, Topic string
	// Waiting is the number of waiting letters. Example shows the operator and error of the last letter read.
	Waiting int64
	Example string

	// The count covers the offsets [begin, next) in each partition of the topic with this ID.
	id          [16]byte
	begin, next []int64
}

// Update brings the count up to date. After an error, the next call continues where it has stopped.
func (c *Counter) Update(ctx context.Context, cl *client.Client) error {
	id, begin, err := c.firstWaiting(ctx, cl)
	if err != nil {
		return err
	}
	if id != c.id || !slices.Equal(begin, c.begin) {
		*c = Counter{App: c.App, Topic: c.Topic, id: id, begin: begin, next: slices.Clone(begin)}
	}
	reached, err := eachDeadLetter(ctx, cl, c.Topic, slices.Clone(c.next), func(partition int32, letter *plan.Record) error {
		if int(partition) >= len(c.next) {
			return nil // the partition is new, so the next update starts again
		}
		c.next[partition] = letter.Offset + 1
		if _, about := plan.SplitDeadLetter(letter.Headers); string(about[plan.HeaderApp]) == c.App {
			c.Waiting++
			c.Example = fmt.Sprintf("%.300s: %.1000s", about[plan.HeaderOperator], about[plan.HeaderError])
		}
		return nil
	})
	copy(c.next, reached)
	return err
}

// firstWaiting returns the id of the topic, and for each partition the offset at which a redrive would begin.
func (c *Counter) firstWaiting(ctx context.Context, cl *client.Client) (id [16]byte, offsets []int64, err error) {
	topic, err := cl.Topic(ctx, c.Topic)
	if err != nil {
		return id, nil, err
	}
	starts, err := cl.ListOffsets(ctx, topic.All(), client.EarliestOffset, false)
	if err != nil {
		return id, nil, err
	}
	offsets, err = readProgress(ctx, cl, c.App, topic)
	if err != nil {
		return id, nil, err
	}
	for p, start := range starts {
		offsets[p.Partition] = max(offsets[p.Partition], start)
	}
	return topic.ID, offsets, nil
}
