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
	topic, err := cl.Topic(ctx, c.Topic)
	if err != nil {
		return err
	}
	begin, err := firstWaiting(ctx, cl, c.App, topic)
	if err != nil {
		return err
	}
	if topic.ID != c.id || !slices.Equal(begin, c.begin) {
		*c = Counter{App: c.App, Topic: c.Topic, id: topic.ID, begin: begin, next: slices.Clone(begin)}
	}
	reached, err := eachDeadLetter(ctx, cl, topic, c.next, func(partition int32, letter *plan.Record) error {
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
