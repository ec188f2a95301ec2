// Package plantopic reads and writes a stream app's plan topic, which holds what the app needs for its next start,
// such as its manifest and its sources' initial offsets. The package also recognizes apps' consumer groups and
// creates their internal topics.
package plantopic

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/engine/assign"
	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
)

// Values returns the values written under key at or after offset from, and the plan topic's end offset. A tombstone's
// value is nil.
func Values(ctx context.Context, c *client.Client, app, key string, from int64) (values [][]byte, end int64, err error) {
	p := client.Partition{Topic: plan.ManifestTopicName(app)}
	end, err = c.ReadToEnd(ctx, p, from, func(r *plan.Record) error {
		if string(r.Key) == key {
			values = append(values, bytes.Clone(r.Value))
		}
		return nil
	})
	return values, end, err
}

// Write appends a record to the plan topic and waits for the acknowledgment. To write the manifest, use the app ID as
// the key.
func Write(ctx context.Context, c *client.Client, app, key string, value []byte, now time.Time) error {
	producer, err := c.NewProducer(ctx, client.ProducerConfig{Codec: record.CodecLZ4})
	if err != nil {
		return err
	}
	defer producer.Close()
	name := plan.ManifestTopicName(app)
	topic, err := producer.Topic(ctx, name)
	if err != nil {
		return err
	}
	home := []plan.Header{{Key: headerHome, Value: []byte(TopicID(topic.ID()))}}
	if err := topic.Append(0, now.UnixMilli(), []byte(key), value, home); err != nil {
		return err
	}
	if err := producer.Flush(ctx); err != nil {
		return fmt.Errorf("write to topic %q: %w", name, err)
	}
	return nil
}

// ReadManifest returns the manifest of the last run of an app. It returns nil if there is none: the
// app has not run yet, or it was reset. The error wraps [deploy.ErrManifest] if this
// release cannot read the manifest.
func ReadManifest(ctx context.Context, c *client.Client, app string) (*deploy.Manifest, error) {
	return readManifestAt(ctx, c, app, app)
}

// readManifestAt returns the last manifest with a key in the app's plan topic, or nil.
func readManifestAt(ctx context.Context, c *client.Client, app, key string) (*deploy.Manifest, error) {
	name := plan.ManifestTopicName(app)
	topics, err := c.Topics(ctx, name)
	if err != nil || topics[name] == nil || len(topics[name].Partitions) != 1 { // a plan topic has one partition; don't read an unrelated topic
		return nil, err
	}
	// The console runs this code inside a broker, on plans that any client can write. To bound its memory, keep only the
	// latest manifest and limit the number of JSON elements.
	const maxCommas = 1 << 17
	var last []byte
	_, err = c.ReadToEnd(ctx, client.Partition{Topic: name}, 0, func(r *plan.Record) error {
		if string(r.Key) == key {
			last = bytes.Clone(r.Value)
		}
		return nil
	})
	if err != nil || last == nil {
		return nil, err
	}
	if bytes.Count(last, []byte(",")) > maxCommas {
		return nil, fmt.Errorf("%w: it has more than %d elements: check who writes to topic %q", deploy.ErrManifest, maxCommas, name)
	}
	return deploy.DecodeManifest(last)
}

// Latest decodes the last manifest in the list. It returns nil if the list is empty or ends with a tombstone.
func Latest(manifests [][]byte) (*deploy.Manifest, error) {
	if len(manifests) == 0 || manifests[len(manifests)-1] == nil {
		return nil, nil
	}
	return deploy.DecodeManifest(manifests[len(manifests)-1])
}

// IsApp reports whether a consumer group belongs to a stream app, running or not. Such a group's committed offsets
// must match the app's state, so no other program may move them.
func IsApp(ctx context.Context, c *client.Client, group string) (bool, error) {
	committed, err := c.CommittedSoFar(ctx, group, nil)
	if err != nil || HasCheckpoint(committed) {
		return err == nil, err
	}
	described, err := c.DescribeGroup(ctx, group)
	if err != nil && !errors.Is(err, client.ErrUnknownGroup) {
		return false, err
	}
	if err == nil && strings.HasPrefix(described.Protocol, assign.ProtocolPrefix) {
		return true, nil
	}
	if !plan.ValidName(group) {
		return false, nil // no app has such an id
	}
	manifest, err := ReadManifest(ctx, c, group)
	if errors.Is(err, deploy.ErrManifest) {
		return true, nil // the app belongs to a later release
	}
	return manifest != nil, err
}

// HasCheckpoint reports whether a stream app has committed some of the offsets. It decodes nothing, so it also
// recognizes an app whose checkpoints are unreadable.
func HasCheckpoint(committed map[client.Partition]client.Offset) bool {
	for _, o := range committed {
		if checkpoint.IsCheckpoint(o.Metadata) {
			return true
		}
	}
	return false
}
