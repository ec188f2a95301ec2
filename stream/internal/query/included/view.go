package included

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// view is a snapshot with the layout to which it refers. It does not change.
type view struct {
	// snapshot isn't embedded, because each program would then compile a wrapper for each of its methods.
	snapshot *progress.Snapshot
	*layout
	began time.Time
}

// layout identifies the plan and the topics that a snapshot's offsets refer to. It changes when the plan changes, or
// when a topic is deleted, created or given more partitions. Snapshots with different layouts can't be combined.
type layout struct {
	flow   manifest.Flow
	topics map[string]topicVersion // the flow's existing topics
}

type topicVersion struct {
	id         [16]byte
	partitions int32
}

// planVersion changes when a plan is written to the plan topic. It is zero if there is no such topic.
type planVersion struct {
	id  [16]byte
	end int64
}

// readView reads a new view from the cluster. Only one call runs at a time.
func (t *Tracker) readView(ctx context.Context) (*view, error) {
	began := time.Now()
	if t.client != nil {
		if err := t.readFlow(ctx); err != nil {
			return nil, err
		}
	}
	s, err := t.read(ctx, slices.Collect(maps.Keys(t.flow)))
	if err != nil {
		return nil, err
	}
	topics := make(map[string]topicVersion, len(t.flow))
	for name := range t.flow {
		if s.Exists(name) {
			topics[name] = topicVersion{s.IDs[name], int32(len(s.Topics[name]))}
		}
	}
	if t.layout == nil || !maps.Equal(t.layout.topics, topics) || !maps.EqualFunc(t.layout.flow, t.flow, slices.Equal) {
		t.layout = &layout{flow: t.flow, topics: topics}
	}
	v := &view{s, t.layout, began}
	t.latest.Store(v)
	return v, nil
}

// readFlow reads the plan of the app if a deploy or a reset has changed it.
func (t *Tracker) readFlow(ctx context.Context) error {
	name := plan.ManifestTopicName(t.app)
	topics, err := t.client.Topics(ctx, name)
	if err != nil {
		return err
	}
	if topics[name] == nil {
		t.version = planVersion{}
		return fmt.Errorf("%w: %q has not run on this cluster yet: check Config.AppID, or start the app", ErrNoApp, t.app)
	}
	now := planVersion{id: topics[name].ID}
	now.end, err = t.client.ListOffset(ctx, client.Partition{Topic: name}, client.LatestOffset)
	if err != nil || (now == t.version && now.end > 0) {
		return err
	}
	manifest, err := plantopic.ReadManifest(ctx, t.client, t.app)
	if err != nil {
		return err
	}
	if manifest == nil || len(manifest.Flow()) == 0 {
		return fmt.Errorf("%w: app %q is starting for the first time, or is being reset: try again when it runs", ErrNoApp, t.app)
	}
	t.flow = manifest.Flow()
	t.version = now
	return nil
}

// check returns an error if a position cannot come from an input of the app.
func (v *view) check(app string, at progress.Position) error {
	_, reads := v.flow[at.Topic]
	topic, exists := v.topics[at.Topic]
	switch {
	case !reads:
		return fmt.Errorf("%w: app %q does not read topic %.250q, or only as a global table", ErrInvalid, app, at.Topic)
	case !exists:
		return fmt.Errorf("%w: topic %q does not exist", ErrInvalid, at.Topic)
	case at.Partition < 0 || at.Partition >= topic.partitions:
		return fmt.Errorf("%w: topic %q has %d partitions and no partition %d", ErrInvalid, at.Topic, topic.partitions, at.Partition)
	}
	if end := v.snapshot.Topics[at.Topic][at.Partition].End; at.Offset < 0 || at.Offset > end {
		return fmt.Errorf("%w: partition %s ends at offset %d and has no offset %d", ErrInvalid, partitionOf(at), end, at.Offset)
	}
	return nil
}

func partitionOf(at progress.Position) client.Partition {
	return client.Partition{Topic: at.Topic, Partition: at.Partition}
}
