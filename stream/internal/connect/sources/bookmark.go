package sources

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/topology/source"
)

// transactionTimeout limits the time between a source's checkpoints. A long timeout doesn't delay a failover, because
// the next owner aborts the open transaction. Kafka allows up to 15 minutes by default.
const transactionTimeout = 10 * time.Minute

// bookmark is what each commit writes to the source's position topic, as JSON.
type bookmark struct {
	plantopic.FeedHead
	Position []byte `json:"position,omitempty"`
	// Loaded is set once the first snapshot has ended.
	Loaded bool `json:"loaded,omitempty"`
	// CaughtUpFor is the ID of the last rebuild for which the source has brought its table's topic up to date. See [Preload].
	CaughtUpFor string `json:"caught_up_for,omitempty"`
	// ClearedAt is set while a table is being reloaded. It is the timestamp of all changes that the reload finds, even across
	// several attempts, so there is no event time at which a lookup would find half of them.
	ClearedAt time.Time `json:"cleared_at,omitzero"`
	// IsReplacing is set if the table's previous rows have yet to be compared with the reload. See table.go.
	IsReplacing bool `json:"is_replacing,omitempty"`
	// CurrentAt is the last time at which a table is known to have been current. See timestamps.go.
	CurrentAt time.Time `json:"current_at,omitzero"`
	// Leftover is stored for the time after the source was removed from the program. See removed.go.
	Leftover plan.Leftover `json:"leftover,omitzero"`
	plantopic.FeedFormats

	// TopicID identifies the topic to which the following offsets refer. A copy on another cluster has different offsets.
	TopicID string `json:"topic_id,omitempty"`
	// Arrivals says when a stream's records were written, oldest first.
	Arrivals []arrival `json:"arrivals,omitempty"`
}

// errOtherApp is the part of an error that says that a position topic isn't this app's.
var errOtherApp = errors.New("belongs to app")

// readBookmark returns the last committed bookmark, or an empty one if none is found. It waits for an open transaction.
func readBookmark(ctx context.Context, c *client.Client, app, name string) (b bookmark, found bool, err error) {
	p := client.Partition{Topic: plan.PositionTopic(app, name)}
	end, err := currentEnd(ctx, c, app, p)
	var last []byte
	for span := int64(2); err == nil && end > 0 && !found; span *= 8 {
		from := max(0, end-span)
		err = c.ReadRange(ctx, p, from, end, true, func(r *plan.Record) error {
			if !bytes.HasPrefix(r.Key, []byte(notePrefix)) {
				last = append(last[:0], r.Value...)
				found = true
			}
			return nil
		})
		end = from
	}
	head := plantopic.NewFeedHead(app)
	if err != nil || !found {
		return bookmark{FeedHead: head}, false, err
	}
	switch err := json.Unmarshal(last, &b); {
	case err != nil:
		return bookmark{}, false, fmt.Errorf("%w: the last record of topic %q is not a position: %w", source.ErrCannotResume, p.Topic, err)
	case b.Format != head.Format:
		return bookmark{}, false, fmt.Errorf("%w: it has format %d, so use the version of Leat that wrote it", source.ErrCannotResume, b.Format)
	case b.App != app:
		return bookmark{}, false, fmt.Errorf("topic %q %w %q: give the source another name", p.Topic, errOtherApp, b.App)
	}
	return b, true, nil
}

// currentEnd returns a partition's end according to its current leader. A leader that was cut off and replaced could report an
// earlier end. The source would then resume from an older position, and write records twice.
func currentEnd(ctx context.Context, c *client.Client, app string, p client.Partition) (int64, error) {
	standing, err := c.Standing(ctx, app, []string{p.Topic}, func(string, client.PartitionState) bool { return true })
	if end, known := standing.Ends[p]; known || err != nil {
		return end, err
	}
	return c.ListOffset(ctx, p, client.LatestOffset) // the topic is so new that some brokers don't know it yet
}

// commit adds the bookmark to the producer's transaction, and commits the transaction.
func (b *bookmark) commit(ctx context.Context, producer *client.Producer, name string, now time.Time) error {
	value, err := json.Marshal(b)
	if err != nil {
		return err
	}
	topic, err := producer.Topic(ctx, plan.PositionTopic(b.App, name))
	if err != nil {
		return err
	}
	if err := topic.Append(0, now.UnixMilli(), []byte(name), value, nil); err != nil {
		return err
	}
	if err := producer.Flush(ctx); err != nil {
		return err
	}
	return producer.EndTransaction(ctx, true)
}

// Restart makes a source of a stopped app forget its position.
func Restart(ctx context.Context, c *client.Client, app, name string) error {
	topics, err := c.Topics(ctx, plan.PositionTopic(app, name))
	if err != nil {
		return err
	}
	if len(topics) == 0 {
		return errors.New("the app has never run a source with this name: use the name that the program passes to FromSource or TableFromSource")
	}
	producer, err := c.NewProducer(ctx, client.ProducerConfig{TransactionalID: plan.FeedTransactionalID(app, name)})
	if err != nil {
		return err
	}
	defer producer.Close()
	b, found, err := readBookmark(ctx, c, app, name)
	if err != nil && !errors.Is(err, source.ErrCannotResume) {
		return err
	}
	if !found {
		written, err := hasRecords(ctx, c, plan.FeedTopic(app, name))
		if err != nil {
			return err
		}
		// If the topic has rows, the reload must not be marked as the first snapshot.
		b = bookmark{FeedHead: plantopic.NewFeedHead(app), Loaded: written}
	}
	b.Position = nil
	return b.commit(ctx, producer, name, time.Now())
}

// endsOf returns the end offsets of a topic's partitions, or their last stable offsets if committed is set.
func endsOf(ctx context.Context, c *client.Client, topic string, committed bool) (map[client.Partition]int64, error) {
	partitions, err := c.Partitions(ctx, topic)
	if err != nil {
		return nil, err
	}
	return c.ListOffsets(ctx, partitions, client.LatestOffset, committed)
}

// hasRecords reports whether anything was ever written to a topic.
func hasRecords(ctx context.Context, c *client.Client, topic string) (bool, error) {
	ends, err := endsOf(ctx, c, topic, false)
	for _, end := range ends {
		if end > 0 {
			return true, nil
		}
	}
	return false, err
}
