package included

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
)

// look is what the cluster has said about an app at one time. It does not change.
type look struct {
	began time.Time
	*layout
	// ends are the high watermarks. They were read after committed, so all results of committed records are before them.
	committed, ends map[client.Partition]int64
}

// layout is what offsets refer to. Looks share a layout until the plan changes, or a topic is deleted, created or enlarged.
// Looks with different layouts cannot be combined.
type layout struct {
	flow   plan.Flow
	topics map[string]topicVersion // those of flow that exist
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

// look asks the cluster. Only one call runs at a time.
func (t *Tracker) look(ctx context.Context) (*look, error) {
	l := &look{began: time.Now(), committed: map[client.Partition]int64{}}
	flow, changed, err := t.currentFlow(ctx)
	if err != nil {
		return nil, err
	}
	found, err := t.client.Topics(ctx, slices.Collect(maps.Keys(flow))...)
	if err != nil {
		return nil, err
	}
	topics := make(map[string]topicVersion, len(found))
	var partitions []client.Partition
	for name, topic := range found {
		topics[name] = topicVersion{topic.ID, int32(len(topic.Partitions))}
		for p := range topics[name].partitions {
			partitions = append(partitions, client.Partition{Topic: name, Partition: p})
		}
	}
	if changed || t.layout == nil || !maps.Equal(t.layout.topics, topics) {
		t.layout = &layout{flow: flow, topics: topics}
	}
	l.layout = t.layout
	committed, err := t.client.CommittedSoFar(ctx, t.app, nil)
	if err != nil {
		return nil, err
	}
	for p, o := range committed {
		if id := plan.ParseCommitMetadata(o.Metadata).Topic; id == [16]byte{} || id == topics[p.Topic].id {
			l.committed[p] = o.Offset
		}
	}
	l.followHeirs(committed)
	if l.ends, err = t.client.ListOffsets(ctx, partitions, client.LatestOffset, false); err != nil {
		return nil, err
	}
	t.latest.Store(l)
	return l, nil
}

// followHeirs lowers the committed offsets of the partitions that have several readers, see [plan.Split].
func (l *look) followHeirs(committed map[client.Partition]client.Offset) {
	for p, o := range committed {
		_, valid := l.committed[p]
		if split := plan.ParseCommitMetadata(o.Metadata).Split; valid && split.Inherits(p.Partition) {
			p.Partition = split.Parent(p.Partition)
			l.committed[p] = min(l.committed[p], split.Next)
		}
	}
}

// currentFlow returns the flow of the app, which is not empty, and reports whether it differs from that of the last layout.
func (t *Tracker) currentFlow(ctx context.Context) (flow plan.Flow, changed bool, err error) {
	if !t.own {
		if err := t.readFlow(ctx); err != nil {
			return nil, false, err
		}
	}
	return t.flow, t.layout != nil && !maps.EqualFunc(t.layout.flow, t.flow, slices.Equal), nil
}

// readFlow reads the plan of the app if a deploy or a reset has changed it.
func (t *Tracker) readFlow(ctx context.Context) error {
	name := plan.ManifestTopicName(t.app)
	topics, err := t.client.Topics(ctx, name)
	if err != nil {
		return err
	}
	if topics[name] == nil {
		t.read = planVersion{}
		return t.flowWithoutPlan(ctx)
	}
	now := planVersion{id: topics[name].ID}
	if now.end, err = t.client.ListOffset(ctx, client.Partition{Topic: name}, client.LatestOffset); err != nil || now == t.read && now.end > 0 {
		return err
	}
	manifest, err := plantopic.ReadManifest(ctx, t.client, t.app)
	if err != nil {
		return err
	}
	if manifest == nil || manifest.Resetting || len(manifest.Flow()) == 0 {
		return fmt.Errorf("%w: app %q is starting for the first time, or is being reset: try again when it runs", ErrNoApp, t.app)
	}
	t.flow, t.read = manifest.Flow(), now
	return nil
}

// flowWithoutPlan finds the inputs of an app that has no stores, repartitions or sinks, and therefore writes no plan.
func (t *Tracker) flowWithoutPlan(ctx context.Context) error {
	committed, err := t.client.CommittedSoFar(ctx, t.app, nil)
	if err != nil {
		return err
	}
	if !plantopic.HasCommitMetadata(committed) {
		return fmt.Errorf("%w: %q has not run on this cluster yet: check Config.AppID, or start the app", ErrNoApp, t.app)
	}
	t.flow = plan.Flow{}
	for p := range committed {
		t.flow[p.Topic] = nil
	}
	return nil
}

// check returns an error if a position cannot come from an input of the app.
func (l *look) check(app string, at Position) error {
	_, reads := l.flow[at.Topic]
	topic, exists := l.topics[at.Topic]
	switch end := l.ends[at.partition()]; {
	case !reads:
		return fmt.Errorf("%w: app %q does not read topic %.250q, or only as a global table", ErrInvalid, app, at.Topic)
	case !exists:
		return fmt.Errorf("%w: topic %q does not exist", ErrInvalid, at.Topic)
	case at.Partition < 0 || at.Partition >= topic.partitions:
		return fmt.Errorf("%w: topic %q has %d partitions and no partition %d", ErrInvalid, at.Topic, topic.partitions, at.Partition)
	case at.Offset < 0 || at.Offset > end:
		return fmt.Errorf("%w: partition %s ends at offset %d and has no offset %d", ErrInvalid, at.partition(), end, at.Offset)
	}
	return nil
}

// positions returns the ends of topics.
func (l *look) positions(topics []string) (ends []Position) {
	for _, topic := range topics {
		for p := range l.topics[topic].partitions {
			ends = append(ends, Position{topic, p, l.ends[client.Partition{Topic: topic, Partition: p}]})
		}
	}
	return ends
}

// lacks reports whether the app has not committed all records before a position.
func (l *look) lacks(at Position) bool { return l.committed[at.partition()] < at.Offset }
