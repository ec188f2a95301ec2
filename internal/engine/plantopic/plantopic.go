// Package plantopic reads and writes the plan topic of a stream app. The app records there what its
// next start must know: its manifest, and where its sources began. The package also recognizes the
// consumer groups of apps, and creates their internal topics.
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
	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
)

// Values returns the values of all records that have a key, from an offset on, and the end of the
// topic. The value of a tombstone is nil.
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

// Write appends a record and waits until it is acknowledged. The key of the manifest is the app's id.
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
	name := plan.ManifestTopicName(app)
	topics, err := c.Topics(ctx, name)
	if err != nil || topics[name] == nil || len(topics[name].Partitions) != 1 { // not a plan topic, and perhaps large
		return nil, err
	}
	// The console reads the plans of all clients inside a broker. So keep only one, and limit the structs that it can become.
	const maxCommas = 1 << 17
	var last []byte
	_, err = c.ReadToEnd(ctx, client.Partition{Topic: name}, 0, func(r *plan.Record) error {
		if string(r.Key) == app {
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

// Latest decodes the last of some manifests. It returns nil if there is none, or if it was deleted.
func Latest(manifests [][]byte) (*deploy.Manifest, error) {
	if len(manifests) == 0 || manifests[len(manifests)-1] == nil {
		return nil, nil
	}
	return deploy.DecodeManifest(manifests[len(manifests)-1])
}

// IsApp reports whether a consumer group belongs to a stream app, running or not. The committed
// offsets of such a group fit the state of the app, so no other program may move them.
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
