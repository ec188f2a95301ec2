package topics

import (
	"context"
	"encoding/base64"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/state"
)

// topicIDs tracks the IDs of the app's topics. A recreated topic has the same name but a new ID, which invalidates
// the old topic's offsets and state. topicIDs is safe for concurrent use.
type topicIDs struct {
	cluster string // set before the workers start

	mu     sync.Mutex
	first  map[string]state.LogID // results of the first lookups
	latest map[string]state.LogID
}

// lookUpIDs looks up the cluster's ID and the IDs of all the app's topics.
func (m *Manager) lookUpIDs(ctx context.Context) (err error) {
	m.ids.cluster, err = m.client.ClusterID(ctx)
	if err != nil {
		return err
	}
	m.watched.ids, err = m.lookUpAll(ctx)
	return err
}

func (m *Manager) lookUpAll(ctx context.Context) (map[string]state.LogID, error) {
	return m.lookUp(ctx, append(m.usedTopics(), plan.ManifestTopicName(m.app))...)
}

// lookUp returns the topics' current IDs, omitting topics that don't exist.
func (m *Manager) lookUp(ctx context.Context, names ...string) (map[string]state.LogID, error) {
	found := make(map[string]state.LogID, len(names))
	if len(names) == 0 {
		return found, nil
	}
	topics, err := m.client.Topics(ctx, slices.Compact(slices.Sorted(slices.Values(names)))...)
	if err != nil {
		return nil, err
	}
	m.ids.note(topics)
	for name, topic := range topics {
		found[name] = state.LogID{Cluster: m.ids.cluster, Topic: topic.ID}
	}
	return found, nil
}

// note records the ids of topics.
func (t *topicIDs) note(topics map[string]*client.Topic) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.latest == nil {
		t.first = make(map[string]state.LogID)
		t.latest = make(map[string]state.LogID)
	}
	for name, topic := range topics {
		id := state.LogID{Cluster: t.cluster, Topic: topic.ID}
		t.latest[name] = id
		if _, known := t.first[name]; !known {
			t.first[name] = id
		}
	}
}

// noteTopics adds the IDs of the inputs and outputs to the app's manifest, and marks the compacted inputs.
func (m *Manager) noteTopics(ctx context.Context, manifest *deploy.Manifest) error {
	var names []string
	for _, t := range manifest.Topics {
		names = append(names, t.Topic)
	}
	ids, err := m.lookUp(ctx, names...)
	if err != nil {
		return err
	}
	for i := range manifest.Topics {
		t := &manifest.Topics[i]
		id, exists := ids[t.Topic]
		if !exists {
			continue
		}
		t.ID = plantopic.ManifestID(id.Topic)
		if t.Role != "source" {
			continue
		}
		configs, err := m.client.TopicConfigs(ctx, t.Topic)
		if err != nil && !errors.Is(err, client.ErrNotAuthorized) { // only a rebuild or a reset requires this permission
			return err
		}
		t.EverCompacted = strings.Contains(configs[t.Topic]["cleanup.policy"].Value, "compact")
	}
	return nil
}

// ranWith loads the inputs' IDs from the previous run's manifest. They reveal which topics have been recreated since,
// even if the committed offsets were deleted along with the topic.
func (t *topicIDs) ranWith(old *deploy.Manifest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, topic := range old.Topics {
		if topic.Role != "source" {
			continue
		}
		id, err := base64.RawURLEncoding.DecodeString(topic.ID)
		if _, known := t.first[topic.Topic]; known && err == nil && len(id) == 16 {
			t.first[topic.Topic] = state.LogID{Topic: [16]byte(id)}
		}
	}
}

// ID returns the current id of a topic, or zero if it does not exist.
func (m *Manager) ID(ctx context.Context, name string) (state.LogID, error) {
	ids, err := m.lookUp(ctx, name)
	return ids[name], err
}

// LastID returns a topic's ID as of the last lookup.
func (m *Manager) LastID(name string) state.LogID {
	m.ids.mu.Lock()
	defer m.ids.mu.Unlock()
	return m.ids.latest[name]
}

// PlanID implements worker.Topics. The ID changes after a reset or a savepoint restore, even though a restore keeps
// the plan topic.
func (m *Manager) PlanID() state.LogID {
	id := m.LastID(plan.ManifestTopicName(m.app))
	for i, b := range m.restore {
		id.Topic[i] ^= b
	}
	return id
}

// changed reports whether a topic was deleted and created again since the last run, or since this process started.
func (t *topicIDs) changed(name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.first[name].Matches(t.latest[name])
}

// topicNames returns the distinct topics in a sorted list of partitions.
func topicNames(partitions []client.Partition) []string {
	names := make([]string, len(partitions))
	for i, p := range partitions {
		names[i] = p.Topic
	}
	return slices.Compact(names)
}
