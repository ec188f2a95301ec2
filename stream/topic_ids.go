package stream

import (
	"context"
	"encoding/base64"
	"slices"
	"sync"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/state"
)

// topicIDs contains the ids of the topics that the App uses. A topic that was deleted and created again has the same name, but
// another id, and offsets and state of the old one are invalid. topicIDs is safe for concurrent use.
type topicIDs struct {
	cluster string // set before the workers start

	mu     sync.Mutex
	first  map[string]state.LogID // results of the first lookups
	latest map[string]state.LogID
}

// lookUpIDs looks up the ids of the cluster and of all topics of the App.
func (a *App) lookUpIDs(ctx context.Context) (err error) {
	if a.ids.cluster, err = a.client.ClusterID(ctx); err != nil {
		return err
	}
	a.watched.ids, err = a.ids.lookUp(ctx, a.client, append(a.usedTopics(), plan.ManifestTopicName(a.cfg.AppID))...)
	return err
}

// lookUp returns the current ids of topics. Topics that do not exist are missing.
func (t *topicIDs) lookUp(ctx context.Context, c *client.Client, names ...string) (map[string]state.LogID, error) {
	found := make(map[string]state.LogID, len(names))
	if len(names) == 0 {
		return found, nil
	}
	topics, err := c.Topics(ctx, slices.Compact(slices.Sorted(slices.Values(names)))...)
	if err != nil {
		return nil, err
	}
	t.note(topics)
	for name, topic := range topics {
		found[name] = state.LogID{Cluster: t.cluster, Topic: topic.ID}
	}
	return found, nil
}

// note records the ids of topics.
func (t *topicIDs) note(topics map[string]*client.Topic) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.latest == nil {
		t.first, t.latest = make(map[string]state.LogID), make(map[string]state.LogID)
	}
	for name, topic := range topics {
		id := state.LogID{Cluster: t.cluster, Topic: topic.ID}
		t.latest[name] = id
		if _, known := t.first[name]; !known {
			t.first[name] = id
		}
	}
}

// noteSources adds the ids of the topics that the App reads to its manifest.
func (a *App) noteSources(ctx context.Context, m *plan.Manifest) error {
	var names []string
	for _, t := range m.Topics {
		if t.Role == "source" {
			names = append(names, t.Topic)
		}
	}
	ids, err := a.ids.lookUp(ctx, a.client, names...)
	if err != nil {
		return err
	}
	for i := range m.Topics {
		t := &m.Topics[i]
		if id := ids[t.Topic].Topic; t.Role == "source" && id != [16]byte{} {
			t.ID = base64.RawURLEncoding.EncodeToString(id[:])
		}
	}
	return nil
}

// ranWith takes over the ids of the last run. They show which topics were deleted and created again in the meantime, even if the
// committed offsets were deleted with the topic.
func (t *topicIDs) ranWith(old *plan.Manifest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, topic := range old.Topics {
		id, err := base64.RawURLEncoding.DecodeString(topic.ID)
		if _, known := t.first[topic.Topic]; known && err == nil && len(id) == 16 {
			t.first[topic.Topic] = state.LogID{Topic: [16]byte(id)}
		}
	}
}

// last returns the result of the last lookup of a topic.
func (t *topicIDs) last(name string) state.LogID {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.latest[name]
}

// changed reports whether a topic was deleted and created again since the last run, or since this process started.
func (t *topicIDs) changed(name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.first[name].Matches(t.latest[name])
}

// reopen restarts the tasks that use the predecessor of a topic that was deleted and created again. Their sources then begin at
// the start of the new topic, and their stores restore the new changelog. Fetchers usually detect such a change themselves, but
// running tasks do not read their changelogs.
func (a *App) reopen(topic *client.Topic) {
	for _, w := range a.workers {
		w.post(func() {
			if slices.ContainsFunc(w.tasks, func(r *running) bool { return r.usesPredecessor(topic) }) {
				w.restart()
			}
		})
	}
}

func (r *running) usesPredecessor(topic *client.Topic) bool {
	if r.phase == phaseOpening {
		return false
	}
	now := state.LogID{Topic: topic.ID}
	for i := range r.sources {
		if r.sources[i].partition.Topic == topic.Name && !now.Matches(state.LogID{Topic: r.result.begins[i].topic}) {
			return true
		}
	}
	for i, s := range r.stores {
		spec := r.sub.Stores[i]
		if !spec.NoChangelog && plan.ChangelogTopic(r.worker.app.cfg.AppID, spec.Name) == topic.Name && !now.Matches(s.LogID()) {
			return true
		}
	}
	return false
}

// reportReset reports that offsets or state are not used, because they belong to a deleted topic with the same name.
func (a *App) reportReset(topic string, err error) {
	a.metrics.resets.WithLabelValues(topic).Inc()
	a.log.Warn().Err(err).Str("topic", topic).Msg("ignoring offsets or state of a deleted topic with the same name")
	a.status.report(err)
}

// topicNames returns the topics of ordered partitions.
func topicNames(partitions []client.Partition) []string {
	names := make([]string, len(partitions))
	for i, p := range partitions {
		names[i] = p.Topic
	}
	return slices.Compact(names)
}
