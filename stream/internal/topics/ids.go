package topics

import (
	"context"
	"encoding/base64"
	"slices"
	"sync"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// IDs tracks the IDs of the app's topics. A recreated topic has the same name but a new ID, which invalidates
// the old topic's offsets and state. All methods except [IDs.LookUpCluster] are safe for concurrent use.
type IDs struct {
	client  *client.Client
	cluster string

	mu     sync.Mutex
	first  map[string]state.LogID // results of the first lookups
	latest map[string]state.LogID
	pinned map[string][16]byte
}

// NewIDs returns an IDs that knows no topic yet.
func NewIDs(c *client.Client) *IDs {
	return &IDs{client: c, first: map[string]state.LogID{}, latest: map[string]state.LogID{}, pinned: map[string][16]byte{}}
}

// LookUpCluster looks up the cluster's ID, which later lookups include in each topic's ID. Call it before the workers start.
func (t *IDs) LookUpCluster(ctx context.Context) (err error) {
	t.cluster, err = t.client.ClusterID(ctx)
	return err
}

// Cluster returns the ID that [IDs.LookUpCluster] has found.
func (t *IDs) Cluster() string { return t.cluster }

// LookUp returns the topics' current IDs, omitting topics that don't exist.
func (t *IDs) LookUp(ctx context.Context, names ...string) (map[string]state.LogID, error) {
	found := make(map[string]state.LogID, len(names))
	topics, err := t.client.FindTopics(ctx, slices.Compact(slices.Sorted(slices.Values(names))))
	if err != nil {
		return nil, err
	}
	t.Note(topics)
	for name, topic := range topics {
		found[name] = state.LogID{Cluster: t.cluster, Topic: topic.ID}
	}
	return found, nil
}

// ChangelogEnds returns where some partitions of an app's changelogs end. If stable is set, it leaves out open transactions.
//
// A broker can report too early an end: a transaction's offsets can be visible a moment before its records are, and a replaced
// leader's log is stale. So ChangelogEnds also consults the tasks' commits.
func (t *IDs) ChangelogEnds(ctx context.Context, partitions []client.Partition, commits deploy.Commits, stable bool) (map[client.Partition]int64, error) {
	ends, err := t.client.ListOffsets(ctx, partitions, client.LatestOffset, stable)
	if err != nil {
		return nil, err
	}
	var changelogs []string
	for _, p := range partitions {
		changelogs = append(changelogs, p.Topic)
	}
	ids, err := t.LookUp(ctx, changelogs...)
	for _, p := range partitions {
		for source := range commits {
			ends[p] = max(ends[p], commits.At(source, p.Partition).Checkpoint.Changelogs.Of(p.Topic, p.Partition, ids[p.Topic]))
		}
	}
	return ends, err
}

// Note records the ids of topics.
func (t *IDs) Note(topics map[string]*client.Topic) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, topic := range topics {
		id := state.LogID{Cluster: t.cluster, Topic: topic.ID}
		t.latest[name] = id
		if _, known := t.first[name]; !known {
			t.first[name] = id
		}
	}
}

// RanWith loads the inputs' IDs from the previous run's manifest. They reveal which topics have been recreated since,
// even if the committed offsets were deleted along with the topic.
func (t *IDs) RanWith(old *manifest.Manifest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, topic := range old.Topics {
		if topic.Role != manifest.Source {
			continue
		}
		id, err := base64.RawURLEncoding.DecodeString(topic.ID)
		if _, known := t.first[topic.Topic]; known && err == nil && len(id) == 16 {
			t.first[topic.Topic] = state.LogID{Topic: [16]byte(id)}
		}
	}
}

// ID returns the current id of a topic, or zero if it does not exist.
func (t *IDs) ID(ctx context.Context, name string) (state.LogID, error) {
	ids, err := t.LookUp(ctx, name)
	return ids[name], err
}

// LastID returns a topic's ID as of the last lookup.
func (t *IDs) LastID(name string) state.LogID {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.latest[name]
}

// Changed reports whether a topic was deleted and created again since the last run, or since this process started.
func (t *IDs) Changed(name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.first[name].Matches(t.latest[name])
}

// Pin declares that the process must never use a successor of a topic.
func (t *IDs) Pin(topic *client.Topic) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pinned[topic.Name] = topic.ID
}

// Pinned returns the ID that a topic had when it was passed to [IDs.Pin].
func (t *IDs) Pinned(name string) (id [16]byte, isPinned bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	id, isPinned = t.pinned[name]
	return id, isPinned
}
